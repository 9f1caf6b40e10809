"""Report to the preconditions where CloudNativePG keeps its data, and which Nodes must not be removed.

A PostgreSQL instance on node-local volumes loses its data with its machine. That is harmless only while an instance
on another Node has the same data.

A Node is also held if its drain would be blocked. A PostgreSQL Cluster has up to two PodDisruptionBudgets: one protects
the primary, and the other all but one of the replicas.
"""

from collections.abc import Collection, Iterator

from guards.kube.access import ANY_LABELS, CLUSTER_WIDE
from guards.kube.api.client import Client
from guards.shared.messages.remedies import Remedy, Risk, inspection_remedy, safe_remedy
from guards.shared.storage import Disks, StorageEntry
from guards.storage.cloudnativepg.model import Cluster, Instance, InstanceObject, PostgresState
from guards.storage.cloudnativepg.objects import read_state
from guards.storage.cloudnativepg.profile import HIBERNATION
from guards.storage.cloudnativepg.rules import find_instances_on_node
from guards.storage.copies import NodeHold, ReplicaShortage, StorageReport
from guards.storage.local_volumes import LocalVolume
from guards.storage.snapshots import hold_for_snapshot, read_volume_snapshots
from guards.storage.unguarded.reading import read_volumes_on_disks
from guards.storage.volumes import NODE, read_node

_SHARED_NODE_DOCS = "docs/storage.md#several-instances-on-one-node"


def copies(entry: StorageEntry, reader: Client) -> StorageReport:
    """Read the PostgreSQL Clusters and the node-local volumes, and return what the preconditions need to know."""
    nodes = reader.list(NODE, CLUSTER_WIDE, ANY_LABELS, read_node)
    volumes = read_volumes_on_disks(reader, nodes)
    state = read_state(reader, entry.namespace, nodes)

    covered_claims = frozenset(str(claim) for claim in state.claims if state.cluster_of(claim))
    node_holds = (*find_last_copies(state, volumes), *_find_blocked_drains(state, volumes))
    covered_volumes = [local for local in volumes if local.volume.claim_key in covered_claims]
    if entry.disks is Disks.WIPED:
        node_holds += tuple(_find_snapshots(reader, covered_volumes))
    data_nodes = frozenset(local.node_name for local in covered_volumes)
    return StorageReport(
        covered_claim_names=covered_claims,
        node_holds=node_holds,
        operator_managed_pdb_names=_find_operator_managed_pdbs(state),
        replica_shortages=tuple(_find_shortages(state)),
        data_node_names=data_nodes,
        failed_node_names=data_nodes & {pod.node_name for pod in state.pods.values() if not pod.ready},
    )


def _find_snapshots(reader: Client, volumes: Collection[LocalVolume]) -> Iterator[NodeHold]:
    """Yield the snapshots of these volumes. A node-local driver keeps them on the same disk, and no clone has them."""
    node_by_source = {(local.volume.source.driver, local.volume.source.handle): local.node_name for local in volumes}
    if not any(handle for _, handle in node_by_source):  # only a CSI volume has one, and can have snapshots
        return
    for snapshot in read_volume_snapshots(reader):
        if node_name := node_by_source.get((snapshot.driver, snapshot.volume_handle)):
            yield from hold_for_snapshot(snapshot, [node_name])


def find_last_copies(state: PostgresState, volumes: Collection[LocalVolume]) -> Iterator[NodeHold]:
    """Yield a claim of each instance whose Cluster could not go on without that instance's Node."""
    for node in sorted({volume.node_name for volume in volumes}):
        lost_instances = [recorded.instance for recorded in find_instances_on_node(node, state, volumes)]
        for instance in lost_instances:
            # The claim of PGDATA has the instance's name, and the others add a suffix to it.
            claim = min(state.claims_of(instance), key=lambda claim: claim.name)
            cluster = state.cluster_of(claim)
            if cluster is None:
                continue

            if hold := _last_copy_hold(state, cluster, claim, node, lost_instances):
                yield hold


def _last_copy_hold(
    state: PostgresState, cluster: Cluster, claim: InstanceObject, node: str, lost_instances: Collection[Instance]
) -> NodeHold | None:
    """Return a hold on the Node, unless the Cluster can spare the instances that would be lost with it."""
    survivors = state.instances_of(cluster).difference(lost_instances)
    risk = f"claim {claim} on Node {node} may be the last copy of PostgreSQL Cluster {cluster}"
    wait = inspection_remedy(f"wait for {cluster}, or find the cause", cluster.kubectl_command("describe"))

    if cluster.is_hibernated:  # nothing runs, so no other instance can show that it has the data
        text = f"{risk}, which is hibernated"
        remedy = safe_remedy(
            f"resume {cluster}", f"{cluster.kubectl_command('annotate')} --overwrite {HIBERNATION}=off"
        )
    elif not survivors:
        text = f"{risk}, which has no instance elsewhere"
        remedy = _add_instance_remedy(cluster)
    elif cluster.is_changing_primary or not state.is_serving(cluster.primary_instance):
        text = f"{risk}, which has no Ready primary"
        remedy = wait
    elif not any(state.is_serving(instance) for instance in survivors):
        text = f"{risk}, which has no Ready instance elsewhere"
        remedy = wait
    else:
        return None
    return NodeHold(node_name=node, waiver_name=str(claim), text=text, remedies=(remedy,))


def _add_instance_remedy(cluster: Cluster) -> Remedy:
    command = cluster.patch_command(instances=cluster.desired_instance_count + 1)
    return safe_remedy(f"add an instance of {cluster} on another Node", command)


def _find_shortages(state: PostgresState) -> Iterator[ReplicaShortage]:
    """Yield the Clusters that lack an instance."""
    for cluster in state.clusters:
        if cluster.is_hibernated:  # its instances are stopped on purpose
            continue

        instances = sorted(state.instances_of(cluster))
        down = [instance.name for instance in instances if not state.is_serving(instance)]
        serving_count = len(instances) - len(down)
        desired_count = cluster.desired_instance_count
        if serving_count < desired_count:
            cause = f"not Ready: {', '.join(down)}" if down else "the operator has not created the rest"
            text = f"PostgreSQL Cluster {cluster} has {serving_count} of {desired_count} instances ({cause})"
            inspect = inspection_remedy(f"see what {cluster} waits for", cluster.kubectl_command("describe"))
            yield ReplicaShortage(text, inspect)


def _find_blocked_drains(state: PostgresState, volumes: Collection[LocalVolume]) -> Iterator[NodeHold]:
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
        return _drain_hold(cluster, node, "one instance", (_add_instance_remedy(cluster), accept_outage))

    list_pods = f"kubectl -n {cluster.namespace} get pods -l cnpg.io/cluster={cluster.name} -o wide"
    advice = f"move a replica of {cluster} to a Node that has no instance ({_SHARED_NODE_DOCS})"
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


def _find_operator_managed_pdbs(state: PostgresState) -> frozenset[str]:
    """Return the PodDisruptionBudgets of the primaries that the operator switches over when their Node is drained."""
    return frozenset(f"{cluster}-primary" for cluster in state.clusters if cluster.desired_instance_count > 1)
