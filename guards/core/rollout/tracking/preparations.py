"""Follow each machine from its before hooks to its departure: how long it is held, and whether the hooks caused that.

The gate reads the result. A stale preparation needs `beforeMachine` again, and a blamed wait names the hooks.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from guards.core.gate.conditions.baselines import known_baseline
from guards.core.gate.conditions.checks import is_failing
from guards.core.gate.conditions.hooks import round_of, run_of, subject_of
from guards.core.gate.machines.accounting import expected_to_go, outstanding
from guards.core.gate.machines.tracking import tracked
from guards.core.gate.plan import plan
from guards.core.poll import Poll
from guards.core.rounds import SIDE_EFFECTS, Preparation
from guards.core.run_state import RunState
from guards.core.verdict import Wait
from guards.shared.hooks import names_in_call
from guards.shared.stages import Stage

EXCUSED = timedelta(minutes=2)
"""How long a poll vouches that a prepared machine is not held. Time that no poll vouches for counts as a hold."""
CHECK = "check "


def note_holds(poll: Poll) -> RunState:
    """Add the time since the last poll to each prepared machine's hold, and stop blaming hooks for a passing check."""
    now, readings = poll.snapshot.server_time, poll.snapshot.readings
    grants = [each.granted_at + EXCUSED for each in outstanding(poll.snapshot) if each.granted_at]

    def counted(one: Preparation) -> Preparation:
        start = max([one.counts_from, *grants])
        return replace(one, held=one.held + (now - start), counts_from=now) if now > start else one

    passing = {CHECK + check.name for check in readings}
    passing -= {CHECK + check.name for check, reading in readings.items() if reading.passing_since is None}
    return replace(
        poll.run_state,
        preparations={name: counted(one) for name, one in poll.run_state.preparations.items()},
        blamed={subject: hooks for subject, hooks in poll.run_state.blamed.items() if subject not in passing},
    )


def with_preparations(poll: Poll) -> Poll:
    """Return the poll with the preparations and the blame updated. Call this after the rounds have been updated."""
    known = {**poll.run_state.preparations, **dict(_begun(poll))}
    found = {name: _followed(poll, name, one) for name, one in known.items() if not _has_departed(poll, name, one)}
    blamed = {subject: hooks for subject, hooks in poll.run_state.blamed.items() if subject.startswith(CHECK)}
    for name, one in found.items():
        suspect = one.hooks if one.is_recent(poll.snapshot.server_time) else ""
        subjects = filter(None, map(subject_of, _obstacles(poll, name)))
        blamed |= {each: hooks for each in subjects if (hooks := poll.run_state.blamed.get(each, suspect))}
    return poll.remembering(preparations=found, blamed=blamed)


def may_leave(poll: Poll, machine: str) -> bool:
    """Return whether a controller can remove the machine now, with or without a permit."""
    return any(m.name == machine for pool in poll.snapshot.pools for m in expected_to_go(poll, pool))


def next_preparation_poll(poll: Poll) -> timedelta:
    """Return how soon to poll again, so that a hold is measured closely and a person is asked promptly."""
    watched = any(one.needs_a_person or not one.is_stale for one in poll.run_state.preparations.values())
    return EXCUSED / 2 if watched else timedelta.max


def _begun(poll: Poll) -> Iterator[tuple[str, Preparation]]:
    now = poll.snapshot.server_time
    for each in poll.run_state.rounds:
        last = poll.run_state.preparations.get(each.machine)
        if each.stage is Stage.PREPARE and not each.finished and (last is None or last.round != each.number):
            hooks = " and ".join(f"{phase} ({', '.join(names_in_call(call))})" for phase, call in each.calls.items())
            repeats = last.repeats + last.is_stale if last else 0
            preparation = Preparation(each.number, hooks, began_at=now, counts_from=now, repeats=repeats)
            yield each.machine, replace(preparation, baseline=known_baseline(poll, each.machine))


def _has_departed(poll: Poll, name: str, one: Preparation) -> bool:
    records = (each for each in tracked(poll).replacements if name in (each.departed, each.in_place and each.successor))
    left = any(each.departed_at and each.departed_at >= one.began_at.replace(microsecond=0) for each in records)
    return left or all(machine.name != name for machine in poll.snapshot.machines)


def _followed(poll: Poll, name: str, one: Preparation) -> Preparation:
    now, current, obstacles = poll.snapshot.server_time, round_of(poll, name), _obstacles(poll, name)
    calls = current.calls if current and current.stage is Stage.PREPARE else {}
    running = any(run_of(poll, name, phase) is None for phase in calls)
    one = _with_stable_for(poll, replace(one, ended_at=None if running else one.ended_at or now), obstacles)
    settling = one.stable_at is not None and now < one.stable_at and all(map(_is_stable_for, obstacles))
    # Argo reports the end of a hook only after Resume, so a suspension counts even if the hook seems to be running.
    excused = (running or settling or may_leave(poll, name)) and not poll.run_state.workflow.suspended
    only_hooks = {each.rule for each in obstacles} == {"hook"}
    return replace(one, counts_from=now + EXCUSED if excused else now, needs_a_person=one.is_exhausted and only_hooks)


def _with_stable_for(poll: Poll, one: Preparation, obstacles: list[Wait]) -> Preparation:
    """Record the end of the `stableFor` that follows a disturbance by the hooks. A later restart does not move it."""
    recent = one.ended_at is None or poll.snapshot.server_time <= one.ended_at + SIDE_EFFECTS
    if recent and any(subject_of(each) or _is_stable_for(each) for each in obstacles):
        one = replace(one, disturbed=True, stable_at=None)
    if one.disturbed and one.stable_at is None and not any(map(subject_of, obstacles)):
        ends = (each.until for each in obstacles if _is_stable_for(each) and each.until)
        return replace(one, stable_at=max(ends, default=None))
    return one


def _is_stable_for(wait: Wait) -> bool:
    return wait.rule == "check" and not is_failing(wait)


def _obstacles(poll: Poll, name: str) -> list[Wait]:
    """Return what keeps the machine from its permit. A hold is returned as a `Wait` too."""
    for turn in plan(poll):
        for removal in turn.removals:
            if removal not in turn.allowed and any(machine.name == name for machine in removal.machines):
                waits = [each for each in turn.waits if each.before == removal.key]
                return waits or ([Wait(turn.hold.rule, turn.hold.text)] if turn.hold and turn.hold.rule else [])
    return []
