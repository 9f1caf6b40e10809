"""Find out whether a Cluster has a pending rollout, before `init` or `install` advises any edit of its pools.

Without a spare host, a rollout with the default strategy waits for one forever. Whoever installs the orchestrator for
that reason is told to set `maxSurge: 0`, and that edit alone makes Cluster API wipe a machine.
"""

from guards.core.model import Pool, Snapshot
from guards.core.rollout.tracking.completion import outdated_machines_in, pending_topology_change
from guards.core.wording import join_truncated
from guards.kube.api.client import Client
from guards.kube.capi.observe import Observer
from guards.kube.errors import KubeError
from guards.parameters import Parameters

GUIDE = "docs/a-pending-rollout.md"
_ADVICE = (
    "Change no pool until `capi-rollout doctor` reports admission-gate as live. Back up first: once the pools' "
    f"strategies suit it, a run can start by itself, and replace the outdated machines. See {GUIDE}"
)


def describe_pending_rollout(client: Client, namespace: str, name: str, provider: str) -> list[str]:
    """Return a warning, unless the Cluster is known to have no machine to replace."""
    # In watch mode and without exemptions, the snapshot hides no outdated machine.
    arguments = {"clusterName": name, "clusterNamespace": namespace, "controlPlaneProvider": provider}
    arguments |= {"enforce": "false", "exempt": ""}
    try:
        snapshot = Observer(client, client, Parameters.model_validate(arguments)).poll()
    except KubeError as error:
        return [f"warning: a rollout may be pending ({error}). {_ADVICE}"]

    changes, doubts = [], []
    for pool in snapshot.pools:
        if change := _describe_change(snapshot, pool):
            changes.append(f"{pool}: {change}")
        elif doubt := _describe_doubt(snapshot, pool):
            doubts.append(f"{pool}: {doubt}")
    if not changes and not doubts:
        return []
    state = "is" if changes else "may be"
    return [f"warning: a rollout {state} pending ({'; '.join([*changes, *doubts])}). {_ADVICE}"]


def _describe_change(snapshot: Snapshot, pool: Pool) -> str:
    if outdated := outdated_machines_in(snapshot, pool):
        return f"{len(outdated)} outdated"
    return pending_topology_change(snapshot, pool)


def _describe_doubt(snapshot: Snapshot, pool: Pool) -> str:
    """Return why the pool could have outdated machines although none is reported, or an empty string."""
    if snapshot.cluster.paused or pool.paused_object_names:
        return "paused, which can hide a change"
    return join_truncated([*pool.unknown_state_reasons, *pool.unfinished_reasons])
