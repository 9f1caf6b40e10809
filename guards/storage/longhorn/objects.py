"""Parse Longhorn's Nodes, Replicas and Volumes."""

from guards.kube.fields import get_bool, get_dict, get_int, get_list, get_str, get_str_list, is_deleting, require_str
from guards.kube.ports import Object
from guards.storage.conditions import ready_condition
from guards.storage.longhorn.state import Condition, Disk, Node, Replica, Volume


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


def parse_volume(resource: Object) -> Volume:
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
