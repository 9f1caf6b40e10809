"""The claims that LINSTOR covers, and the volumes and settings that hold a machine."""

from pydantic import TypeAdapter

from guards.checks.linstor import controller
from guards.checks.linstor.health import shortage
from guards.checks.linstor.reading import read_state
from guards.checks.linstor.state import State
from guards.kube.api.client import Client
from guards.shared.storage import Entry
from guards.storage.copies import Copies, Shortage
from guards.storage.linstor import holds, setup

_SNAPSHOTS = TypeAdapter(list[controller.SnapshotRow])
_NOT_RESTORABLE = frozenset({"DELETE", "FAILED_DEPLOYMENT", "FAILED_DISCONNECT"})


def copies(entry: Entry, reader: Client) -> Copies:
    """Read LINSTOR's state, and return what the preconditions need to know. `holds` and `setup` decide."""
    state = read_state(reader, entry.namespace)
    snapshots = read_snapshots(reader, state)
    last = (*holds.volumes(state), *holds.snapshots(state, snapshots), *setup.obstacles(state, entry.disks))
    degraded = [volume for volume in state.volumes if shortage(volume)]
    return Copies(
        covered=frozenset(volume.claim for volume in state.volumes if volume.claim),
        data_nodes=frozenset(node.name for node in state.nodes.values() if node.pools),
        last=last,
        missing=tuple(Shortage(shortage(volume), holds.look_at(state, volume)) for volume in degraded),
        warnings=tuple(setup.warnings(state, entry.disks, has_snapshots=bool(snapshots))),
    )


def read_snapshots(reader: Client, state: State) -> list[controller.SnapshotRow]:
    """Return the snapshots that can be restored. Empty if only LINSTOR's metrics can be read, which list none."""
    listed = [] if state.from_metrics else controller.get(reader, state.namespace, "view/snapshots", _SNAPSHOTS)
    return [snapshot for snapshot in listed if _NOT_RESTORABLE.isdisjoint(snapshot.flags)]
