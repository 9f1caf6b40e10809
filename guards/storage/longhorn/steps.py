"""What runs around each machine: `guards.storage.steps.System` for Longhorn."""

from dataclasses import replace
from functools import partial

from guards.storage.capacity import Capacity
from guards.storage.longhorn.changes import Change, Delete, holds
from guards.storage.longhorn.kept import require_return
from guards.storage.longhorn.reading import NODE, REPLICA, beating, read_state
from guards.storage.longhorn.record import parse_record, record_of
from guards.storage.longhorn.state import Replica, read_node
from guards.storage.longhorn.successor import usable_capacity
from guards.storage.longhorn.wiped import next_changes
from guards.storage.steps import Action, Call, Record


def record(call: Call) -> Record:
    nodes = call.reader.list(NODE, call.entry.namespace, "", read_node)
    return next((record_of(each) for each in nodes if each.name == call.values["node"]), {})


def describe(record: Record) -> str:
    disks = ", ".join(each.spec["path"] for each in parse_record(record).disks)
    return f"the replicas on the disks {disks}" if disks else "its Longhorn Node, which has no disk"


def prepare(call: Call, record: Record) -> list[Action]:
    """Longhorn needs nothing before a drain."""
    return []


def discard(call: Call, record: Record) -> list[Action]:
    old, namespace = parse_record(record), call.entry.namespace
    successor = "" if call.retried else call.values["successor_node"]
    changes = next_changes(read_state(call.reader, namespace), old, successor)
    if any(isinstance(each, Delete) and isinstance(each.target, Replica) for each in changes):
        # A dead Node looks Ready for most of a minute, and for ever without a node lifecycle controller.
        alive = beating(call.reader, call.sleep)
        state = read_state(call.reader, namespace)
        changes = next_changes(replace(state, refreshed=state.refreshed & alive), old, successor)
    return [Action(each.text, partial(_apply, call, each)) for each in changes]


def await_return(call: Call, record: Record) -> None:
    require_return(read_state(call.reader, call.entry.namespace), parse_record(record), call.values["successor_node"])


def capacity(call: Call, record: Record) -> list[Capacity]:
    state = read_state(call.reader, call.entry.namespace)
    return [usable_capacity(state, parse_record(record), call.values["successor_node"])]


def prompt(call: Call, record: Record) -> list[Action]:
    return []  # its controllers keep reconciling


def release(call: Call, record: Record | None) -> list[Action]:
    return []


def _apply(call: Call, change: Change) -> None:
    """Apply a change to exactly the state of the object that it was decided on."""
    client, namespace = call.changer(), call.entry.namespace
    if isinstance(change, Delete):
        target = change.target
        kind = REPLICA if isinstance(target, Replica) else NODE
        client.delete(kind, namespace, target.name, target.uid, target.version)
    else:
        unchanged = holds("/metadata/resourceVersion", change.node.version)
        client.patch(NODE, namespace, change.node.name, [unchanged, *change.operations])
