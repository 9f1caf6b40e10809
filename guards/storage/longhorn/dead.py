"""What Longhorn cannot prove about the volumes on a dead Node.

Longhorn's status has no timestamps. It is newer than the failure if it shows the failure: the Longhorn Node is not
Ready, and none of its replicas runs. The rules for a freed host then apply.
"""

from collections.abc import Iterator

from guards.kube.api.client import Client
from guards.shared.messages.remedies import inspection_remedy
from guards.shared.storage import StorageEntry
from guards.storage.copies import DeadNode, NodeHold
from guards.storage.longhorn.copies import make_volume_hold, volumes_with_replicas
from guards.storage.longhorn.freed import find_losses
from guards.storage.longhorn.profile import MANAGER_NAME
from guards.storage.longhorn.reading import read_state


def find_unproven_copies(dead: DeadNode, entry: StorageEntry, reader: Client) -> Iterator[NodeHold]:
    """Yield each volume on the Node whose status is stale, or shows no healthy replica elsewhere."""
    state = read_state(reader, entry.namespace)
    yield from find_losses(dead.as_wipe(reader.now()), state)

    node = state.nodes.get(dead.name)
    looks_ready = node is not None and node.ready_condition.is_true
    managers = f"kubectl -n {state.namespace} get pods -o wide -l app={MANAGER_NAME}"
    inspect = inspection_remedy("see whether Longhorn's managers run", managers)
    for volume, replicas in volumes_with_replicas(state):
        if any(looks_ready or replica.running for replica in replicas if replica.node_name == dead.name):
            yield make_volume_hold(dead.name, volume, "has a status from before the failure", inspect)
