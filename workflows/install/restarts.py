"""Keep `install` from restarting a controller while a rollout is pending that no gate holds.

A controller that starts reconciles everything at once, which can resume a stalled rollout. The controllers serve every
Cluster of the management cluster, so those that the config file does not list count too.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace

from guards.core.gate.machines.accounting import is_pool_held
from guards.core.model import Pool
from guards.core.wording.phrases import join_truncated
from guards.kube.access import CLUSTER
from guards.kube.api.client import Client
from guards.kube.capi.control_planes import registry
from guards.kube.errors import KubeError
from guards.kube.fields import get_str
from workflows.doctor.kinds import ALL_NAMESPACES
from workflows.init.pending import find_pending_pools
from workflows.install.gates import cluster_target
from workflows.install.steps import InstallStep
from workflows.live.batching import batching
from workflows.live.gate import Liveness
from workflows.live.reader import create_reader
from workflows.site import Cluster, Site
from workflows.terminal.console import print_message

_POLICY_DELAY_SECONDS = 5  # after which a policy that was just applied is in effect


def hold_back(
    client: Client, site: Site, restarts: list[InstallStep], *, applies: bool
) -> tuple[list[InstallStep], list[str]]:
    """Return the `restarts` that may be planned, or else a note on why none is.

    With `applies`, the file's gates will exist by then. Each step checks again before it acts, so that neither a gate
    that failed nor a commit that has just arrived is missed.
    """
    if not restarts:
        return [], []
    if names := list(_find_ungated_rollouts(client, site, assumed_gated=site.enforced if applies else ())):
        return [], [_describe_postponement(names)]

    def checked(step: InstallStep) -> InstallStep:
        def run() -> None:
            if any(_find_ungated_rollouts(client, site)):
                client.wait(_POLICY_DELAY_SECONDS)
                if names := list(_find_ungated_rollouts(client, site)):
                    print_message(_describe_postponement(names))
                    return
            step.run()

        return replace(step, run=run)

    return list(map(checked, restarts)), []


def _describe_postponement(names: list[str]) -> str:
    return (
        f"note: the sync period stays as it is, because a restart of Cluster API's controllers could resume a rollout "
        f"of {join_truncated(names)}, which no gate is known to hold. Next: once the gate is live there, or that "
        "rollout is over, repeat this command"
    )


def _find_ungated_rollouts(client: Client, site: Site, assumed_gated: Collection[Cluster] = ()) -> Iterator[str]:
    """Yield NAMESPACE/NAME for each Cluster that may have a pending rollout which its gate would not hold."""
    reader = batching(client)
    enforced = {(cluster.namespace, cluster.name): cluster for cluster in site.enforced}
    for live_cluster in reader.list(CLUSTER, ALL_NAMESPACES, "", dict):
        namespace, name = get_str(live_cluster, "metadata", "namespace"), get_str(live_cluster, "metadata", "name")
        cluster = enforced.get((namespace, name))
        if cluster in assumed_gated:
            continue
        try:
            pools = [pool for pool, _ in find_pending_pools(reader, namespace, name, registry.ANY_PROVIDER)]
            is_safe = not pools or (cluster is not None and _are_held(client, site, cluster, pools))
        except KubeError:
            is_safe = False
        if not is_safe:
            yield f"{namespace}/{name}"


def _are_held(client: Client, site: Site, cluster: Cluster, pools: Collection[Pool]) -> bool:
    """Return whether the gate is proven to be live, and to hold each of these pools."""
    situation = create_reader(client, cluster_target(site, cluster)).poll()
    test = situation.policy_test_result
    if test is None or test.state is not Liveness.LIVE or situation.unreadable_gap_sources:
        return False

    snapshot = situation.poll.snapshot
    held = {(pool.kind, pool.name) for pool in snapshot.pools if is_pool_held(snapshot, pool)}
    held -= {(gap.pool.kind, gap.pool.name) for gap in situation.gate_gaps}
    return all((pool.kind, pool.name) in held for pool in pools)
