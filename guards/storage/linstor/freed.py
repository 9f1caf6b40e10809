"""The volumes and snapshots that the wipe of a freed host could destroy.

A host is *freed* when its Machine is gone, but its disks are still intact. A replica elsewhere may have failed since
the removal was permitted, so the replicas are examined again before the host is rebooted to be wiped. A *copy* is a
replica that DRBD, which mirrors LINSTOR's volumes, reports as UpToDate.

With `deletionPolicy: Delete`, LINSTOR forgets a Node's replicas as soon as that Node is deleted. So whatever has no
good copy elsewhere may have its last one on the host.
"""

from collections.abc import Iterator

from guards.checks.linstor.reading import read_state
from guards.checks.linstor.state import Replica, Volume
from guards.kube.api.client import Client
from guards.shared.storage import StorageEntry
from guards.storage.copies import HostWipe, NodeHold
from guards.storage.linstor import holds
from guards.storage.linstor.copies import find_unseen_snapshots, read_snapshots


def find_wipe_losses(wipe: HostWipe, entry: StorageEntry, reader: Client) -> Iterator[NodeHold]:
    """Yield each volume and snapshot that has no good copy on a Node that stays."""
    state = read_state(reader, entry.namespace)
    for volume in state.volumes:
        if not _survives_wipe(volume, wipe):
            text = f"{volume} has no up-to-date, connected copy on another Node"
            yield NodeHold(wipe.node_name, volume.name, text, remedies=(holds.inspect_replicas_remedy(state, volume),))

    remaining_nodes = holds.find_working_nodes(state) - wipe.leaving_node_names
    for snapshot in read_snapshots(reader, state):
        if remaining_nodes.isdisjoint(snapshot.nodes):
            yield holds.make_snapshot_hold(state, snapshot, wipe.node_name)
    yield from (hold for hold in find_unseen_snapshots(reader, state) if hold.node_name == wipe.node_name)


def _survives_wipe(volume: Volume, wipe: HostWipe) -> bool:
    """Return whether the volume's data is known to exist on a Node that is not wiped."""
    if not volume.uses_drbd:  # its disks are not copies of each other
        node_names = {replica.node.name for replica in volume.diskful_replicas}
        return bool(node_names) and wipe.node_name not in node_names
    remaining_copies = [copy for copy in volume.complete_replicas if copy.node.name not in wipe.leaving_node_names]
    return any(_has_current_data(copy, volume, wipe) for copy in remaining_copies)


def _has_current_data(copy: Replica, volume: Volume, wipe: HostWipe) -> bool:
    """Return whether a replica that DRBD reports as UpToDate really has the volume's current data.

    The state alone is no proof. A replica that is cut off from its peers stays UpToDate, and a new replica in a thin
    pool is UpToDate before it has any data.
    """
    if wipe.node_name in copy.standalone_peer_names:
        return False  # after a split brain, the host may have writes that the copy lacks

    older_peers = [peer for peer in volume.replicas if peer is not copy and not _may_postdate_removal(peer, wipe)]
    if _is_cut_off(copy, older_peers):
        return False
    return not _may_be_empty(copy, older_peers, volume, wipe)


def _is_cut_off(copy: Replica, peers: list[Replica]) -> bool:
    """Return whether the copy lacks a connection to a peer that works."""
    working_peers = [peer for peer in peers if peer.active and peer.node.is_live]
    return any(not copy.is_connected_to(peer) for peer in working_peers)


def _may_be_empty(copy: Replica, older_peers: list[Replica], volume: Volume, wipe: HostWipe) -> bool:
    """Return whether the copy may have become UpToDate without receiving the volume's data.

    That can happen only to a replica that was added to an existing volume after the machine left, in a storage pool
    that skips the first synchronization (thin or ZFS).
    """
    if not _may_postdate_removal(copy, wipe):
        return False
    if not any(copy.node.pools[name].skips_first_sync for name in copy.pool_names):
        return False
    if copy.created_at is None:
        # The copy's age is unknown. If another replica has failed, the copy may be new and have had no source.
        return _has_failed_replica(volume, wipe)
    # If all replicas are new, the volume itself was created after the machine left, and had no earlier data to miss.
    return bool(older_peers)


def _has_failed_replica(volume: Volume, wipe: HostWipe) -> bool:
    """Return whether a replica that stays is dead. One that is only synchronising is not."""
    for replica in volume.diskful_replicas:
        if replica.node.name in wipe.leaving_node_names:
            continue
        usable_pool_names = {pool.name for pool in replica.node.pools.values() if pool.usable}
        has_lost_storage = "Diskless" in replica.disk_states or not replica.pool_names.issubset(usable_pool_names)
        if not replica.node.is_live or has_lost_storage:
            return True
    return False


def _may_postdate_removal(replica: Replica, wipe: HostWipe) -> bool:
    """Return whether the replica may have been created after the machine left. Without a timestamp, it may have."""
    return replica.created_at is None or replica.created_at >= wipe.removal_started_at
