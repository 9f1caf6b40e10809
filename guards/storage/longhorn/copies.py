"""Report to the preconditions where Longhorn keeps its data, and which Nodes must not be removed."""

from guards.kube.api.client import Client
from guards.kube.errors import Forbidden
from guards.shared.storage import Disks, StorageEntry
from guards.storage.copies import NodeHold, StorageReport
from guards.storage.longhorn import holds
from guards.storage.longhorn.drains import find_blocked_drains
from guards.storage.longhorn.profile import DRAIN_POLICY, OFFLINE_REBUILDING
from guards.storage.longhorn.reading import read_setting, read_state


def copies(entry: StorageEntry, reader: Client) -> StorageReport:
    """Read Longhorn's state, and return what the preconditions need to know.

    A volume holds a machine if it would block the drain (`drains`) or, with wiped disks, could lose data (`holds`).
    """
    state = read_state(reader, entry.namespace)
    keeps_disks = entry.disks is Disks.KEPT

    node_holds: list[NodeHold] = []
    if not keeps_disks:
        offline_rebuilding = read_setting(reader, entry.namespace, OFFLINE_REBUILDING)
        node_holds += holds.find_wipe_holds(state, offline_rebuilding)

    unchecked = []
    try:
        drain_policy = read_setting(reader, entry.namespace, DRAIN_POLICY)
        node_holds += find_blocked_drains(state, drain_policy, kept=keeps_disks)
    except Forbidden:
        if keeps_disks:  # with kept disks, only `find_blocked_drains` reports a last replica, so it must not be skipped
            raise
        text = f"whether Longhorn would block a drain is unknown, because its setting {DRAIN_POLICY} may not be read"
        unchecked.append((f"{entry.namespace}/{DRAIN_POLICY}", text))

    covered_claims = frozenset(volume.claim_name for volume in state.volumes.values() if volume.claim_name)
    return StorageReport(
        covered_claim_names=covered_claims,
        node_holds=tuple(node_holds),
        replica_shortages=tuple(holds.find_shortages(state)),
        unreadable_objects=tuple(unchecked),
        data_node_names=frozenset(node.name for node in state.nodes.values() if node.disks),
    )
