"""Find out whether a Cluster has a pending rollout, before `init` or `install` advises any edit of its pools.

Without a spare host, a rollout with the default strategy waits for one forever. Whoever installs the orchestrator for
that reason is told to set `maxSurge: 0`, and that edit alone makes Cluster API wipe a machine.
"""

from guards.core.gate.machines.pending import PendingRollout, find_pending_rollout
from guards.core.model import Pool
from guards.kube.api.client import Client
from guards.kube.capi.observe import Observer
from guards.kube.errors import KubeError
from guards.parameters import Parameters

GUIDE = "docs/a-pending-rollout.md"
_ADVICE = (
    "Change no pool until `capi-rollout doctor` reports admission-gate as live. Back up first: once the pools' "
    f"strategies suit it, a run can start by itself, and replace the outdated machines. See {GUIDE}"
)


def find_pending_pools(client: Client, namespace: str, name: str, provider: str) -> list[tuple[Pool, PendingRollout]]:
    """Return each pool of the Cluster that may have a machine to replace, and why. Raises KubeError."""
    # In watch mode and without exemptions, the snapshot hides no outdated machine.
    arguments = {"clusterName": name, "clusterNamespace": namespace, "controlPlaneProvider": provider}
    arguments |= {"enforce": "false", "exempt": ""}
    snapshot = Observer(client, client, Parameters.model_validate(arguments)).poll()
    return [(pool, pending) for pool in snapshot.pools if (pending := find_pending_rollout(snapshot, pool))]


def describe_pending_rollout(client: Client, namespace: str, name: str, provider: str) -> list[str]:
    """Return a warning, unless the Cluster is known to have no machine to replace."""
    try:
        found = [pending for _, pending in find_pending_pools(client, namespace, name, provider)]
    except KubeError as error:
        return [f"warning: a rollout may be pending ({error}). {_ADVICE}"]

    if not found:
        return []
    found.sort(key=lambda pending: not pending.is_certain)
    state = "is" if found[0].is_certain else "may be"
    causes = dict.fromkeys(pending.cause for pending in found)  # the pools share the Cluster's pause
    return [f"warning: a rollout {state} pending ({'; '.join(causes)}). {_ADVICE}"]
