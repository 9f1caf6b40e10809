"""Parse Longhorn's Nodes, Replicas and Volumes."""

from guards.kube.fields import get_bool, get_dict, get_int, get_list, get_str, get_str_list, is_deleting, require_str
from guards.kube.ports import Object
from guards.storage.conditions import ready_condition
from guards.storage.longhorn.state import Condition, Disk, Node, Replica, Volume


def parse_node(item: Object) -> Node:
    """Parse a Longhorn Node, joining the spec and the status of each disk by the disk's name."""
    specs = get_dict(item, "spec", "disks")
    statuses = get_dict(item, "status", "diskStatus")
    disks = []
    for name in sorted(specs):
        uuid = get_str(statuses, name, "diskUUID")
        spec = get_dict(specs, name)
        ready = _parse_ready_condition(get_dict(statuses, name))
        disks.append(Disk(name, uuid, spec, ready))

    return Node(
        name=require_str(item, "metadata", "name"),
        uid=require_str(item, "metadata", "uid"),
        version=require_str(item, "metadata", "resourceVersion"),
        ready=_parse_ready_condition(get_dict(item, "status")),
        schedulable=get_bool(item, "spec", "allowScheduling"),
        tags=get_str_list(item, "spec", "tags"),
        disks=tuple(disks),
        unsynced_disks=frozenset(specs.keys() ^ statuses.keys()),
        annotations=get_dict(item, "metadata", "annotations"),
    )


def _parse_ready_condition(status: Object) -> Condition:
    ready = ready_condition(get_list(status, "conditions"))
    return Condition(get_str(ready, "status") == "True", get_str(ready, "reason"), get_str(ready, "message"))


def parse_replica(item: Object) -> Replica:
    spec = get_dict(item, "spec")
    return Replica(
        name=require_str(item, "metadata", "name"),
        uid=require_str(item, "metadata", "uid"),
        version=require_str(item, "metadata", "resourceVersion"),
        volume=require_str(item, "spec", "volumeName"),
        node=get_str(spec, "nodeID"),
        disk_uuid=get_str(spec, "diskID"),
        healthy=bool(get_str(spec, "healthyAt")) and not get_str(spec, "failedAt") and get_bool(spec, "active"),
        may_hold_data=any(get_str(spec, key) for key in ("healthyAt", "lastHealthyAt", "failedAt")),
        running=get_str(item, "status", "currentState") == "running",
        deleting=is_deleting(item),
    )


def parse_volume(item: Object) -> Volume:
    claim_status = get_dict(item, "status", "kubernetesStatus")
    # When a claim is deleted, Longhorn keeps its name in `pvcName`, and sets `lastPVCRefAt`.
    claim = "" if get_str(claim_status, "lastPVCRefAt") else get_str(claim_status, "pvcName")
    return Volume(
        name=require_str(item, "metadata", "name"),
        claim=claim and f"{get_str(claim_status, 'namespace')}/{claim}",
        replicas=get_int(item, "spec", "numberOfReplicas") or 1,
        state=get_str(item, "status", "state"),
        faulted=get_str(item, "status", "robustness") == "faulted",
        strict_local=get_str(item, "spec", "dataLocality") == "strict-local",
        sharded=get_str(item, "spec", "dataLayout", "type") == "sharded",
        engine=get_str(item, "spec", "dataEngine") or "v1",
        offline_rebuilding=get_str(item, "spec", "offlineRebuilding"),
        node_tags=frozenset(get_str_list(item, "spec", "nodeSelector")),
        disk_tags=frozenset(get_str_list(item, "spec", "diskSelector")),
        deleting=is_deleting(item),
    )
