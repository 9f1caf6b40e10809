"""What the preconditions learn about CloudNativePG: last copies and missing instances. No I/O.

A Cluster here is a PostgreSQL cluster: one primary *instance* and its replicas, each with a full copy of the data.
"""

from collections.abc import Collection, Iterator

from guards.shared.remedies import Remedy, inspection_remedy, safe_remedy
from guards.storage.cloudnativepg.model import Cluster, Instance, InstanceObject, PostgresState
from guards.storage.cloudnativepg.profile import HIBERNATION
from guards.storage.cloudnativepg.rules import find_instances_on_node
from guards.storage.copies import NodeHold, ReplicaShortage
from guards.storage.local_volumes import LocalVolume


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
        remedy = add_instance_remedy(cluster)
    elif cluster.is_changing_primary or not state.is_serving(cluster.primary_instance):
        text = f"{risk}, which has no Ready primary"
        remedy = wait
    elif not any(state.is_serving(instance) for instance in survivors):
        text = f"{risk}, which has no Ready instance elsewhere"
        remedy = wait
    else:
        return None
    return NodeHold(node_name=node, waiver_name=str(claim), text=text, remedies=(remedy,))


def add_instance_remedy(cluster: Cluster) -> Remedy:
    command = cluster.patch_command(instances=cluster.desired_instance_count + 1)
    return safe_remedy(f"add an instance of {cluster} on another Node", command)


def find_shortages(state: PostgresState) -> Iterator[ReplicaShortage]:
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
