"""The volumes that the wipe of a freed host could destroy.

A host is *freed* when its Machine is gone, but its disks are still intact. A replica elsewhere may have failed since
the permit, so the replicas are counted again before the host is rebooted to be wiped.
"""

from collections.abc import Iterator

from guards.kube.api.client import Client
from guards.shared.messages.remedies import safe_remedy
from guards.shared.storage import StorageEntry
from guards.storage.copies import HostWipe, NodeHold
from guards.storage.longhorn import copies
from guards.storage.longhorn.reading import read_state
from guards.storage.longhorn.state import LonghornState


def find_wipe_losses(wipe: HostWipe, entry: StorageEntry, reader: Client) -> Iterator[NodeHold]:
    return find_losses(wipe, read_state(reader, entry.namespace))


def find_losses(wipe: HostWipe, state: LonghornState) -> Iterator[NodeHold]:
    """Yield each volume that has no healthy replica on a remaining Node, and may have data on the host."""
    had_disks = wipe.node_name in state.nodes and bool(state.nodes[wipe.node_name].disks)

    for volume, replicas in copies.volumes_with_replicas(state):
        if volume.is_erasure_coded and had_disks:
            back_up = safe_remedy(f"back {volume} up")
            yield copies.make_volume_hold(wipe.node_name, volume, "is erasure-coded, which is not supported", back_up)

        if not replicas and not volume.faulted:  # it was never written to
            continue
        if any(
            state.is_usable_copy(replica) and replica.node_name not in wipe.leaving_node_names for replica in replicas
        ):
            continue

        # Deleting a Replica object while its Node is gone leaves the data on the disk. So a replica that the volume
        # lacks may still be on the host.
        lacks_replica = len(replicas) < volume.desired_replica_count
        if lacks_replica or any(replica.node_name == wipe.node_name for replica in replicas):
            add_replica = copies.add_replica_remedy(state, volume)
            yield copies.make_volume_hold(wipe.node_name, volume, "has no healthy replica on another Node", add_replica)
