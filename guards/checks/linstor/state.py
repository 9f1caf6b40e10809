"""What LINSTOR stores where, and which replicas count as copies. No I/O.

LINSTOR calls a volume a *resource definition*, and each of its replicas a *resource*. A *resource group* sets how many
replicas a volume gets. A *satellite* is LINSTOR's agent on a node, and DRBD is the kernel module that keeps the
replicas in sync.

Not every replica protects the data: it may have no disk, be out of date, or be about to be removed. Here, a *copy* is a
replica that has all the data and will keep it.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime


@dataclass(frozen=True, slots=True, kw_only=True)
class StoragePool:
    """A storage pool with disks."""

    name: str
    provider_kind: str  # such as `LVM_THIN`
    usable: bool
    free_kib: int

    @property
    def is_directory(self) -> bool:
        return self.provider_kind in ("FILE", "FILE_THIN")

    @property
    def skips_first_sync(self) -> bool:
        """Whether a new replica here starts as UpToDate, although it is empty until it has met a peer."""
        return self.provider_kind != "LVM"


@dataclass(frozen=True, slots=True, kw_only=True)
class Satellite:
    """A LinstorSatellite: what Piraeus does when its Node is deleted, and what it sets up on a new one."""

    uses_api_tls: bool  # whether its controller's API needs a client certificate
    deletion_policy: str  # such as `Retain`
    pool_names: frozenset[str]
    pools_with_devices: frozenset[str]  # the pools that have `source.hostDevices`


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """A LINSTOR node, with the Kubernetes Node and the LinstorSatellite of the same name."""

    name: str
    online: bool  # whether LINSTOR's controller is connected to the node's satellite
    accepts_new_replicas: bool
    pools: Mapping[str, StoragePool]
    satellite: Satellite | None
    has_kubernetes_node: bool
    ready: bool  # whether the Kubernetes Node is Ready
    down_since: datetime | None  # when the Kubernetes Node ceased to be Ready, if that is known
    registered_at: datetime | None  # when the Kubernetes Node was created

    @property
    def is_live(self) -> bool:
        return self.online and self.ready


@dataclass(frozen=True, slots=True, kw_only=True)
class Replica:
    """A resource on one node. One without a disk is a client or a tie-breaker."""

    node: Node
    uses_drbd: bool
    has_disk: bool
    active: bool  # whether DRBD is meant to run it
    is_disk_being_removed: bool  # whether LINSTOR is about to remove its disk
    has_temporary_disk: bool  # whether it got its disk only because a workload runs there (`auto-diskful`)
    disk_states: frozenset[str]  # of all volumes of the resource; an unknown state is the empty string
    pool_names: frozenset[str]
    allocated_kib: int
    connected_peer_names: frozenset[str]  # the nodes to which it reports a connection
    standalone_peer_names: frozenset[str]  # those that it no longer tries to reach, as after a split brain
    created_at: datetime | None

    def is_connected_to(self, other: Replica) -> bool:
        """Return whether both ends report the connection. A node that is offline reports nothing."""
        if other.node.name not in self.connected_peer_names:
            return False
        return self.node.name in other.connected_peer_names or not other.node.online


@dataclass(frozen=True, slots=True, kw_only=True)
class Volume:
    """A resource definition that has replicas, or that a PersistentVolume refers to."""

    resource_name: str
    claim_name: str  # `NAMESPACE/NAME` of the claim that has or had it, or empty
    resource_group_name: str
    desired_copies: int
    uses_drbd: bool
    replicas: tuple[Replica, ...]
    allowed_pool_names: frozenset[str]  # where its group places replicas; empty for any pool
    is_auto_balanced: bool  # whether LINSTOR replaces a replica that it has lost
    forces_initial_sync: bool  # whether a new replica copies every block, even in a thin pool (`ForceInitialSync`)
    deleted_by_evacuation: bool  # whether Piraeus deletes the volume instead of moving it when it evacuates a Node
    is_replica_count_unknown: bool = False  # `desired_copies` is then 1

    @property
    def name(self) -> str:
        """The name by which it is waived."""
        return self.claim_name or self.resource_name

    @property
    def diskful_replicas(self) -> list[Replica]:
        """The replicas that have a disk, whatever its state."""
        return [replica for replica in self.replicas if replica.has_disk]

    @property
    def complete_replicas(self) -> list[Replica]:
        """The replicas that have all the data, and will keep it."""
        staying = [replica for replica in self.diskful_replicas if replica.active and not replica.is_disk_being_removed]
        return [replica for replica in staying if not self.describe_fault(replica)]

    def describe_fault(self, replica: Replica) -> str:
        """Return why a replica does not work, or "" if it does."""
        node = replica.node
        if not node.has_kubernetes_node:
            return "its Node no longer exists"
        if not node.online:
            return "its satellite is offline"
        if not node.ready:
            return "its Node is not Ready"

        if not replica.has_disk:
            return ""
        for name in replica.pool_names:
            if name not in node.pools or not node.pools[name].usable:
                return "its storage pool is not usable"
        if self.uses_drbd and replica.disk_states != {"UpToDate"}:  # only DRBD reports a disk state
            return "its disk is not UpToDate"
        return ""

    def __str__(self) -> str:
        return f"LINSTOR volume {self.name}"


@dataclass(frozen=True, slots=True)
class LinstorState:
    """LINSTOR's nodes and volumes, as read at one moment."""

    namespace: str
    nodes: Mapping[str, Node]
    volumes: tuple[Volume, ...]
    balancing_delay_seconds: int
    """The longest time in seconds until balancing replaces a lost replica, unless another one is created meanwhile."""
    is_from_metrics: bool = False  # and from the StorageClasses, because the API needs a client certificate

    def cli_command(self, arguments: str) -> str:
        """Return the command that runs LINSTOR's client in the workload cluster."""
        return f"kubectl -n {self.namespace} exec deploy/linstor-controller -- linstor {arguments}"
