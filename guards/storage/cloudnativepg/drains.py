"""Find the drains that CloudNativePG's PodDisruptionBudgets would block. No I/O.

A PostgreSQL Cluster has up to two budgets. One protects the primary, and the other all but one of the replicas.
"""

from collections.abc import Collection, Iterator

from guards.shared.remedies import Remedy, Risk, inspection_remedy
from guards.storage.cloudnativepg.holds import add_instance_remedy
from guards.storage.cloudnativepg.model import Cluster, Instance, PostgresState
from guards.storage.copies import NodeHold
from guards.storage.local_volumes import LocalVolume

SHARED_NODE_DOCS = "docs/storage.md#several-instances-on-one-node"


def find_blocked_drains(state: PostgresState, volumes: Collection[LocalVolume]) -> Iterator[NodeHold]:
    """Yield each Node whose drain a Cluster's PodDisruptionBudgets would block for ever."""
    local_claims = {local.volume.claim_uid for local in volumes}
    pinned = {claim.instance for claim in state.claims if claim.uid in local_claims}

    for cluster in state.clusters:
        for node, evicted in sorted(_evictions_by_node(state, cluster).items()):
            if hold := _find_drain_hold(cluster, node, evicted, pinned=evicted & pinned):
                yield hold


def _evictions_by_node(state: PostgresState, cluster: Cluster) -> dict[str, set[Instance]]:
    """Return the Cluster's instances that each Node's drain can evict only with the consent of a budget."""
    evictions: dict[str, set[Instance]] = {}
    for pod in state.pods.values():
        if pod.metadata.cluster_uid == cluster.uid and pod.node_name and pod.is_subject_to_pdb:
            evictions.setdefault(pod.node_name, set()).add(pod.metadata.instance)
    return evictions


def _find_drain_hold(
    cluster: Cluster, node: str, evicted: Collection[Instance], pinned: Collection[Instance]
) -> NodeHold | None:
    """Return a hold on the Node if its drain cannot evict all these instances.

    Those that are `pinned` to the Node's disks stay Pending after their eviction.
    """
    disable_budgets = cluster.patch_command(enablePDB=False)
    accept_outage = Remedy(f"accept an outage of {cluster}", disable_budgets, Risk.SAFEGUARDS)
    evicts_only_instance = cluster.desired_instance_count == 1 and cluster.primary_instance in evicted
    if cluster.has_primary_pdb and evicts_only_instance:
        return _drain_hold(cluster, node, "one instance", (add_instance_remedy(cluster), accept_outage))

    list_pods = f"kubectl -n {cluster.namespace} get pods -l cnpg.io/cluster={cluster.name} -o wide"
    advice = f"move a replica of {cluster} to a Node that has no instance ({SHARED_NODE_DOCS})"
    move_replica = inspection_remedy(advice, list_pods)
    are_all_pinned = cluster.desired_instance_count > 1 and len(pinned) >= cluster.desired_instance_count
    if cluster.has_primary_pdb and are_all_pinned:  # no instance can take over as the primary
        return _drain_hold(cluster, node, "all its instances on one Node's disks", (move_replica, accept_outage))

    # The budget of the replicas lets only one be down, and a pinned replica never comes back. A switchover does not
    # help, because it only turns the primary into one more replica.
    if cluster.has_replica_pdb and len(evicted) > 1 and pinned:
        window = cluster.patch_command(nodeMaintenanceWindow={"inProgress": True, "reusePVC": True})
        text = f"let several replicas of {cluster} be down until the rollout ends, which can block synchronous commits"
        accept_replica_outage = Remedy(text, window, Risk.SAFEGUARDS)
        return _drain_hold(
            cluster, node, "several instances on one Node's disks", (move_replica, accept_replica_outage)
        )
    return None


def _drain_hold(cluster: Cluster, node: str, layout: str, remedies: tuple[Remedy, ...]) -> NodeHold:
    return NodeHold(
        node_name=node,
        waiver_name=str(cluster),
        text=f"PostgreSQL Cluster {cluster} has {layout}, so its budget blocks the drain of Node {node}",
        remedies=remedies,
        rule="storage-setup",
        only_blocks_drain=True,
    )


def find_operator_managed_pdbs(state: PostgresState) -> frozenset[str]:
    """Return the PodDisruptionBudgets of the primaries that the operator switches over when their Node is drained."""
    return frozenset(f"{cluster}-primary" for cluster in state.clusters if cluster.desired_instance_count > 1)
