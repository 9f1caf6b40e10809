"""The volumes and snapshots that the wipe of a freed host could destroy.

A host is *freed* when its Machine is gone, but its disks are still intact.

With `deletionPolicy: Delete`, LINSTOR forgets a Node's replicas as soon as that Node is deleted. So whatever has no
good copy elsewhere may have its last one on the host.
"""

from collections.abc import Iterator

from guards.checks.linstor.reading import read_state
from guards.checks.linstor.state import Replica, Volume
from guards.kube.api.client import Client
from guards.shared.storage import Entry
from guards.storage.copies import LastCopy, Wipe
from guards.storage.linstor import holds
from guards.storage.linstor.copies import read_snapshots


def lost_by(wipe: Wipe, entry: Entry, reader: Client) -> Iterator[LastCopy]:
    state = read_state(reader, entry.namespace)
    for volume in state.volumes:
        if not _survives(volume, wipe):
            text = f"{volume} has no up-to-date, connected copy on another Node"
            yield LastCopy(wipe.node, volume.name, text, (holds.look_at(state, volume),))
    staying = holds.working_nodes(state) - wipe.leaving
    for snapshot in read_snapshots(reader, state):
        if staying.isdisjoint(snapshot.nodes):
            yield holds.last_snapshot(state, snapshot, wipe.node)


def _survives(volume: Volume, wipe: Wipe) -> bool:
    """Return whether the volume's data is known to exist on a Node that is not wiped."""
    if not volume.replicated:  # its disks are not copies of each other
        return bool(volume.disks) and all(disk.node.name != wipe.node for disk in volume.disks)
    return any(_has_the_data(copy, volume, wipe) for copy in volume.copies if copy.node.name not in wipe.leaving)


def _has_the_data(copy: Replica, volume: Volume, wipe: Wipe) -> bool:
    """Return whether a replica that DRBD reports as UpToDate really has the volume's current data.

    The state alone is no proof. A replica that is cut off from its peers stays UpToDate, and a new replica in a thin
    pool is UpToDate before it has any data.
    """
    if wipe.node in copy.refused_peers:
        return False
    older_peers = [peer for peer in volume.replicas if peer is not copy and not _is_new(peer, wipe)]
    for peer in older_peers:
        if peer.active and peer.node.is_live and not copy.is_connected_to(peer):
            return False
    may_be_empty = _is_new(copy, wipe) and any(copy.node.pools[name].skips_first_sync for name in copy.pools)
    if may_be_empty and copy.created_at is None:  # it may be the replacement of a replica whose only peer has failed
        return not _has_failed_disk(volume, wipe)
    return not (may_be_empty and older_peers)  # without an older replica, the volume itself is new


def _has_failed_disk(volume: Volume, wipe: Wipe) -> bool:
    """Return whether a replica that stays is dead. One that is only synchronising is not."""
    for disk in volume.disks:
        if disk.node.name in wipe.leaving:
            continue
        usable_pools = {pool.name for pool in disk.node.pools.values() if pool.usable}
        if not disk.node.is_live or "Diskless" in disk.disk_states or disk.pools - usable_pools:
            return True
    return False


def _is_new(replica: Replica, wipe: Wipe) -> bool:
    """Return whether the replica may have been created after the machine left. Without a timestamp, it may have."""
    return replica.created_at is None or replica.created_at >= wipe.departed_at
