"""The last check before a stuck machine is rebooted or deleted.

Time passes between the poll that selects a machine and the action itself. Meanwhile, an operator may have paused the
Cluster or the pool, or put the rollout on hold, and the machine may have recovered. The objects are therefore read once
more.
"""

from guards.core.model import Machine, Pool
from guards.kube.access import CLUSTER, MACHINE, MACHINE_DEPLOYMENT
from guards.kube.capi.clusters import parse_cluster
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.registry import request_first_served
from guards.kube.fields import get_annotation, get_bool, get_str
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared.naming import PAUSED_ANNOTATION


def recheck_before_remediation(
    cluster: ManagementCluster, parameters: Parameters, machine: Machine, pool: Pool
) -> str | None:
    """Read the Cluster, pool and Machine again, and return why the machine may no longer be remediated, or None.

    Raises KubeError, including NotFound.
    """
    namespace = parameters.cluster_namespace
    cluster_item = cluster.get(CLUSTER, namespace, parameters.cluster_name)
    cluster_facts = parse_cluster(cluster_item, cluster.served_version(CLUSTER))
    pool_item = _get_pool(cluster, namespace, pool)
    machine_item = cluster.get(MACHINE, namespace, machine.name)

    if cluster_facts.hold_annotation is not None:
        return f"Cluster {cluster_facts.name} is now held: {cluster_facts.hold_annotation!r}"
    if cluster_facts.paused or cluster_facts.deleting:
        return f"Cluster {cluster_facts.name} is now {'paused' if cluster_facts.paused else 'being deleted'}"
    if get_bool(pool_item, "spec", "paused") or get_annotation(pool_item, PAUSED_ANNOTATION) is not None:
        return f"{pool.kind} {pool.name} is now paused"

    revision = (get_str(machine_item, "metadata", "uid"), get_str(machine_item, "metadata", "resourceVersion"))
    if revision != (machine.uid, machine.resource_version):
        return f"Machine {machine.name} has changed since the last poll"
    return None


def _get_pool(cluster: ManagementCluster, namespace: str, pool: Pool) -> Object:
    if kinds := registry.versioned_kinds(pool.kind):
        return request_first_served(kinds, lambda kind: cluster.get(kind, namespace, pool.name))
    return cluster.get(MACHINE_DEPLOYMENT, namespace, pool.name)
