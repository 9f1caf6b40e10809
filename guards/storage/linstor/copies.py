"""Report to the preconditions where LINSTOR keeps its data, and which Nodes must not be removed.

A Node is held if it has the last copy of a volume or snapshot (see `holds`), or if LINSTOR is configured so that the
Node's replicas would never be rebuilt (see `setup`). This module reads the state, and combines both results.
"""

from collections.abc import Iterator

from pydantic import TypeAdapter

from guards.checks.linstor import controller
from guards.checks.linstor.health import describe_shortage
from guards.checks.linstor.reading import read_state
from guards.checks.linstor.state import LinstorState
from guards.checks.linstor.storage_classes import CSI_DRIVER
from guards.kube.api.client import Client
from guards.shared.messages.remedies import inspection_remedy
from guards.shared.storage import Disks, StorageEntry
from guards.storage.copies import NodeHold, ReplicaShortage, StorageReport
from guards.storage.linstor import holds, setup
from guards.storage.snapshots import WAIVER_PREFIX, hold_for_snapshot, read_volume_snapshots

_SNAPSHOT_LIST_SCHEMA = TypeAdapter(list[controller.SnapshotRow])
_UNRESTORABLE_FLAGS = frozenset({"DELETE", "FAILED_DEPLOYMENT", "FAILED_DISCONNECT"})
"""LINSTOR's flags for a snapshot that is being deleted, or whose creation has failed."""


def copies(entry: StorageEntry, reader: Client) -> StorageReport:
    """Read LINSTOR's state, and return its claims, the holds on its Nodes, and its degraded volumes."""
    state = read_state(reader, entry.namespace)
    snapshots = read_snapshots(reader, state)

    node_holds = (
        *holds.find_volume_holds(state),
        *holds.find_snapshot_holds(state, snapshots),
        *(find_unseen_snapshots(reader, state) if entry.disks is Disks.WIPED else ()),
        *setup.find_setup_holds(state, entry.disks),
    )
    covered_claims = frozenset(volume.claim_name for volume in state.volumes if volume.claim_name)
    data_nodes = frozenset(node.name for node in state.nodes.values() if node.pools)
    warnings = setup.find_warnings(state, entry.disks, has_snapshots=bool(snapshots))

    return StorageReport(
        covered_claim_names=covered_claims,
        data_node_names=data_nodes,
        failed_node_names=frozenset(_find_failed_nodes(state)),
        node_holds=node_holds,
        replica_shortages=_find_shortages(state),
        warnings=tuple(warnings),
    )


def _find_failed_nodes(state: LinstorState) -> Iterator[str]:
    """Yield the Nodes on which DRBD has given up the disk of a replica."""
    for volume in state.volumes:
        for replica in volume.diskful_replicas:
            if replica.disk_states & {"Diskless", "Failed"}:
                yield replica.node.name


def _find_shortages(state: LinstorState) -> tuple[ReplicaShortage, ...]:
    """Return a shortage for each volume that has fewer up-to-date copies than it should."""
    shortages = []
    for volume in state.volumes:
        if description := describe_shortage(volume):
            shortages.append(ReplicaShortage(description, holds.inspect_replicas_remedy(state, volume)))
    return tuple(shortages)


def read_snapshots(reader: Client, state: LinstorState) -> list[controller.SnapshotRow]:
    """Return the snapshots that can be restored."""
    if state.is_from_metrics:
        return []  # see `find_unseen_snapshots`

    snapshots = controller.fetch_json(reader, state.namespace, "view/snapshots", _SNAPSHOT_LIST_SCHEMA)
    return [snapshot for snapshot in snapshots if _UNRESTORABLE_FLAGS.isdisjoint(snapshot.flags)]


def find_unseen_snapshots(reader: Client, state: LinstorState) -> Iterator[NodeHold]:
    """With `apiTLS`, hold each Node that has disks, because the metrics list no snapshots.

    Each VolumeSnapshot has a hold of its own, so that the waiver for the others does not give up a later one.
    """
    if not state.is_from_metrics:
        return
    node_names = [node.name for node in state.nodes.values() if node.pools]
    for snapshot in read_volume_snapshots(reader):
        if snapshot.driver == CSI_DRIVER:
            yield from hold_for_snapshot(snapshot, node_names)

    text = "with apiTLS, a run cannot see the snapshots that were made with `linstor`, and a wipe can destroy them"
    inspect = inspection_remedy(
        "list the snapshots, and back up those that you need", state.cli_command("snapshot list")
    )
    for node_name in node_names:
        yield NodeHold(node_name, f"{WAIVER_PREFIX}linstor", text, remedies=(inspect,))
