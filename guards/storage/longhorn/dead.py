"""What Longhorn cannot prove about the volumes on a faulty Node.

Longhorn's status has no timestamps. It is newer than the failure if it shows the failure: the Longhorn Node is not
Ready, and none of its replicas runs. The rules for a freed host then apply. They also do for a Node that is up, whose
managers keep the status current.
"""

from collections.abc import Iterator

from guards.kube.api.client import Client
from guards.shared.messages.remedies import inspection_remedy
from guards.shared.storage import StorageEntry
from guards.storage.copies import FaultyNode, NodeHold
from guards.storage.longhorn.copies import add_replica_remedy, make_volume_hold, volumes_with_replicas
from guards.storage.longhorn.freed import find_losses
from guards.storage.longhorn.profile import MANAGER_NAME
from guards.storage.longhorn.reading import read_state
from guards.storage.longhorn.state import LonghornState


def find_unproven_copies(faulty: FaultyNode, entry: StorageEntry, reader: Client) -> Iterator[NodeHold]:
    """Yield each volume on the Node whose status is stale, or shows no healthy replica elsewhere."""
    state = read_state(reader, entry.namespace)
    yield from find_losses(faulty.as_wipe(reader.now()), state)
    yield from _find_needed_replicas(faulty, state) if faulty.is_up else _find_stale_volumes(faulty, state)


def _find_needed_replicas(faulty: FaultyNode, state: LonghornState) -> Iterator[NodeHold]:
    for volume, replicas in volumes_with_replicas(state):
        copies = [replica.node_name for replica in replicas if state.is_usable_copy(replica)]
        if faulty.name in copies and len(copies) < volume.desired_replica_count:
            problem = "has a healthy replica here, and lacks one on another Node"
            yield make_volume_hold(faulty.name, volume, problem, add_replica_remedy(state, volume))


def _find_stale_volumes(faulty: FaultyNode, state: LonghornState) -> Iterator[NodeHold]:
    node = state.nodes.get(faulty.name)
    looks_ready = node is not None and node.ready_condition.is_true
    managers = f"kubectl -n {state.namespace} get pods -o wide -l app={MANAGER_NAME}"
    inspect = inspection_remedy("see whether Longhorn's managers run", managers)
    for volume, replicas in volumes_with_replicas(state):
        if any(looks_ready or replica.running for replica in replicas if replica.node_name == faulty.name):
            yield make_volume_hold(faulty.name, volume, "has a status from before the failure", inspect)
