"""Turn the difference between two polls into machine events."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime

from guards.core.gate.machines.tracking import tracked
from guards.core.history import Event, MachineChanged, ReplacementChanged, Started, State, Waiting
from guards.core.model import Machine
from guards.core.poll import Poll, seen_available
from guards.core.replacements import Records
from guards.core.rollout.tracking.completion import waits_for
from guards.core.rollout.tracking.connectivity import counts_as_ready, explained_by_outage
from guards.core.rollout.tracking.replacements import is_new


@dataclass(frozen=True, slots=True)
class Observed:
    """The state of one Machine at one poll, as recorded in the run's events."""

    state: State
    scope: str
    pool: str | None
    reason: str = ""
    created: datetime | None = None
    """The Machine's creation time.

    This field and `ready` are set only for a new Machine that is Ready. Otherwise both are None.
    """
    ready: datetime | None = None


def observe(poll: Poll) -> dict[str, Observed]:
    """Return the supervised machines by name, oldest first."""
    available = seen_available(poll.snapshot)
    return {
        machine.name: _observed(machine, State.READY if machine.uid in available else _state(machine, poll), poll)
        for machine in sorted(poll.machines, key=lambda machine: machine.created_at)
    }


def _state(machine: Machine, poll: Poll) -> State:
    if machine.deleting_since is not None:
        return State.DELETING
    if counts_as_ready(machine, poll):
        return State.READY
    if is_new(machine, poll) and not poll.run_state.milestones[machine.uid].was_ready:
        return State.STARTING
    return State.UNSEEN if explained_by_outage(machine, poll.run_state) else State.DOWN


def _observed(machine: Machine, state: State, poll: Poll) -> Observed:
    where = state, str(machine.scope), machine.pool
    if state is not State.READY:
        return Observed(*where, "" if state is State.UNSEEN else waits_for(machine))
    if not is_new(machine, poll) or machine.ready_since is None:
        return Observed(*where)
    ahead = poll.snapshot.server_ahead
    return Observed(*where, created=machine.created_at - ahead, ready=machine.ready_since - ahead)


def changes(at: datetime, before: Mapping[str, Observed] | None, after: Mapping[str, Observed]) -> Iterator[Event]:
    """Yield an event for each change to a machine between two polls. `before` is None at the first poll.

    Removed machines come before new ones, so that each new machine can be matched with the one that it replaces.
    """
    if before is None:
        yield Started(at)
        before = {}
    for name, gone in before.items():
        if name not in after:
            yield MachineChanged(at, name, State.ABSENT, gone.scope, gone.pool)
    for name, now in after.items():
        was = before.get(name)
        moved = now.state is not was.state if was else now.state is not State.READY or now.created is not None
        if moved:
            times = (now.created, now.ready) if was is None or was.state is State.STARTING else (None, None)
            yield MachineChanged(at, name, now.state, now.scope, now.pool, *times)
        if now.reason != ("" if moved or was is None else was.reason):
            yield Waiting(at, name, now.reason)


def replacement_events(poll: Poll, before: Records, after: Records) -> Iterator[ReplacementChanged]:
    """Yield an event for each machine replacement that started or finished between `before` and `after`.

    Unused permits are reported by separate events.
    """
    old, new = ({r.name: r for r in each.replacements if r.departed_at} for each in (before, after))
    latest = {record.name: record for record in tracked(poll).replacements}
    for name in sorted(old.keys() ^ new.keys()):
        record = new.get(name) or latest.get(name) or old[name]
        yield ReplacementChanged(poll.now, name in new, name, record.pool, str(record.cause), record.successor)
