"""Follow each machine from its before hooks to its departure: how long it is held, and whether the hooks caused that.

A machine normally gets its permit right after its `beforeMachine` hooks. If something holds it then, two things matter:

- The hooks' effect can wear off, as an alert silence does. `Preparation.held` adds up the delay. Once that exceeds a
  limit, the preparation is stale, and the gate requires the hooks again.
- The hooks may be the cause, for example by making a health check fail. A hold that begins during or soon after the
  hooks is "blamed" on them in `RunState.blamed`, so that messages can name them.

Time is "excused", and not added to `held`, while the hooks run, while the machine is free to leave, and during the
`stableFor` period that the hooks have restarted.

Two functions share the timekeeping. `with_preparations` looks ahead: it sets `hold_measured_since` to now if the machine is
held, and to `EXCUSED_PERIOD` from now if it is excused. At the next poll, `note_preparation_delays` adds whatever time
has passed beyond `hold_measured_since`. So a machine that is excused at 10:00 gains nothing at a poll at 10:01, but gains three
minutes if the next poll comes only at 10:05.

An *obstacle* is a hold or a wait that keeps the machine from its permit. Its `blame_key` is empty if no hook could have
caused it. A preparation is *exhausted* if it is stale again after the last allowed repeat of the hooks. Once nothing
else holds the machine, a person must then decide how to go on.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from guards.core.gate.conditions.baselines import find_baseline
from guards.core.gate.conditions.blame import blame_key
from guards.core.gate.conditions.checks import is_failing_check
from guards.core.gate.conditions.hooks import find_hook_run, find_open_round
from guards.core.gate.machines.accounting import machines_pending_removal, outstanding_permits
from guards.core.gate.machines.tracking import tracked_records
from guards.core.gate.plan import plan
from guards.core.poll import Poll
from guards.core.rounds import SIDE_EFFECT_PERIOD, Preparation
from guards.core.run_state import RunState
from guards.core.verdict import Wait
from guards.shared.hooks import hook_names_in_call
from guards.shared.stages import Stage

EXCUSED_PERIOD = timedelta(minutes=2)
"""How much time is excused after a poll that finds a prepared machine not held.

If the next poll comes later, as after a pod restart, the rest of the gap counts as a hold.
"""
CHECK_KEY_PREFIX = "check "
"""The prefix of a health check's key in `RunState.blamed`."""


def note_preparation_delays(poll: Poll) -> RunState:
    """Add the time since the last poll to each prepared machine's hold, and stop blaming hooks for a passing check."""
    now = poll.snapshot.server_time
    permits = outstanding_permits(poll.snapshot)
    excused_until = [permit.granted_at + EXCUSED_PERIOD for permit in permits if permit.granted_at]
    preparations = dict(poll.run_state.preparations)
    for machine_name, preparation in poll.run_state.preparations.items():
        start = max([preparation.hold_measured_since, *excused_until])
        if now > start:
            preparations[machine_name] = replace(
                preparation, held_duration=preparation.held_duration + (now - start), hold_measured_since=now
            )

    passing_keys = _passing_check_keys(poll)
    blamed = {key: hooks for key, hooks in poll.run_state.suspected_hooks_by_wait.items() if key not in passing_keys}
    return replace(poll.run_state, preparations=preparations, suspected_hooks_by_wait=blamed)


def _passing_check_keys(poll: Poll) -> set[str]:
    """Return the blame keys of the passing checks. If several checks share a name, all of them must pass."""
    readings = poll.snapshot.check_readings
    failing_names = {check.name for check, reading in readings.items() if reading.passing_since is None}
    return {CHECK_KEY_PREFIX + check.name for check in readings if check.name not in failing_names}


def with_preparations(poll: Poll) -> Poll:
    """Return the poll with the preparations and the blame updated. Call this after the rounds have been updated."""
    latest = dict(poll.run_state.preparations)
    latest.update(_new_preparations(poll))
    preparations = {}
    for machine_name, preparation in latest.items():
        if not _has_departed(poll, machine_name, preparation):
            preparations[machine_name] = _update_preparation(poll, machine_name, preparation)

    return poll.with_run_state(
        preparations=preparations, suspected_hooks_by_wait=_find_blamed_hooks(poll, preparations)
    )


def _find_blamed_hooks(poll: Poll, preparations: dict[str, Preparation]) -> dict[str, str]:
    """Return the hooks that are suspected of causing each obstacle, such as a failing check, by its `blame_key`.

    The blame for a check lasts until the check passes. Any other lasts only while it holds a prepared machine.
    """
    previous_blame = poll.run_state.suspected_hooks_by_wait
    blamed = {key: hooks for key, hooks in previous_blame.items() if key.startswith(CHECK_KEY_PREFIX)}

    for machine_name, preparation in preparations.items():
        recent_hooks = preparation.hooks_description if preparation.is_recent(poll.snapshot.server_time) else ""
        for obstacle in _find_obstacles(poll, machine_name):
            key = blame_key(obstacle)
            hooks = previous_blame.get(key, recent_hooks)
            if key and hooks:
                blamed[key] = hooks
    return blamed


def is_removable_now(poll: Poll, machine: str) -> bool:
    """Return whether a controller can remove the machine now, with or without a permit."""
    for pool in poll.snapshot.pools:
        if any(removable.name == machine for removable in machines_pending_removal(poll, pool)):
            return True
    return False


def preparation_poll_interval(poll: Poll) -> timedelta:
    """Return how soon to poll again, so that a hold is measured closely and a person is asked promptly."""
    for preparation in poll.run_state.preparations.values():
        if preparation.needs_operator or not preparation.is_stale:
            return EXCUSED_PERIOD / 2
    return timedelta.max


def _new_preparations(poll: Poll) -> Iterator[tuple[str, Preparation]]:
    """Yield the machine's name and a new preparation for each round that has just called its before hooks."""
    now = poll.snapshot.server_time
    for round_ in poll.run_state.rounds:
        if round_.stage is not Stage.PREPARE or round_.is_finished:
            continue
        previous = poll.run_state.preparations.get(round_.machine_name)
        if previous and previous.round_number == round_.number:
            continue

        call_descriptions = []
        for phase, call in round_.hook_calls.items():
            hook_names = ", ".join(hook_names_in_call(call))
            call_descriptions.append(f"{phase} ({hook_names})")
        hooks = " and ".join(call_descriptions)

        # Count how often the hooks had to run again because their effect had worn off.
        repeats = previous.repeat_count if previous else 0
        if previous and previous.is_stale:
            repeats += 1

        preparation = Preparation(round_.number, hooks, started_at=now, hold_measured_since=now, repeat_count=repeats)
        yield round_.machine_name, replace(preparation, workload_baseline=find_baseline(poll, round_.machine_name))


def _has_departed(poll: Poll, machine_name: str, preparation: Preparation) -> bool:
    """Return whether the machine is gone, or its removal or update has begun since these hooks were called."""
    began_at = preparation.started_at.replace(microsecond=0)  # Kubernetes stores whole seconds
    for record in tracked_records(poll).replacements:
        is_its_update = record.is_in_place and record.successor_name == machine_name
        if record.removed_machine_name != machine_name and not is_its_update:
            continue
        if record.removal_started_at and record.removal_started_at >= began_at:
            return True
    return all(machine.name != machine_name for machine in poll.snapshot.machines)


def _update_preparation(poll: Poll, machine_name: str, preparation: Preparation) -> Preparation:
    """Record whether the hooks have ended, whether the coming time is excused, and whether a person must decide."""
    now = poll.snapshot.server_time
    obstacles = _find_obstacles(poll, machine_name)
    is_running = _are_before_hooks_running(poll, machine_name)
    preparation = _with_end_of_hooks(poll, preparation, is_running=is_running)
    preparation = _with_stable_for(poll, preparation, obstacles)

    # Argo reports the end of a hook only after Resume, so a suspension counts even if the hook seems to be running.
    is_unhindered = is_running or _is_settling(poll, preparation, obstacles) or is_removable_now(poll, machine_name)
    is_excused = is_unhindered and not poll.run_state.workflow.is_suspended
    awaits_only_hooks = {wait.rule for wait in obstacles} == {"hook"}
    return replace(
        preparation,
        hold_measured_since=now + EXCUSED_PERIOD if is_excused else now,
        needs_operator=preparation.is_exhausted and awaits_only_hooks,
    )


def _with_end_of_hooks(poll: Poll, preparation: Preparation, *, is_running: bool) -> Preparation:
    if is_running:
        return replace(preparation, ended_at=None)
    if preparation.ended_at is None:
        return replace(preparation, ended_at=poll.snapshot.server_time)
    return preparation


def _is_settling(poll: Poll, preparation: Preparation, obstacles: list[Wait]) -> bool:
    """Return whether the machine waits only for the `stableFor` period that its hooks have restarted."""
    stable_at = preparation.checks_stable_at
    is_within_stable_for = stable_at is not None and poll.snapshot.server_time < stable_at
    return is_within_stable_for and all(_is_stable_for_wait(wait) for wait in obstacles)


def _are_before_hooks_running(poll: Poll, machine_name: str) -> bool:
    """Return whether the machine's round has called before hooks whose end has not been reported yet."""
    round_ = find_open_round(poll, machine_name)
    if round_ is None or round_.stage is not Stage.PREPARE:
        return False
    return any(find_hook_run(poll, machine_name, phase) is None for phase in round_.hook_calls)


def _with_stable_for(poll: Poll, preparation: Preparation, obstacles: list[Wait]) -> Preparation:
    """Record when the checks should be stable again, if the hooks have disturbed them.

    For example, a hook makes a check fail briefly, which restarts its `stableFor` period. That one period is excused.
    If the check fails again long after the hooks, the recorded end does not move.
    """
    now = poll.snapshot.server_time
    hooks_are_recent = preparation.ended_at is None or now <= preparation.ended_at + SIDE_EFFECT_PERIOD
    if hooks_are_recent and any(_may_be_caused_by_hooks(wait) or _is_stable_for_wait(wait) for wait in obstacles):
        preparation = replace(preparation, may_have_caused_hold=True, checks_stable_at=None)

    # While the check still fails, nobody knows when its period will end. So the end is recorded only once no obstacle
    # is left that a hook could have caused.
    needs_estimate = preparation.may_have_caused_hold and preparation.checks_stable_at is None
    if needs_estimate and not any(map(_may_be_caused_by_hooks, obstacles)):
        ends = (wait.until for wait in obstacles if _is_stable_for_wait(wait) and wait.until)
        return replace(preparation, checks_stable_at=max(ends, default=None))
    return preparation


def _may_be_caused_by_hooks(obstacle: Wait) -> bool:
    return bool(blame_key(obstacle))


def _is_stable_for_wait(wait: Wait) -> bool:
    """Return whether the wait is for a passing check to complete its `stableFor` period."""
    return wait.rule == "check" and not is_failing_check(wait)


def _find_obstacles(poll: Poll, machine_name: str) -> list[Wait]:
    """Return what keeps the machine from its permit. A hold is returned as a `Wait` too."""
    for turn in plan(poll):
        for removal in turn.removals:
            if removal in turn.allowed_removals:
                continue
            if not any(machine.name == machine_name for machine in removal.machines):
                continue

            if waits := [wait for wait in turn.waits if wait.delayed_machines_text == removal.key]:
                return waits
            if turn.blocking_finding and turn.blocking_finding.rule:
                return [Wait(turn.blocking_finding.rule, turn.blocking_finding.text)]
            return []
    return []
