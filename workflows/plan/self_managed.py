"""Detect a management cluster that runs on the machines of the Cluster that it manages."""

from guards.kube.access import Kind
from guards.kube.errors import Forbidden
from guards.kube.fields import get_annotation
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared.naming import CLUSTER_LABEL

NODE = Kind("Node", "", "nodes", ("v1",))
_CLUSTER_NAMESPACE_ANNOTATION = "cluster.x-k8s.io/cluster-namespace"
"""The annotation with the Cluster's namespace, which Cluster API puts on Nodes along with CLUSTER_LABEL."""


def manages_itself(cluster: ManagementCluster, parameters: Parameters) -> bool | None:
    """Return whether a Node of the management cluster belongs to this Cluster, or None if that cannot be read."""
    own_identity = parameters.cluster_name, parameters.cluster_namespace
    try:
        return own_identity in cluster.list(NODE, "", "", cluster_of_node)
    except Forbidden:
        return None


def cluster_of_node(node: Object) -> tuple[str | None, str | None]:
    """Return the name and namespace of the Cluster to which the Node belongs."""
    return get_annotation(node, CLUSTER_LABEL), get_annotation(node, _CLUSTER_NAMESPACE_ANNOTATION)
