"""The volumes and snapshots that a machine's removal would destroy. No I/O.

LINSTOR mirrors a volume between Nodes with DRBD. A *replica* is the volume's presence on one Node, with or without a
disk, and a *copy* is a replica that is reported as UpToDate. A *pool* here is a storage pool on a Node. A Node is held
unless each of its replicas with a disk has a copy elsewhere that is known to have the same data.
"""

from collections.abc import Iterable, Iterator
from datetime import timedelta

from guards.checks.linstor.controller import EVACUATION_ACTION, SnapshotRow
from guards.checks.linstor.state import LinstorState, Replica, Volume
from guards.shared.check_specs import MISSING_VOLUME_PREFIX
from guards.shared.messages.remedies import Remedy, Step, inspection_remedy, safe_remedy
from guards.storage.copies import NodeHold

_TIME_TO_CONNECT = timedelta(minutes=5)
"""How long before a Node's failure a replica elsewhere must have existed, to count as synchronized with that Node.

The margin allows for a failure that Kubernetes has noticed late.
"""
_STATES_WITHOUT_DATA = frozenset({"Inconsistent", "Diskless"})


def find_volume_holds(state: LinstorState) -> Iterator[NodeHold]:
    """Yield a hold for each volume and Node whose removal could lose that volume's data."""
    for volume in state.volumes:
        if not volume.replicas:
            yield from _hold_all_storage_nodes(state, volume)
        for replica in volume.replicas:
            if hold := _find_replica_hold(state, volume, replica):
                yield hold


def find_snapshot_holds(state: LinstorState, snapshots: Iterable[SnapshotRow]) -> Iterator[NodeHold]:
    """Yield the last copy of each snapshot. A rebuilt replica does not get the snapshots of its predecessor."""
    working_nodes = find_working_nodes(state)
    for snapshot in snapshots:
        for node_name in snapshot.nodes:
            other_nodes = set(snapshot.nodes) - {node_name}
            if working_nodes.isdisjoint(other_nodes):
                yield make_snapshot_hold(state, snapshot, node_name)


def find_working_nodes(state: LinstorState) -> set[str]:
    """Return the names of the live nodes that have storage pools, all of which are usable."""
    working_nodes = set()
    for node in state.nodes.values():
        if node.is_live and node.pools and all(pool.usable for pool in node.pools.values()):
            working_nodes.add(node.name)
    return working_nodes


def make_snapshot_hold(state: LinstorState, snapshot: SnapshotRow, node_name: str) -> NodeHold:
    """Return the hold on a Node that has the last copy of a snapshot."""
    snapshot_name = f"{snapshot.resource_name}/{snapshot.name}"
    fix = safe_remedy(f"back up snapshot {snapshot_name}, and then delete it")
    list_command = state.cli_command(f"snapshot list -r {snapshot.resource_name}")
    inspect = inspection_remedy(f"find the copies of snapshot {snapshot_name}", list_command)
    return NodeHold(
        node_name,
        snapshot_name,
        f"LINSTOR snapshot {snapshot_name} is on no other working Node",
        remedies=(inspect, fix),
    )


def inspect_replicas_remedy(state: LinstorState, volume: Volume) -> Remedy:
    list_command = state.cli_command(f"resource list -r {volume.resource_name}")
    return inspection_remedy(f"look at the replicas of {volume}", list_command)


def replica_count_remedy(state: LinstorState, volume: Volume, count: int) -> Remedy:
    """Return the remedy that gives every volume of this volume's resource group `count` replicas.

    The CSI driver resets the group to its StorageClass whenever it creates a volume, and balancing then deletes the
    added replicas. So the class, whose parameters are immutable, must change first. That alone leaves the old group.
    """
    first_steps = []
    if volume.claim_name:  # a resource that was made by hand has no class
        classes = f"the StorageClass of {volume}, and any other of its resource group"
        first_steps.append(Step(f"recreate {classes}, with placementCount {count} and no nodeList or clientList"))
    modify_command = state.cli_command(f"resource-group modify {volume.resource_group_name} --place-count {count}")
    advice = f"give the volumes of resource group {volume.resource_group_name} {count} replicas"
    return safe_remedy(advice, modify_command, *first_steps)


def move_data_remedy(volume: Volume) -> Remedy:
    """Return the remedy for a volume without DRBD. It holds its Node for as long as LINSTOR has it."""
    return safe_remedy(
        f"move the data of {volume} to a class with DRBD and several replicas, and delete the old volume, "
        "also in LINSTOR if its class retains it"
    )


def _find_replica_hold(state: LinstorState, volume: Volume, replica: Replica) -> NodeHold | None:
    """Return a hold on the replica's Node, or None if the volume survives that Node's removal."""
    node = replica.node
    # Piraeus deletes the volumes that are attached to the Node, and that needs no disk there.
    if volume.deleted_by_evacuation and node.satellite and node.satellite.deletion_policy == "Evacuate":
        text = f"Piraeus deletes {volume} and its claim when it evacuates a Node on which it is attached"
        # The annotation outranks the group's property, which the CSI driver would copy from the class again.
        fix = safe_remedy(f"annotate the PersistentVolume of {volume} with {EVACUATION_ACTION}=AffinityOverride")
        return NodeHold(node.name, volume.name, text, remedies=(fix,))

    if not replica.has_disk or _has_another_copy(volume, replica):
        return None
    if not volume.uses_drbd:
        text = f"{volume} does not use DRBD, so it has no other copy"
        return NodeHold(node.name, volume.name, text, remedies=(move_data_remedy(volume),))

    text = f"{volume} has no up-to-date, connected copy on another Node"
    may_have_several_replicas = (
        len(volume.diskful_replicas) > 1 or volume.desired_copies > 1 or volume.is_replica_count_unknown
    )
    if may_have_several_replicas:
        fix = inspect_replicas_remedy(state, volume)
    else:
        fix = replica_count_remedy(state, volume, count=2)
    return NodeHold(node.name, volume.name, text, remedies=(fix,))


def _hold_all_storage_nodes(state: LinstorState, volume: Volume) -> Iterator[NodeHold]:
    """Hold every node with disks for a volume of which LINSTOR lists no replica.

    LINSTOR omits the replicas to which it denies access, so the data may be on any of those nodes.
    """
    text = f"LINSTOR reports no replica of volume {volume.name}, so its data may be on any Node"
    fix = Remedy(f"if {volume} is lost or unused, delete its claim and its PersistentVolume")
    waivers = f"last-copy/{volume.name} and {MISSING_VOLUME_PREFIX}{volume.name}"
    waive = Remedy(f"if {volume} may be lost but its PersistentVolume must stay, add {waivers} to preconditions.waive")

    for node in state.nodes.values():
        if node.pools:
            yield NodeHold(node.name, volume.name, text, remedies=(inspect_replicas_remedy(state, volume), fix, waive))


def _has_another_copy(volume: Volume, replica: Replica) -> bool:
    """Return whether the volume's data is known to exist without this replica."""
    if not volume.uses_drbd:  # the disks of such a volume are not copies of each other
        return False
    return any(_has_the_data_of(copy, replica, volume) for copy in volume.complete_replicas if copy is not replica)


def _has_the_data_of(copy: Replica, replica: Replica, volume: Volume) -> bool:
    """Return whether `copy` is known to have all the data that `replica` has.

    UpToDate alone is no proof: a disconnected replica keeps that state, and an empty one in a thin pool starts in it.
    A connection between the two is proof. Without one, `replica` must have no newer writes, and `copy` must be
    connected to the other working replicas and have received the data in the first place.
    """
    if copy.is_connected_to(replica):
        return True

    has_no_data = bool(replica.disk_states) and replica.disk_states.issubset(_STATES_WITHOUT_DATA)
    if not has_no_data and _may_be_ahead(replica, copy):
        return False

    # The replica is dead, inactive or empty. Requiring a connection to it would block the repair of its machine, so
    # the copy only has to be connected to the replicas that work.
    if _is_cut_off(copy, volume, apart_from=replica):
        return False
    if has_no_data:
        return True
    if any(copy.node.pools[name].skips_first_sync for name in copy.pool_names):  # it may be UpToDate, but empty
        return _had_time_to_connect(copy, replica)
    return True


def _may_be_ahead(replica: Replica, copy: Replica) -> bool:
    """Return whether `replica` may have writes that `copy`, which is not connected to it, lacks."""
    is_up = replica.node.ready or replica.node.online
    if is_up and replica.active:  # it may be taking writes now
        return True
    return replica.node.name in copy.standalone_peer_names  # after a split brain, each side has writes of its own


def _is_cut_off(copy: Replica, volume: Volume, *, apart_from: Replica) -> bool:
    """Return whether the copy lacks a connection to a replica that works."""
    for peer in volume.replicas:
        if peer is copy or peer is apart_from:
            continue
        if peer.active and peer.node.is_live and not copy.is_connected_to(peer):
            return True
    return False


def _had_time_to_connect(copy: Replica, replica: Replica) -> bool:
    """Return whether the copy is known to have existed well before the replica's Node went down."""
    down_since, registered_at = replica.node.down_since, copy.node.registered_at
    if not (down_since and copy.created_at and registered_at):
        return False
    # A replica that is recreated on a wiped Node of the same name keeps its timestamp.
    exists_since = max(copy.created_at, registered_at)
    return exists_since + _TIME_TO_CONNECT <= down_since
