"""Longhorn's objects as frozen facts, and which of them count as evidence."""

import json
import posixpath
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.kube.fields import flag, is_deleting, items, mapping, required, text, texts, whole
from guards.kube.ports import Object

SETTLE = timedelta(seconds=90)
"""How long a manager must have run until its Node's status is its own. It first reads the disks after 30 s."""
INHERITED = "capi-rollout.github.io/inherited-from"
"""The annotation of a Longhorn Node that got the disks and tags of the one with this UID."""


@dataclass(frozen=True, slots=True)
class Condition:
    true: bool
    reason: str
    message: str


@dataclass(frozen=True, slots=True)
class Disk:
    name: str
    uuid: str
    """The identity that Longhorn first read from the disk. It stays when the disk is wiped. Empty until then."""
    spec: Object
    ready: Condition

    @property
    def path(self) -> str:
        return path_of(self.spec)

    @property
    def schedulable(self) -> bool:
        return self.spec.get("allowScheduling") is True

    @property
    def is_wiped(self) -> bool:
        """Whether the manager reached the disk and missed its UUID. Each reason also has other causes."""
        signs: tuple[str, ...] = ()
        if self.ready.reason == "DiskFilesystemChanged":
            signs = ("diskUUID doesn't match", "cannot find disk config file")
        elif self.ready.reason == "NoDiskInfo" and is_block(self.spec):
            signs = ("cannot find lvstore", "current state: error")
        return any(sign in self.ready.message for sign in signs)


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """A Longhorn Node."""

    name: str
    uid: str
    version: str
    ready: Condition
    schedulable: bool
    tags: tuple[str, ...]
    disks: tuple[Disk, ...]
    unsynced: frozenset[str]
    """The disks that only the spec or only the status lists. Longhorn's webhook refuses changes while there are any."""
    annotations: Mapping[str, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Replica:
    name: str
    uid: str
    version: str
    volume: str
    node: str
    disk: str
    healthy: bool
    used: bool
    """Whether it may hold data. A failed replica can be salvaged."""
    running: bool
    deleting: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Volume:
    name: str
    claim: str
    """`NAMESPACE/NAME`, or empty."""
    replicas: int
    state: str
    faulted: bool
    strict_local: bool
    sharded: bool
    engine: str
    offline_rebuilding: str
    node_tags: frozenset[str]
    disk_tags: frozenset[str]
    """The tags that a Node and a disk need for one of its replicas."""
    deleting: bool

    def __str__(self) -> str:
        return f"{self.name} (claim {self.claim})" if self.claim else self.name


@dataclass(frozen=True, slots=True, kw_only=True)
class State:
    namespace: str
    nodes: Mapping[str, Node]
    replicas: tuple[Replica, ...]
    volumes: Mapping[str, Volume]
    present: frozenset[str]
    """The names of the Kubernetes Nodes."""
    refreshed: frozenset[str]
    """Those on which a manager keeps the status of the disks up to date."""

    def is_live(self, node: Node) -> bool:
        return node.ready.true and node.name in self.refreshed

    def is_gone(self, node: Node) -> bool:
        return node.ready.reason == "KubernetesNodeGone" and node.name not in self.present

    def holders(self, uuid: str) -> list[tuple[Node, Disk]]:
        """Return where a disk is listed. One that moved to another Node is listed twice."""
        return [(node, disk) for node in self.nodes.values() for disk in node.disks if disk.uuid == uuid]

    def serving(self, uuid: str) -> set[str]:
        """Return the Nodes on which a disk is Ready now."""
        return {node.name for node, disk in self.holders(uuid) if disk.ready.true and self.is_live(node)}

    def usable_disks(self, name: str) -> list[Disk]:
        """Return the disks of a Node that are Ready now, and may be given replicas."""
        node = self.nodes[name]
        takes_replicas = node.schedulable and self.is_live(node)
        return [each for each in node.disks if takes_replicas and each.ready.true and each.schedulable]

    def is_copy(self, replica: Replica) -> bool:
        """Return whether a replica is evidence that its volume's data exists."""
        volume = self.volumes.get(replica.volume)
        if volume is None or volume.faulted or not replica.healthy or replica.deleting:
            return False
        return (replica.running or volume.state != "attached") and replica.node in self.serving(replica.disk)

    def without_copy(self, lost: Iterable[Replica]) -> list[str]:
        """Return the volumes whose data would exist nowhere without these replicas, none of which is a copy."""
        safe = {each.volume for each in self.replicas if self.is_copy(each)}
        safe |= {each.name for each in self.volumes.values() if each.deleting}
        return [
            str(self.volumes.get(name, name)) for name in sorted({each.volume for each in lost if each.used} - safe)
        ]


def refreshed(nodes: Mapping[str, datetime], managers: Mapping[str, datetime], now: datetime) -> frozenset[str]:
    """Return the Nodes with a settled manager, given when each Ready Node was created and each manager became Ready.

    A manager's pod can outlive its Node, and so look Ready on a successor with the same name.
    """
    return frozenset(
        name for name in nodes.keys() & managers.keys() if max(nodes[name], managers[name]) + SETTLE <= now
    )


def setting_for(volume: Volume, value: str) -> str:
    """Return a setting's value for a volume. Some releases store a JSON object with a value for each data engine."""
    try:
        by_engine = json.loads(value)
    except ValueError:
        return value
    return str(by_engine.get(volume.engine, "")) if isinstance(by_engine, dict) else value


def path_of(spec: Object) -> str:
    return posixpath.normpath(text(spec, "path"))


def is_block(spec: Object) -> bool:
    return text(spec, "diskType") == "block"


def read_node(item: Object) -> Node:
    specs, statuses = mapping(item, "spec", "disks"), mapping(item, "status", "diskStatus")
    disks = (
        Disk(name, text(statuses, name, "diskUUID"), mapping(specs, name), _ready(mapping(statuses, name)))
        for name in sorted(specs)
    )
    return Node(
        name=required(item, "metadata", "name"),
        uid=required(item, "metadata", "uid"),
        version=required(item, "metadata", "resourceVersion"),
        ready=_ready(mapping(item, "status")),
        schedulable=flag(item, "spec", "allowScheduling"),
        tags=texts(item, "spec", "tags"),
        disks=tuple(disks),
        unsynced=frozenset(specs.keys() ^ statuses.keys()),
        annotations=mapping(item, "metadata", "annotations"),
    )


def _ready(status: Object) -> Condition:
    found = next((each for each in items(status, "conditions") if text(each, "type") == "Ready"), {})
    return Condition(text(found, "status") == "True", text(found, "reason"), text(found, "message"))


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
    bound = mapping(item, "status", "kubernetesStatus")
    claim = "" if text(bound, "lastPVCRefAt") else text(bound, "pvcName")  # the name outlives the claim
    return Volume(
        name=required(item, "metadata", "name"),
        claim=claim and f"{text(bound, 'namespace')}/{claim}",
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
