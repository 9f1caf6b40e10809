"""Read Longhorn's objects with the read-only account, and parse them into the types of `state`."""

from collections.abc import Callable
from datetime import datetime

from guards.kube.access import ANY_LABELS, CLUSTER_WIDE, LEASE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import NotFound
from guards.kube.fields import (
    creation_time,
    get_bool,
    get_dict,
    get_int,
    get_list,
    get_str,
    get_str_list,
    get_time,
    is_deleting,
    require_str,
)
from guards.kube.ports import Object
from guards.shared.workload_access import HEARTBEAT_ACCESS
from guards.storage import volumes
from guards.storage.longhorn.profile import GROUP, MANAGER_NAME, VERSION
from guards.storage.longhorn.state import Condition, Disk, LonghornState, Node, Replica, Volume, find_reporting_nodes
from guards.storage.volumes import ready_condition

NODE = Kind("Node", GROUP, "nodes", (VERSION,))
REPLICA = Kind("Replica", GROUP, "replicas", (VERSION,))
VOLUME = Kind("Volume", GROUP, "volumes", (VERSION,))
SETTING = Kind("Setting", GROUP, "settings", (VERSION,))
_RENEWAL_WAIT_SECONDS = 15  # a kubelet renews its Lease every 10 s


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
        volumes={volume.name: volume for volume in reader.list(VOLUME, namespace, ANY_LABELS, _parse_volume)},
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


def parse_node(resource: Object) -> Node:
    """Parse a Longhorn Node, joining the spec and the status of each disk by the disk's name."""
    specs = get_dict(resource, "spec", "disks")
    statuses = get_dict(resource, "status", "diskStatus")
    disks = []
    for name in sorted(specs):
        uuid = get_str(statuses, name, "diskUUID")
        spec = get_dict(specs, name)
        ready = _parse_ready_condition(get_dict(statuses, name))
        disks.append(Disk(name, uuid, spec, ready))

    return Node(
        name=require_str(resource, "metadata", "name"),
        uid=require_str(resource, "metadata", "uid"),
        resource_version=require_str(resource, "metadata", "resourceVersion"),
        ready_condition=_parse_ready_condition(get_dict(resource, "status")),
        schedulable=get_bool(resource, "spec", "allowScheduling"),
        tags=get_str_list(resource, "spec", "tags"),
        disks=tuple(disks),
        unsynced_disk_names=frozenset(specs.keys() ^ statuses.keys()),  # listed in only one of the two
        annotations=get_dict(resource, "metadata", "annotations"),
    )


def _parse_ready_condition(status: Object) -> Condition:
    ready = ready_condition(get_list(status, "conditions"))
    return Condition(get_str(ready, "status") == "True", get_str(ready, "reason"), get_str(ready, "message"))


def parse_replica(resource: Object) -> Replica:
    spec = get_dict(resource, "spec")
    return Replica(
        name=require_str(resource, "metadata", "name"),
        uid=require_str(resource, "metadata", "uid"),
        resource_version=require_str(resource, "metadata", "resourceVersion"),
        volume_name=require_str(resource, "spec", "volumeName"),
        node_name=get_str(spec, "nodeID"),
        disk_uuid=get_str(spec, "diskID"),
        healthy=_is_healthy(spec),
        may_hold_data=any(get_str(spec, key) for key in ("healthyAt", "lastHealthyAt", "failedAt")),
        running=get_str(resource, "status", "currentState") == "running",
        is_deleting=is_deleting(resource),
    )


def _is_healthy(replica_spec: Object) -> bool:
    """Return whether an active replica has become healthy, and has not failed since."""
    if not get_str(replica_spec, "healthyAt") or get_str(replica_spec, "failedAt"):
        return False
    return get_bool(replica_spec, "active")


def _parse_claim(volume: Object) -> str:
    """Return the volume's claim as `NAMESPACE/NAME`, or "" if it has none."""
    status = get_dict(volume, "status", "kubernetesStatus")
    # When a claim is deleted, Longhorn keeps its name in `pvcName`, and sets `lastPVCRefAt`.
    if get_str(status, "lastPVCRefAt"):
        return ""
    name = get_str(status, "pvcName")
    if not name:
        return ""
    return f"{get_str(status, 'namespace')}/{name}"


def _parse_volume(resource: Object) -> Volume:
    return Volume(
        name=require_str(resource, "metadata", "name"),
        claim_name=_parse_claim(resource),
        desired_replica_count=get_int(resource, "spec", "numberOfReplicas") or 1,
        state=get_str(resource, "status", "state"),
        faulted=get_str(resource, "status", "robustness") == "faulted",
        is_strict_local=get_str(resource, "spec", "dataLocality") == "strict-local",
        is_erasure_coded=get_str(resource, "spec", "dataLayout", "type") == "sharded",
        data_engine=get_str(resource, "spec", "dataEngine") or "v1",
        offline_rebuilding_mode=get_str(resource, "spec", "offlineRebuilding"),
        node_tags=frozenset(get_str_list(resource, "spec", "nodeSelector")),
        disk_tags=frozenset(get_str_list(resource, "spec", "diskSelector")),
        is_deleting=is_deleting(resource),
    )
