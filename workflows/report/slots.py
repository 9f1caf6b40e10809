"""Pair each removed machine with its replacement, and turn machine events into time spans.

Cluster API does not record which Machine replaces which. So a new Machine is paired with the earliest removed machine
of its pool that has no replacement yet.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from itertools import pairwise

from guards.core.history import Dropped, Event, MachineChanged, Started, State, Waiting
from guards.core.model import Machine, Ready
from workflows.report.record import Slot, Span

EMPTY = (State.DELETING, State.ABSENT)

Change = tuple[datetime, State, str, str]
"""A state change of one replica of a pool: (time, new state, machine name, what the machine is waiting for)."""


@dataclass
class _Place:
    scope: str
    pool: str | None
    changes: list[Change] = field(default_factory=list)
    lost_at: datetime | None = None
    """The time at which the run's event log overflowed, which left this replica's state unknown.

    None if no events were dropped, or if a later event shows the state again.
    """

    def turn(self, at: datetime, state: State, machine: str, waits_for: str = "") -> None:
        self.lost_at = None
        if self.changes and self.changes[-1][0] >= at:
            at = self.changes[-1][0]
            if self.machine == machine or (self.state is State.ABSENT and len(self.changes) > 1):
                self.changes.pop()
        if not self.changes or self.changes[-1][1:] != (state, machine, waits_for):
            self.changes.append((at, state, machine, waits_for))

    @property
    def state(self) -> State:
        return self.changes[-1][1]

    @property
    def machine(self) -> str:
        return self.changes[-1][2]

    def takes(self, event: MachineChanged) -> bool:
        """Return whether the new machine in `event` could be the replacement for the removed machine that this object
        tracks.
        """
        if self.state not in EMPTY or self.scope not in (event.scope, "cluster") or self.pool not in (None, event.pool):
            return False
        deleting_since = next((at for at, state, _, _ in self.changes if state is State.DELETING), event.at)
        return self.state is State.ABSENT or deleting_since < (event.created or event.at)

    def backdate(self, at: datetime) -> None:
        """Correct the time at which the removed machine disappeared to the earlier time `at`.

        A poll can notice the disappearance after the replacement was already created. Without this correction, the two
        machines would seem to overlap.
        """
        if self.changes and self.state is State.ABSENT and self.changes[-1][0] > at:
            self.turn(at, State.ABSENT, self.changes.pop()[2])


class _Places:
    def __init__(self) -> None:
        self.all: list[_Place] = []
        self._by_machine: dict[str, _Place] = {}

    def apply(self, event: Event) -> None:
        if isinstance(event, MachineChanged):
            self._change(event)
        elif isinstance(event, Waiting):
            place = self._by_machine.get(event.machine)
            if place and place.machine == event.machine and place.state not in (State.READY, State.ABSENT):
                place.turn(event.at, place.state, place.machine, event.reason)
        elif isinstance(event, Started):
            for place in self.all:  # the events of the same poll override this
                gone = place.state in (*EMPTY, State.STARTING)
                place.turn(event.at, State.ABSENT if gone else State.READY, place.machine)
        elif isinstance(event, Dropped) and event.of == MachineChanged.type:
            for place in self.all:
                place.lost_at = place.lost_at or event.at

    def _change(self, event: MachineChanged) -> None:
        place = self._by_machine.get(event.machine)
        if place is None:
            new = event.state is State.STARTING or event.created is not None
            place = self._by_machine[event.machine] = self._vacancy(event) if new else self._add(event)
            if event.created is not None:
                place.backdate(event.created)
                place.turn(event.created, State.STARTING, event.machine)
        elif place.machine != event.machine:
            return  # its replacement was created before it was gone
        elif event.ready is not None and place.state is State.READY:
            return  # a later attempt repeats the machines that are done
        elif event.ready is not None:
            place.backdate(event.ready)
        place.turn(min(event.at, event.ready or event.at), event.state, event.machine)

    def _vacancy(self, event: MachineChanged) -> _Place:
        empty = [place for place in self.all if place.takes(event)]
        if not empty:
            return self._add(event)
        return min(empty, key=lambda p: (p.lost_at is not None, p.state is not State.ABSENT, p.changes[-1][0]))

    def _add(self, event: MachineChanged) -> _Place:
        self.all.append(_Place(event.scope, event.pool))
        return self.all[-1]


def slots(events: Sequence[Event], ended_at: datetime, present: Iterable[Machine] = ()) -> tuple[Slot, ...]:
    """Return a timeline for each replica whose machine was replaced or unavailable during the run.

    A replica is one place in a pool, filled first by an old machine and then by its replacement. Control-plane replicas
    come before workers, each in the order of their first event. `present` holds the Machines that exist now. Their
    timestamps are used where events were lost.
    """
    places = _Places()
    for event in _with_lost_arrivals(events, ended_at, present):
        places.apply(event)
    for place in places.all:
        if place.lost_at is not None and place.state is not State.READY:
            place.turn(place.lost_at, State.UNSEEN, place.machine)
    in_order = sorted(places.all, key=lambda place: place.scope)
    found = (Slot(scope=place.scope, spans=_spans(place, ended_at)) for place in in_order)
    return tuple(slot for slot in found if slot.away)


def _with_lost_arrivals(events: Sequence[Event], ended_at: datetime, present: Iterable[Machine]) -> list[Event]:
    lost_at = min((e.at for e in events if isinstance(e, Dropped) and e.of == MachineChanged.type), default=ended_at)
    changes = [event for event in events if isinstance(event, MachineChanged)]
    done = {event.machine for event in changes if event.state is State.READY}
    starting = {event.machine for event in changes if event.state is State.STARTING}
    arrivals = [
        MachineChanged(m.ready_since, m.name, State.READY, str(m.scope), m.pool, m.created_at, m.ready_since)
        for m in present
        if m.ready is Ready.TRUE and m.ready_since and lost_at < m.ready_since <= ended_at
        if m.name not in done and (m.name in starting or m.created_at >= lost_at)
    ]
    merged = list(events)
    for arrival in sorted(arrivals, key=lambda event: event.at):
        merged.insert(next((i for i, event in enumerate(merged) if event.at > arrival.at), len(merged)), arrival)
    return merged


def _spans(place: _Place, ended_at: datetime) -> tuple[Span, ...]:
    end = max(ended_at, place.changes[-1][0])
    return tuple(
        Span(state=state, machine=machine, waits_for=why, since=at, until=until)
        for (at, state, machine, why), (until, *_) in pairwise([*place.changes, (end, State.READY, "", "")])
    )
