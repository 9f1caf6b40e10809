"""What LINSTOR cannot prove about the volumes and snapshots on a faulty Node.

LINSTOR's status has no timestamps. It is newer than the failure if it shows the failure: the Node's satellite is
offline, and no replica elsewhere reports a connection to it. A Node that is up reports its own replicas.
"""

from collections.abc import Iterator

from guards.checks.linstor.reading import read_state
from guards.checks.linstor.state import LinstorState, Volume
from guards.kube.api.client import Client
from guards.shared.storage import StorageEntry
from guards.storage.copies import FaultyNode, NodeHold
from guards.storage.linstor import holds
from guards.storage.linstor.copies import read_snapshots
from guards.storage.linstor.freed import find_wipe_losses


def find_unproven_copies(faulty: FaultyNode, entry: StorageEntry, reader: Client) -> Iterator[NodeHold]:
    """Yield each volume and snapshot on the Node whose status is stale, or shows no good copy elsewhere."""
    state = read_state(reader, entry.namespace)
    if faulty.name not in state.nodes:  # LINSTOR may have forgotten it with its replicas, as it does a freed host
        yield from find_wipe_losses(faulty.as_wipe(reader.now()), entry, reader)
        return

    last_copies = (*holds.find_volume_holds(state), *holds.find_snapshot_holds(state, read_snapshots(reader, state)))
    yield from (hold for hold in last_copies if hold.node_name == faulty.name)
    for volume in state.volumes:
        if doubt := _describe_doubt(state, volume, faulty):
            inspect = holds.inspect_replicas_remedy(state, volume)
            yield NodeHold(faulty.name, volume.name, f"{volume} {doubt}", remedies=(inspect,))


def _describe_doubt(state: LinstorState, volume: Volume, faulty: FaultyNode) -> str:
    """Return why the status of a volume with a disk on the dead Node is no evidence, or "" if it is."""
    if not any(replica.node.name == faulty.name for replica in volume.diskful_replicas):
        return ""
    if state.is_from_metrics:
        return "has unknown connections and snapshots, because only metrics can be read with apiTLS"
    if faulty.is_up:
        copies = [copy.node.name for copy in volume.complete_replicas]
        is_needed = faulty.name in copies and len(copies) < volume.desired_copies
        return "has an up-to-date copy here, and lacks one on another Node" if is_needed else ""
    looks_connected = any(faulty.name in copy.connected_peer_names for copy in volume.complete_replicas)
    if state.nodes[faulty.name].online or looks_connected:
        return "has a status from before the failure"
    return ""
