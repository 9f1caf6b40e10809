"""What runs around each machine: `guards.storage.steps.StorageSystem` for Longhorn.

Before a machine goes, its Longhorn disks and tags are recorded. Afterwards, `wiped` decides how to replace erased
disks, or `kept` waits for the disks to return. This module reads the state for both, and applies the changes.
"""

from dataclasses import replace
from functools import partial

from guards.kube.access import ANY_LABELS
from guards.storage.capacity import Capacity
from guards.storage.longhorn.changes import Change, Delete, json_patch_test_op
from guards.storage.longhorn.kept import require_disks_recovered
from guards.storage.longhorn.objects import parse_node
from guards.storage.longhorn.reading import NODE, REPLICA, nodes_with_heartbeat, read_state
from guards.storage.longhorn.record import make_record, parse_record
from guards.storage.longhorn.state import Replica
from guards.storage.longhorn.successor import measure_capacity
from guards.storage.longhorn.wiped import plan_next_changes
from guards.storage.steps import StepContext, StorageAction, StorageRecord


def record(call: StepContext) -> StorageRecord:
    """Return the disks and tags of the machine's Longhorn Node, or an empty record if it has no such Node."""
    for node in call.reader.list(NODE, call.entry.namespace, ANY_LABELS, parse_node):
        if node.name == call.hook_values["node"]:
            return make_record(node)
    return {}


def describe(record: StorageRecord) -> str:
    disks = ", ".join(disk.spec["path"] for disk in parse_record(record).disks)
    return f"the replicas on the disks {disks}" if disks else "its Longhorn Node, which has no disk"


def prepare(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Longhorn needs nothing before a drain."""
    return []


def discard(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Return the next changes that remove the wiped replicas and disks, and set up the successor's disks."""
    recorded = parse_record(record)
    namespace = call.entry.namespace

    # If the recorded machine was itself a successor that did not work, its disks and tags are not passed on: the next
    # successor inherits those of the original machine. An empty name skips the inheritance.
    successor = "" if call.is_failed_successor else call.hook_values["successor_node"]
    changes = plan_next_changes(read_state(call.reader, namespace), recorded, successor)

    if any(_deletes_replica(change) for change in changes):
        # The Node with the remaining replica may just have died, and would still look Ready for most of a minute. So
        # decide again, trusting only the Nodes that are seen to send a heartbeat.
        live_nodes = nodes_with_heartbeat(call.reader, call.sleep)
        state = read_state(call.reader, namespace)
        confirmed_state = replace(state, reporting_node_names=state.reporting_node_names & live_nodes)
        changes = plan_next_changes(confirmed_state, recorded, successor)

    return [StorageAction(change.text, partial(_apply_change, call, change)) for change in changes]


def await_return(call: StepContext, record: StorageRecord) -> None:
    """Raise Refused until the recorded disks are Ready again."""
    state = read_state(call.reader, call.entry.namespace)
    require_disks_recovered(state, parse_record(record), call.hook_values["successor_node"])


def capacity(call: StepContext, record: StorageRecord) -> list[Capacity]:
    """Count the usable disks that have taken the place of the recorded ones."""
    state = read_state(call.reader, call.entry.namespace)
    return [measure_capacity(state, parse_record(record), call.hook_values["successor_node"])]


def plan_disk_rescan(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Return no actions, because Longhorn reads the successor's disks without being asked."""
    return []


def release(call: StepContext, record: StorageRecord | None) -> list[StorageAction]:
    """Return no actions, because `prepare` leaves nothing to undo."""
    return []


def _deletes_replica(change: Change) -> bool:
    return isinstance(change, Delete) and isinstance(change.target, Replica)


def _apply_change(call: StepContext, change: Change) -> None:
    """Apply a change. The API server rejects it if the object has changed since it was read."""
    client = call.get_write_client()
    namespace = call.entry.namespace
    if isinstance(change, Delete):
        target = change.target
        kind = REPLICA if isinstance(target, Replica) else NODE
        client.delete(kind, namespace, target.name, target.uid, target.resource_version)
    else:
        unchanged = json_patch_test_op("/metadata/resourceVersion", change.node.resource_version)
        client.patch(NODE, namespace, change.node.name, [unchanged, *change.operations])
