"""What runs around each machine: `guards.storage.steps.StorageSystem` for Longhorn.

Before a machine goes, its Longhorn disks and tags are recorded. Afterwards, `wiped` decides how to replace erased
or lost disks, or `kept` waits for the disks to return. This module reads the state for both, and applies the
changes. The replacement then stays open until Longhorn has as many usable disks as were recorded.
"""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from guards.kube.access import ANY_LABELS
from guards.shared.messages.remedies import Remedy, inspection_remedy, safe_remedy
from guards.storage.capacity import Capacity
from guards.storage.longhorn.changes import Change, Delete, json_patch_test_op, kubectl_command
from guards.storage.longhorn.kept import require_disks_recovered
from guards.storage.longhorn.profile import MANAGER_NAME
from guards.storage.longhorn.reading import NODE, REPLICA, nodes_with_heartbeat, parse_node, read_state
from guards.storage.longhorn.record import RecordedNode, make_record, parse_record
from guards.storage.longhorn.state import LonghornState, Replica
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
    return [_measure_capacity(state, parse_record(record), call.hook_values["successor_node"])]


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


def _measure_capacity(state: LonghornState, old: RecordedNode, successor: str) -> Capacity:
    """Count the disks that take replicas: the successor's, and recorded ones that have moved to another Node."""
    usable_count = 0
    for node_name in state.nodes:
        for disk in state.usable_disks(node_name):
            if node_name == successor or disk.uuid in old.disks_by_uuid:
                usable_count += 1

    expected_count = sum(disk.schedulable for disk in old.disks) if old.schedulable else 0
    return Capacity(
        unit=f"usable Longhorn disks on Node {successor}",
        usable_count=usable_count,
        expected_count=expected_count,
        shortage_remedies=tuple(_shortage_remedies(state, successor)),
    )


def _shortage_remedies(state: LonghornState, node_name: str) -> Iterator[Remedy]:
    """Yield what to do about each likely cause of a missing disk on the Node `node_name`."""
    node = state.nodes.get(node_name)
    if node is None or not state.is_node_live(node):
        managers = f"kubectl -n {state.namespace} get pods -o wide -l app={MANAGER_NAME}"
        yield inspection_remedy(f"find out why no Longhorn manager reports on Node {node_name}", managers)
        return

    unready_disks = [
        f"{disk.path} ({disk.ready_condition.reason or 'no status'})"
        for disk in node.disks
        if not disk.ready_condition.is_true
    ]
    if unready_disks:
        describe = kubectl_command(state.namespace, "describe", "nodes", node_name)
        yield inspection_remedy(f"mount or repair what is not Ready: {', '.join(unready_disks)}", describe)

    edit = kubectl_command(state.namespace, "edit", "nodes", node_name)
    if not node.schedulable:  # that disables all its disks
        yield safe_remedy(f"set allowScheduling for Node {node_name}", edit)
    elif disabled_paths := [disk.path for disk in node.disks if not disk.schedulable]:
        yield safe_remedy(f"set allowScheduling for {', '.join(disabled_paths)}", edit)
    yield safe_remedy("mount a disk that spec.disks lacks, and add it there", edit)
