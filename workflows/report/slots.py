"""Pair each removed machine with its replacement, and turn machine events into time spans.

Cluster API does not record which Machine replaces which. So a new Machine is paired with the earliest removed machine
of its pool that has no replacement yet.

A replica is one position in a pool, and a `Slot` is its finished timeline. A replacement takes it through these states:

    READY -> DELETING (old machine) -> ABSENT -> STARTING (new machine) -> READY

The replica is vacant while it is DELETING or ABSENT.

The input is the run's event log. It has a limited size, and *overflows* when it has to drop events. `build_slots` works
in four steps:

1. It restores the Ready events that an overflow has lost, from the timestamps of the Machines that exist now.
2. It applies the events in order. For example, "w-1 is DELETING" adds a replica, and "w-4 is STARTING" later fills it.
3. It marks a replica as UNSEEN if it was not Ready at an overflow, and no later event shows its state.
4. It turns each replica's changes into spans.

An event's `at` is when a poll noticed the change. Its `created` and `ready` are the Machine's own timestamps, which can
be earlier, and are used to correct the timeline.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import NamedTuple

from guards.core.history import (
    Event,
    EventsDropped,
    MachineChanged,
    MachineState,
    MachineWaiting,
    ReplacementChanged,
    StepStarted,
)
from guards.core.model import Machine
from guards.shared.values import Ready
from workflows.report.record import Slot, Span

_VACANT_STATES = (MachineState.DELETING, MachineState.ABSENT)
_SHARED_SCOPE = "cluster"  # in a stored run whose control plane and workers shared one budget


def build_slots(events: Sequence[Event], ended_at: datetime, present: Iterable[Machine] = ()) -> tuple[Slot, ...]:
    """Return a timeline for each replica whose machine was replaced or unavailable during the run.

    Control-plane replicas come before workers, each in the order of their first event. `present` holds the Machines
    that exist now.
    """
    replicas = _Replicas()
    for event in _defer_extra_machines(_restore_ready_events(events, ended_at, present)):
        replicas.apply(event)
    replicas.mark_unseen()

    slots = []
    for replica in sorted(replicas.histories, key=lambda replica: replica.scope):
        slot = Slot(scope=replica.scope, spans=_to_spans(replica, ended_at))
        if slot.unavailable_spans:
            slots.append(slot)
    return tuple(slots)


class _Change(NamedTuple):
    """The moment at which a replica entered a state."""

    at: datetime
    state: MachineState
    machine: str
    waits_for: str


@dataclass
class _Replica:
    """The history of one replica, while the events are being applied."""

    scope: str
    pool: str | None  # None if the event did not name it, so that a new machine of any pool can fill the replica
    changes: list[_Change] = field(default_factory=list)
    overflowed_at: datetime | None = None  # when the event log overflowed, unless a later event shows the state again

    @property
    def state(self) -> MachineState:
        return self.changes[-1].state

    @property
    def machine(self) -> str:
        return self.changes[-1].machine

    def enter_state(self, at: datetime, state: MachineState, machine: str, waits_for: str = "") -> None:
        """Append a change, unless it repeats the current state.

        The timeline never goes backwards. If w-1 is ABSENT from 10:05 and w-4 is STARTING from 10:05 or earlier, the
        new change is recorded at 10:05. The absence then has no duration, and is dropped unless nothing else names w-1.
        """
        self.overflowed_at = None
        if self.changes and self.changes[-1].at >= at:
            at = self.changes[-1].at
            self._drop_zero_length_state(machine)

        if not self._is_current(state, machine, waits_for):
            self.changes.append(_Change(at, state, machine, waits_for))

    def _drop_zero_length_state(self, next_machine: str) -> None:
        # The previous state took no time. It stays only if it is needed to name an earlier machine.
        is_absence_after_removal = self.state is MachineState.ABSENT and len(self.changes) > 1
        if self.machine == next_machine or is_absence_after_removal:
            self.changes.pop()

    def _is_current(self, state: MachineState, machine: str, waits_for: str) -> bool:
        if not self.changes:
            return False
        latest = self.changes[-1]
        return (latest.state, latest.machine, latest.waits_for) == (state, machine, waits_for)

    def is_vacant_for(self, event: MachineChanged) -> bool:
        """Return whether the new machine in `event` could be the replacement for this replica's removed machine."""
        if self.state not in _VACANT_STATES:
            return False
        if self.scope not in (event.scope, _SHARED_SCOPE):
            return False
        if self.pool is not None and self.pool != event.pool:
            return False
        if self.state is MachineState.ABSENT:
            return True
        # The old machine is still being deleted. Only a machine that was created after that began can replace it.
        deleting_since = next(change.at for change in self.changes if change.state is MachineState.DELETING)
        return deleting_since < (event.created or event.at)

    def backdate_absence(self, at: datetime) -> None:
        """Correct the time at which the removed machine disappeared to the earlier time `at`.

        A poll can notice the disappearance after the replacement was already created. Without this correction, the two
        machines would seem to overlap.
        """
        if self.changes and self.state is MachineState.ABSENT and self.changes[-1].at > at:
            absence = self.changes.pop()
            self.enter_state(at, MachineState.ABSENT, absence.machine)


class _Replicas:
    """The histories of all replicas, built by applying a run's events in order."""

    def __init__(self) -> None:
        self.histories: list[_Replica] = []
        self._by_machine: dict[str, _Replica] = {}

    def apply(self, event: Event) -> None:
        if isinstance(event, MachineChanged):
            self._apply_change(event)
        elif isinstance(event, MachineWaiting):
            self._apply_wait_reason(event)
        elif isinstance(event, StepStarted):
            self._reset_states(event.at)
        elif _is_overflow(event):
            for replica in self.histories:
                if replica.overflowed_at is None:
                    replica.overflowed_at = event.at

    def mark_unseen(self) -> None:
        """Mark the replicas that were not Ready at an overflow, and about which no later event tells anything."""
        for replica in self.histories:
            if replica.overflowed_at is not None and replica.state is not MachineState.READY:
                replica.enter_state(replica.overflowed_at, MachineState.UNSEEN, replica.machine)

    def _apply_wait_reason(self, event: MachineWaiting) -> None:
        """Note what a replica's current machine is waiting for. A Ready or absent machine waits for nothing."""
        replica = self._by_machine.get(event.machine)
        if replica is None or replica.machine != event.machine:
            return
        if replica.state not in (MachineState.READY, MachineState.ABSENT):
            replica.enter_state(event.at, replica.state, replica.machine, event.reason)

    def _reset_states(self, at: datetime) -> None:
        """Reset all replicas when a step starts. Its first poll then reports every machine that is not Ready."""
        for replica in self.histories:
            is_being_replaced = replica.state in _VACANT_STATES or replica.state is MachineState.STARTING
            state = MachineState.ABSENT if is_being_replaced else MachineState.READY
            replica.enter_state(at, state, replica.machine)

    def _apply_change(self, event: MachineChanged) -> None:
        ready_at = event.ready
        replica = self._by_machine.get(event.machine)
        if replica is None:
            replica = self._assign_replica(event)
        elif replica.machine != event.machine:
            return  # the machine's successor has already taken over the replica
        elif ready_at is not None:
            if replica.state is MachineState.READY:
                return  # a retried step reports the finished machines again
            replica.backdate_absence(ready_at)

        # A machine can become Ready some time before a poll notices it.
        changed_at = event.at if ready_at is None else min(event.at, ready_at)
        replica.enter_state(changed_at, event.state, event.machine)

    def _assign_replica(self, event: MachineChanged) -> _Replica:
        """Give a replica to a machine that is seen for the first time, and return that replica."""
        is_successor = event.state is MachineState.STARTING or event.created is not None
        replica = self._find_vacant_or_add(event) if is_successor else self._add(event)
        self._by_machine[event.machine] = replica
        if event.created is not None:
            replica.backdate_absence(event.created)
            replica.enter_state(event.created, MachineState.STARTING, event.machine)
        return replica

    def _find_vacant_or_add(self, event: MachineChanged) -> _Replica:
        """Return the vacant replica that a new machine fills, or a new replica if none is vacant."""
        vacant = [replica for replica in self.histories if replica.is_vacant_for(event)]
        if not vacant:
            return self._add(event)
        return min(vacant, key=_filling_order)

    def _add(self, event: MachineChanged) -> _Replica:
        self.histories.append(_Replica(event.scope, event.pool))
        return self.histories[-1]


def _is_overflow(event: Event) -> bool:
    """Return whether the event says that the run's event log has dropped changes of machines."""
    return isinstance(event, EventsDropped) and event.of == MachineChanged.type


def _filling_order(replica: _Replica) -> tuple[bool, bool, datetime]:
    """Prefer a replica whose state is known, then one whose machine is gone, then the one that has waited longest."""
    is_unknown = replica.overflowed_at is not None
    has_machine = replica.state is not MachineState.ABSENT
    return is_unknown, has_machine, replica.changes[-1].at


def _defer_extra_machines(events: list[Event]) -> list[Event]:
    """Let a successor that was waiting before its predecessor's removal start only once that machine is gone.

    Such an extra Machine is left by a rollout that began with a surge. It has no replica of its own.
    """
    pairs = [(event.name, event.successor) for event in events if isinstance(event, ReplacementChanged)]
    for predecessor, successor in dict.fromkeys(pairs):
        start = _index_of(events, successor, MachineState.STARTING)
        deletion = _index_of(events, predecessor, MachineState.DELETING)
        absence = _index_of(events, predecessor, MachineState.ABSENT)
        if not start < min(deletion, absence) <= absence < _index_of(events, successor, MachineState.READY):
            continue
        earlier = [event for event in events[: absence + 1] if not _is_change_of(event, successor)]
        deferred_start = replace(events[start], at=events[absence].at)
        events = [*earlier, deferred_start, *events[absence + 1 :]]
    return events


def _is_change_of(event: Event, machine: str) -> bool:
    return isinstance(event, MachineChanged) and event.machine == machine


def _index_of(events: list[Event], machine: str, state: MachineState) -> int:
    """Return the position of the machine's first change to this state, or the length of the list."""
    for index, event in enumerate(events):
        if isinstance(event, MachineChanged) and (event.machine, event.state) == (machine, state):
            return index
    return len(events)


def _restore_ready_events(
    events: Sequence[Event], ended_at: datetime, current_machines: Iterable[Machine]
) -> list[Event]:
    """Return the events, with the Ready events that the log has lost inserted at their times."""
    merged = list(events)
    lost_events = _lost_ready_events(events, ended_at, current_machines)
    for lost_event in sorted(lost_events, key=lambda event: event.at):
        later_indexes = (index for index, event in enumerate(merged) if event.at > lost_event.at)
        position = next(later_indexes, len(merged))
        merged.insert(position, lost_event)
    return merged


def _lost_ready_events(
    events: Sequence[Event], ended_at: datetime, current_machines: Iterable[Machine]
) -> Iterator[Event]:
    """Yield an event for each new Machine that became Ready after the run's event log had overflowed."""
    overflows = [event.at for event in events if _is_overflow(event)]
    overflowed_at = min(overflows, default=ended_at)
    logged = {(event.machine, event.state) for event in events if isinstance(event, MachineChanged)}

    for machine in current_machines:
        ready_at = machine.ready_since
        if machine.ready_status is not Ready.TRUE or ready_at is None or (machine.name, MachineState.READY) in logged:
            continue
        # The overflow may have dropped the machine's start too.
        is_new = (machine.name, MachineState.STARTING) in logged or machine.created_at >= overflowed_at
        if is_new and overflowed_at < ready_at <= ended_at:
            yield MachineChanged(
                at=ready_at,
                machine=machine.name,
                state=MachineState.READY,
                scope=str(machine.scope),
                pool=machine.pool,
                created=machine.created_at,
                ready=ready_at,
            )


def _to_spans(replica: _Replica, ended_at: datetime) -> tuple[Span, ...]:
    """Turn each change into a span that lasts until the next change, or until the end of the run."""
    ends = [change.at for change in replica.changes[1:]]
    ends.append(max(ended_at, replica.changes[-1].at))
    spans = []
    for change, end in zip(replica.changes, ends, strict=True):
        spans.append(
            Span(state=change.state, machine=change.machine, waits_for=change.waits_for, since=change.at, until=end)
        )
    return tuple(spans)
