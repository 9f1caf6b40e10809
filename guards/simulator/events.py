"""The Kubernetes Events that a simulated controller emits."""

from datetime import datetime, timedelta

from guards.simulator import stored
from guards.simulator.records import MachineRecord
from guards.simulator.state import ClusterState

EVENT_REFRESH_INTERVAL = timedelta(minutes=30)
"""The interval at which client-go rewrites a recurring Kubernetes event. It writes the first repetition at once."""


def emit_warning(world: ClusterState, machine: MachineRecord, reason: str, note: str) -> None:
    """Create a warning Event about the Machine, or count a repetition of it."""
    name = f"{machine.name}.{reason.lower()}"
    event = world.find("Event", name)
    if isinstance(event, stored.StoredObject):
        _count_repetition(world, event)
    else:
        event = stored.StoredObject(
            kind="Event",
            name=name,
            uid=world.make_uid("Event", name),
            created_at=world.wall_clock(),
            namespace=world.namespace,
            body={},
        )
        regarding = {"kind": "Machine", "namespace": world.namespace, "name": machine.name, "uid": machine.uid}
        body = {"type": "Warning", "reason": reason, "note": note, "eventTime": _now(world), "regarding": regarding}
        stored.store(world, event, {"metadata": {}, **body})


def _count_repetition(world: ClusterState, event: stored.StoredObject) -> None:
    series = event.body.get("series")
    count = 1  # an Event has no series until it recurs
    if series:
        written_at = datetime.fromisoformat(series["lastObservedTime"])
        if world.wall_clock() - written_at < EVENT_REFRESH_INTERVAL:
            return
        count = series["count"]
    event.body["series"] = {"count": count + 1, "lastObservedTime": _now(world)}
    world.touch(event)


def _now(world: ClusterState) -> str:
    return f"{world.wall_clock():%Y-%m-%dT%H:%M:%S.%fZ}"
