"""What the preconditions learn about CloudNativePG: last copies, blocked drains and missing instances. No I/O.

A Cluster here is a PostgreSQL cluster: one primary *instance* and its replicas, each with a full copy of the data. A
*budget* is one of the operator's PodDisruptionBudgets, which protect the primary and all but one of the replicas.
"""

from collections.abc import Collection, Iterator

from guards.shared.remedies import Remedy, Risk, inspection_remedy, safe_remedy
from guards.storage.cloudnativepg.model import Cluster, Instance, PostgresState
from guards.storage.cloudnativepg.profile import HIBERNATION
from guards.storage.cloudnativepg.rules import find_instances_on_node
from guards.storage.copies import NodeHold, ReplicaShortage
from guards.storage.volumes import LocalVolume

SHARED_NODE_DOCS = "docs/storage.md#several-instances-on-one-node"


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

            if objection := _explain_last_copy(state, cluster, lost_instances):
                cause, fix = objection
                text = f"claim {claim} on Node {node} may be the last copy of PostgreSQL Cluster {cluster}, {cause}"
                yield NodeHold(node, str(claim), text, remedies=(fix,))


def _explain_last_copy(
    state: PostgresState, cluster: Cluster, lost_instances: Collection[Instance]
) -> tuple[str, Remedy] | None:
    """Return the cause and the remedy if the Cluster cannot spare these instances."""
    if cluster.is_hibernated:  # nothing runs, so no other instance can show that it has the data
        resume = f"{cluster.kubectl_command('annotate')} --overwrite {HIBERNATION}=off"
        return "which is hibernated", safe_remedy(f"resume {cluster}", resume)

    survivors = state.instances_of(cluster).difference(lost_instances)
    if not survivors:
        return "which has no instance elsewhere", _add_instance_remedy(cluster)

    wait = inspection_remedy(f"wait for {cluster}, or find the cause", cluster.kubectl_command("describe"))
    if cluster.is_changing_primary or not state.is_serving(cluster.primary_instance):
        return "which has no Ready primary", wait
    if not any(state.is_serving(instance) for instance in survivors):
        return "which has no Ready instance elsewhere", wait
    return None


def _add_instance_remedy(cluster: Cluster) -> Remedy:
    command = cluster.patch_command(instances=cluster.desired_instance_count + 1)
    return safe_remedy(f"add an instance of {cluster} on another Node", command)


def find_blocked_drains(state: PostgresState, volumes: Collection[LocalVolume]) -> Iterator[NodeHold]:
    """Yield each Node whose drain a Cluster's PodDisruptionBudgets would block for ever."""
    local_claims = {local.volume.claim_uid for local in volumes}
    pinned = {claim.instance for claim in state.claims if claim.uid in local_claims}

    for cluster in state.clusters:
        for node, evicted in sorted(_evictions_by_node(state, cluster).items()):
            evicted_and_pinned = evicted & pinned
            if objection := _explain_blocked_drain(cluster, evicted, evicted_and_pinned):
                cause, remedies = objection
                text = f"PostgreSQL Cluster {cluster} has {cause}, so its budget blocks the drain of Node {node}"
                yield NodeHold(
                    node,
                    str(cluster),
                    text,
                    remedies=remedies,
                    rule="storage-setup",
                    only_blocks_drain=True,
                )


def _evictions_by_node(state: PostgresState, cluster: Cluster) -> dict[str, set[Instance]]:
    """Return the Cluster's instances that each Node's drain can evict only with the consent of a budget."""
    evictions: dict[str, set[Instance]] = {}
    for pod in state.pods.values():
        if pod.metadata.cluster_uid == cluster.uid and pod.node_name and pod.is_subject_to_pdb:
            evictions.setdefault(pod.node_name, set()).add(pod.metadata.instance)
    return evictions


def _explain_blocked_drain(
    cluster: Cluster, evicted: Collection[Instance], pinned: Collection[Instance]
) -> tuple[str, tuple[Remedy, ...]] | None:
    """Return the cause and the remedies if one drain cannot evict all these instances.

    Those that are `pinned` to the Node's disks stay Pending after their eviction.
    """
    disable_budgets = cluster.patch_command(enablePDB=False)
    accept_outage = Remedy(f"accept an outage of {cluster}", disable_budgets, Risk.SAFEGUARDS)
    evicts_only_instance = cluster.desired_instance_count == 1 and cluster.primary_instance in evicted
    if cluster.has_primary_pdb and evicts_only_instance:
        return "one instance", (_add_instance_remedy(cluster), accept_outage)

    list_pods = f"kubectl -n {cluster.namespace} get pods -l cnpg.io/cluster={cluster.name} -o wide"
    advice = f"move a replica of {cluster} to a Node that has no instance ({SHARED_NODE_DOCS})"
    move_replica = inspection_remedy(advice, list_pods)
    are_all_pinned = cluster.desired_instance_count > 1 and len(pinned) >= cluster.desired_instance_count
    if cluster.has_primary_pdb and are_all_pinned:  # no instance can take over as the primary
        return "all its instances on one Node's disks", (move_replica, accept_outage)

    # The budget of the replicas lets only one be down, and a pinned replica never comes back. A switchover does not
    # help, because it only turns the primary into one more replica.
    if cluster.has_replica_pdb and len(evicted) > 1 and pinned:
        window = cluster.patch_command(nodeMaintenanceWindow={"inProgress": True, "reusePVC": True})
        text = f"let several replicas of {cluster} be down until the rollout ends, which can block synchronous commits"
        accept_replica_outage = Remedy(text, window, Risk.SAFEGUARDS)
        return "several instances on one Node's disks", (move_replica, accept_replica_outage)
    return None


def find_shortages(state: PostgresState) -> Iterator[ReplicaShortage]:
    """Yield the Clusters that lack an instance."""
    for cluster in state.clusters:
        if cluster.is_hibernated:  # its instances are stopped on purpose
            continue

        instances = sorted(state.instances_of(cluster))
        down = [instance.name for instance in instances if not state.is_serving(instance)]
        serving_count = len(instances) - len(down)
        if serving_count < cluster.desired_instance_count:
            cause = f"not Ready: {', '.join(down)}" if down else "the operator has not created the rest"
            text = f"PostgreSQL Cluster {cluster} has {serving_count} of {cluster.desired_instance_count} instances ({cause})"
            inspect = inspection_remedy(f"see what {cluster} waits for", cluster.kubectl_command("describe"))
            yield ReplicaShortage(text, inspect)


def find_operator_managed_pdbs(state: PostgresState) -> frozenset[str]:
    """Return the PodDisruptionBudgets of the primaries that the operator switches over when their Node is drained."""
    return frozenset(f"{cluster}-primary" for cluster in state.clusters if cluster.desired_instance_count > 1)
