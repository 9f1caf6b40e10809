"""Parse Longhorn's Nodes, Replicas and Volumes."""

from guards.kube.fields import flag, is_deleting, items, mapping, required, text, texts, whole
from guards.kube.ports import Object
from guards.storage.conditions import ready_condition
from guards.storage.longhorn.state import Condition, Disk, Node, Replica, Volume


def read_node(item: Object) -> Node:
    """Parse a Longhorn Node, joining the spec and the status of each disk by the disk's name."""
    specs = mapping(item, "spec", "disks")
    statuses = mapping(item, "status", "diskStatus")
    disks = []
    for name in sorted(specs):
        uuid = text(statuses, name, "diskUUID")
        spec = mapping(specs, name)
        ready = _parse_ready_condition(mapping(statuses, name))
        disks.append(Disk(name, uuid, spec, ready))

    return Node(
        name=required(item, "metadata", "name"),
        uid=required(item, "metadata", "uid"),
        version=required(item, "metadata", "resourceVersion"),
        ready=_parse_ready_condition(mapping(item, "status")),
        schedulable=flag(item, "spec", "allowScheduling"),
        tags=texts(item, "spec", "tags"),
        disks=tuple(disks),
        unsynced=frozenset(specs.keys() ^ statuses.keys()),
        annotations=mapping(item, "metadata", "annotations"),
    )


def _parse_ready_condition(status: Object) -> Condition:
    ready = ready_condition(items(status, "conditions"))
    return Condition(text(ready, "status") == "True", text(ready, "reason"), text(ready, "message"))


def read_replica(item: Object) -> Replica:
    spec = mapping(item, "spec")
    return Replica(
        name=required(item, "metadata", "name"),
        uid=required(item, "metadata", "uid"),
        version=required(item, "metadata", "resourceVersion"),
        volume=required(item, "spec", "volumeName"),
        node=text(spec, "nodeID"),
        disk=text(spec, "diskID"),
        healthy=bool(text(spec, "healthyAt")) and not text(spec, "failedAt") and flag(spec, "active"),
        used=any(text(spec, key) for key in ("healthyAt", "lastHealthyAt", "failedAt")),
        running=text(item, "status", "currentState") == "running",
        deleting=is_deleting(item),
    )


def read_volume(item: Object) -> Volume:
    claim_status = mapping(item, "status", "kubernetesStatus")
    # When a claim is deleted, Longhorn keeps its name in `pvcName`, and sets `lastPVCRefAt`.
    claim = "" if text(claim_status, "lastPVCRefAt") else text(claim_status, "pvcName")
    return Volume(
        name=required(item, "metadata", "name"),
        claim=claim and f"{text(claim_status, 'namespace')}/{claim}",
        replicas=whole(item, "spec", "numberOfReplicas") or 1,
        state=text(item, "status", "state"),
        faulted=text(item, "status", "robustness") == "faulted",
        strict_local=text(item, "spec", "dataLocality") == "strict-local",
        sharded=text(item, "spec", "dataLayout", "type") == "sharded",
        engine=text(item, "spec", "dataEngine") or "v1",
        offline_rebuilding=text(item, "spec", "offlineRebuilding"),
        node_tags=frozenset(texts(item, "spec", "nodeSelector")),
        disk_tags=frozenset(texts(item, "spec", "diskSelector")),
        deleting=is_deleting(item),
    )
