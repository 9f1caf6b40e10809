"""An immutable model of Longhorn's objects, with the rules for when their status can be trusted.

The status of a Node's disks is written by the *manager*, Longhorn's pod on that Node. When the machine goes, the status
keeps its last value, so a wiped disk can still look Ready. A Node therefore counts as *live* only once its manager has
been Ready for a while, and a replica counts as a *copy* only on a Ready disk of a live Node.
"""

import json
import posixpath
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.kube.fields import get_str
from guards.kube.ports import Object

MANAGER_SETTLE_TIME = timedelta(seconds=90)
"""How long a manager must have been Ready before its Node's status is trusted. It first reads the disks after 30 s."""
INHERITED_ANNOTATION = "capi-rollout.github.io/inherited-from"
"""Marks a Longhorn Node that was given its predecessor's disks and tags. The value is the predecessor's UID."""


@dataclass(frozen=True, slots=True)
class Condition:
    is_true: bool
    reason: str
    message: str


@dataclass(frozen=True, slots=True)
class Disk:
    """One disk of a Longhorn Node."""

    name: str
    uuid: str
    """The identity that Longhorn first read from the disk. It stays when the disk is wiped. Empty until then."""
    spec: Object
    ready_condition: Condition

    @property
    def path(self) -> str:
        return disk_path(self.spec)

    @property
    def tags(self) -> Iterable[str]:
        return self.spec.get("tags") or ()

    @property
    def schedulable(self) -> bool:
        return self.spec.get("allowScheduling") is True

    @property
    def has_failed(self) -> bool:
        return bool(self.uuid) and not self.ready_condition.is_true

    @property
    def is_wiped(self) -> bool:
        """Whether the manager could read the disk, but did not find its UUID there.

        The condition's reason is also used for other faults, so its message must match too.
        """
        wipe_messages: tuple[str, ...] = ()
        if self.ready_condition.reason == "DiskFilesystemChanged":
            wipe_messages = ("diskUUID doesn't match", "cannot find disk config file")
        elif self.ready_condition.reason == "NoDiskInfo" and is_block_device(self.spec):
            wipe_messages = ("cannot find lvstore", "current state: error")
        return any(message in self.ready_condition.message for message in wipe_messages)


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """A Longhorn Node."""

    name: str
    uid: str
    resource_version: str
    ready_condition: Condition
    schedulable: bool
    tags: tuple[str, ...]
    disks: tuple[Disk, ...]
    unsynced_disk_names: frozenset[str]
    """The disks that only the spec or only the status lists. Longhorn's webhook refuses changes while there are any."""
    annotations: Mapping[str, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Replica:
    """A Longhorn Replica: the data of one volume on one disk."""

    name: str
    uid: str
    resource_version: str
    volume_name: str
    node_name: str
    disk_uuid: str
    healthy: bool
    may_hold_data: bool  # whether it has ever been healthy, or has failed; the data of a failed replica can be salvaged
    running: bool
    is_deleting: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Volume:
    name: str
    claim_name: str  # `NAMESPACE/NAME`, or empty
    desired_replica_count: int  # the number of replicas that the spec asks for
    state: str  # such as `attached` or `detached`
    faulted: bool
    is_strict_local: bool  # whether it has a single replica, which must be on the Node of its workload
    is_erasure_coded: bool  # whether the volume is erasure-coded instead of replicated
    data_engine: str  # the data engine, `v1` or `v2`
    offline_rebuilding_mode: str  # `enabled` or `disabled`; with any other value, Longhorn's global setting applies
    node_tags: frozenset[str]  # the tags that a Node needs to store a replica of this volume
    disk_tags: frozenset[str]  # the tags that a disk needs to store a replica of this volume
    is_deleting: bool

    def __str__(self) -> str:
        return f"{self.name} (claim {self.claim_name})" if self.claim_name else self.name


@dataclass(frozen=True, slots=True, kw_only=True)
class LonghornState:
    """Longhorn's objects in the workload cluster, as read at one moment."""

    namespace: str
    nodes: Mapping[str, Node]
    replicas: tuple[Replica, ...]
    volumes: Mapping[str, Volume]
    kubernetes_node_names: frozenset[str]
    reporting_node_names: frozenset[str]
    """The names of the Nodes on which a manager keeps the status of the disks up to date."""

    def is_node_live(self, node: Node) -> bool:
        return node.ready_condition.is_true and node.name in self.reporting_node_names

    def is_node_deleted(self, node: Node) -> bool:
        """Return whether both Longhorn and Kubernetes say that the Kubernetes Node was deleted."""
        return node.ready_condition.reason == "KubernetesNodeGone" and node.name not in self.kubernetes_node_names

    def locate_disk(self, uuid: str) -> list[tuple[Node, Disk]]:
        """Return where a disk is listed. One that moved to another Node is listed twice."""
        locations = []
        for node in self.nodes.values():
            for disk in node.disks:
                if disk.uuid == uuid:
                    locations.append((node, disk))
        return locations

    def nodes_serving_disk(self, uuid: str) -> set[str]:
        """Return the Nodes on which a disk is Ready now."""
        return {
            node.name
            for node, disk in self.locate_disk(uuid)
            if disk.ready_condition.is_true and self.is_node_live(node)
        }

    def usable_disks(self, node_name: str) -> list[Disk]:
        """Return the disks of a Node that are Ready now, and may be given replicas."""
        node = self.nodes[node_name]
        if not node.schedulable or not self.is_node_live(node):
            return []
        return [disk for disk in node.disks if disk.ready_condition.is_true and disk.schedulable]

    def is_usable_copy(self, replica: Replica) -> bool:
        """Return whether a replica is evidence that its volume's data exists."""
        volume = self.volumes.get(replica.volume_name)
        if volume is None or volume.faulted:
            return False
        if not replica.healthy or replica.is_deleting:
            return False
        if volume.state == "attached" and not replica.running:  # it misses the volume's writes
            return False
        return replica.node_name in self.nodes_serving_disk(replica.disk_uuid)

    def volumes_without_copy(self, lost_replicas: Iterable[Replica]) -> list[str]:
        """Describe the volumes that may have had data in `lost_replicas`, and have no usable copy left."""
        affected = {replica.volume_name for replica in lost_replicas if replica.may_hold_data}
        with_copy = {replica.volume_name for replica in self.replicas if self.is_usable_copy(replica)}
        deleting = {volume.name for volume in self.volumes.values() if volume.is_deleting}
        without_copy = affected - with_copy - deleting
        # A replica's Volume may be missing, and then only its name is known.
        return [str(self.volumes.get(name, name)) for name in sorted(without_copy)]


def find_reporting_nodes(
    node_created_at: Mapping[str, datetime], manager_ready_at: Mapping[str, datetime], now: datetime
) -> frozenset[str]:
    """Return the Nodes with a settled manager, given when each Ready Node was created and each manager became Ready.

    A manager's pod can outlive its Node, and so look Ready on a successor with the same name.
    """
    reporting = set()
    for name in node_created_at.keys() & manager_ready_at.keys():
        running_since = max(node_created_at[name], manager_ready_at[name])
        if running_since + MANAGER_SETTLE_TIME <= now:
            reporting.add(name)
    return frozenset(reporting)


def resolve_setting(volume: Volume, value: str) -> str:
    """Return a setting's value for a volume. Some releases store a JSON object with a value for each data engine."""
    try:
        by_engine = json.loads(value)
    except ValueError:
        return value
    return str(by_engine.get(volume.data_engine, "")) if isinstance(by_engine, dict) else value


def disk_path(spec: Object) -> str:
    return posixpath.normpath(get_str(spec, "path"))


def is_block_device(spec: Object) -> bool:
    return get_str(spec, "diskType") == "block"
