"""List Longhorn's objects with the read-only account."""

from collections.abc import Callable
from datetime import datetime

from guards.kube.access import ANY_LABELS, CLUSTER_WIDE, LEASE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import NotFound
from guards.kube.fields import creation_time, get_list, get_str, get_time, require_str
from guards.kube.ports import Object
from guards.shared.workload_access import HEARTBEAT_ACCESS
from guards.storage import volumes
from guards.storage.conditions import ready_condition
from guards.storage.longhorn.objects import parse_node, parse_replica, parse_volume
from guards.storage.longhorn.profile import GROUP, MANAGER_NAME, VERSION
from guards.storage.longhorn.state import LonghornState, find_reporting_nodes

NODE = Kind("Node", GROUP, "nodes", (VERSION,))
REPLICA = Kind("Replica", GROUP, "replicas", (VERSION,))
VOLUME = Kind("Volume", GROUP, "volumes", (VERSION,))
SETTING = Kind("Setting", GROUP, "settings", (VERSION,))
_RENEWAL_WAIT_SECONDS = 15
"""A kubelet renews its Lease every 10 s."""


def read_state(reader: Client, namespace: str) -> LonghornState:
    """Read Longhorn's objects, and the Nodes and managers that show whose status is current. Raises KubeError."""
    kubernetes_nodes = dict(reader.list(volumes.NODE, CLUSTER_WIDE, ANY_LABELS, _parse_kubernetes_node))
    managers = reader.list(volumes.POD, namespace, f"app={MANAGER_NAME}", _parse_manager_pod)
    ready_nodes = {name: created_at for name, created_at in kubernetes_nodes.items() if created_at}
    ready_managers = {node: ready_since for node, ready_since in managers if ready_since}

    return LonghornState(
        namespace=namespace,
        nodes={node.name: node for node in reader.list(NODE, namespace, ANY_LABELS, parse_node)},
        replicas=tuple(reader.list(REPLICA, namespace, ANY_LABELS, parse_replica)),
        volumes={volume.name: volume for volume in reader.list(VOLUME, namespace, ANY_LABELS, parse_volume)},
        kubernetes_node_names=frozenset(kubernetes_nodes),
        reporting_node_names=find_reporting_nodes(ready_nodes, ready_managers, reader.now()),
    )


def read_setting(reader: Client, namespace: str, name: str) -> str:
    """Return a setting's value. Empty if this release of Longhorn lacks it."""
    try:
        return get_str(reader.get(SETTING, namespace, name), "value")
    except NotFound:
        return ""


def nodes_with_heartbeat(reader: Client, sleep: Callable[[float], None]) -> frozenset[str]:
    """Return the Nodes whose kubelet renews its Lease within a short wait.

    The renewal times are only compared for equality, so a Node with a wrong clock does not affect the result.
    """
    (lease_access,) = HEARTBEAT_ACCESS
    earlier_renewals = dict(reader.list(LEASE, lease_access.namespace, ANY_LABELS, _parse_renewal))
    sleep(_RENEWAL_WAIT_SECONDS)
    renewals = reader.list(LEASE, lease_access.namespace, ANY_LABELS, _parse_renewal)
    return frozenset(node for node, renewed_at in renewals if renewed_at != earlier_renewals.get(node))


def _parse_renewal(lease: Object) -> tuple[str, str]:
    return require_str(lease, "metadata", "name"), get_str(lease, "spec", "renewTime")


def _parse_kubernetes_node(node: Object) -> tuple[str, datetime | None]:
    """Return the Node's name and its creation time. The time is None unless the Node is Ready."""
    name = require_str(node, "metadata", "name")
    created_at = creation_time(node) if volumes.is_ready(node) else None
    return name, created_at


def _parse_manager_pod(pod: Object) -> tuple[str, datetime | None]:
    """Return the name of the pod's Node, and since when the pod is Ready. The time is None if it is not Ready."""
    ready = ready_condition(get_list(pod, "status", "conditions"))
    node_name = get_str(pod, "spec", "nodeName")
    ready_since = get_time(ready, "lastTransitionTime") if volumes.is_ready(pod) else None
    return node_name, ready_since
