"""Keep a `Preparation` for each machine, from the call of its `beforeMachine` hooks until it leaves.

The hooks' effect can wear off, as an alert silence does. If the machine is held for too long after them, its
preparation becomes stale, and the gate requires the hooks again. Each call belongs to a numbered round.

Time is *excused*, and not counted, while the hooks run, while the machine is free to leave, and while a check that the
hooks have disturbed passes its `stableFor` period again. If that period counted, it could make the hooks run again, and
they would disturb the check again.

At each poll, `_update_hold` sets the moment from which time counts. At the next, `note_preparation_delays` adds the
time since then. A machine that is excused at 10:00 gains nothing at 10:01, but three minutes if the next poll is 10:05.

The run also remembers which hooks may have caused a wait, so that messages can name them. If a hook stops a storage
daemon, and the check `ceph` fails soon afterwards, it records `{"check ceph": "beforeMachine (stop-osd)"}` until that
check passes.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from guards.core.gate.machines.accounting import gate_of, machines_pending_removal, outstanding_permits
from guards.core.gate.machines.roster import may_be_withdrawn
from guards.core.gate.machines.tracking import tracked_records
from guards.core.gate.plan import plan, waits_of_removal
from guards.core.gate.replacements.baselines import find_baseline
from guards.core.gate.replacements.checks import is_failing_check
from guards.core.gate.replacements.hooks import blame_key, find_hook_run, find_open_round
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.rounds import SIDE_EFFECT_PERIOD, Preparation, Round
from guards.core.run_state import RunState
from guards.core.verdict import Wait
from guards.shared.argo.hooks import hook_names_in_call
from guards.shared.argo.stages import Stage

_EXCUSED_PERIOD = timedelta(minutes=2)
"""How much time is excused after a poll that finds a prepared machine not held.

If the next poll comes later, as after a pod restart, the rest of the gap counts as a hold.
"""

_CHECK_KEY_PREFIX = "check "  # of a health check's key in `HookState.suspected_hooks_by_wait`


def with_preparations(poll: Poll) -> Poll:
    """Return the poll with the preparations and the suspected hooks updated. Update the rounds first."""
    latest = dict(poll.run_state.hooks.preparations)
    latest.update(_new_preparations(poll))
    preparations = {}
    for machine_name, preparation in latest.items():
        if not has_departed(poll, machine_name, preparation):
            preparations[machine_name] = _update_hold(poll, machine_name, preparation)
        elif _has_unstored_record(poll, machine_name):
            preparations[machine_name] = preparation

    suspected_hooks = _find_suspected_hooks(poll, preparations)
    hooks = replace(poll.run_state.hooks, preparations=preparations, suspected_hooks_by_wait=suspected_hooks)
    return poll if hooks == poll.run_state.hooks else poll.with_run_state(hooks=hooks)


def _new_preparations(poll: Poll) -> Iterator[tuple[str, Preparation]]:
    """Yield the machine's name and a new preparation for each round that has just called its before hooks."""
    now = poll.snapshot.server_time
    for round_ in poll.run_state.hooks.rounds:
        if round_.stage is not Stage.PREPARE or round_.is_finished:
            continue
        previous = poll.run_state.hooks.preparations.get(round_.machine_name)
        if previous and previous.round_number == round_.number:
            continue

        # Count how often the hooks had to run again because their effect had worn off.
        repeat_count = previous.repeat_count if previous else 0
        if previous and previous.is_stale:
            repeat_count += 1

        yield (
            round_.machine_name,
            Preparation(
                round_number=round_.number,
                hooks_description=_describe_hooks(round_),
                started_at=now,
                hold_measured_since=now,
                repeat_count=repeat_count,
                workload_baseline=find_baseline(poll, round_.machine_name),
                drain=previous.drain if previous else None,
                was_drained=bool(previous and previous.drain),
            ),
        )


def _describe_hooks(round_: Round) -> str:
    """Return a text such as `beforeMachine (silence, backup)`."""
    descriptions = []
    for phase, call in round_.hook_calls.items():
        hook_names = ", ".join(hook_names_in_call(call))
        descriptions.append(f"{phase} ({hook_names})")
    return " and ".join(descriptions)


def has_departed(poll: Poll, machine_name: str, preparation: Preparation) -> bool:
    """Return whether the machine is gone, or its removal or update has begun since these hooks were called."""
    machine = poll.snapshot.find_machine(machine_name)
    if machine is None:
        return True
    if may_be_withdrawn(poll, machine):
        return False

    began_at = preparation.started_at.replace(microsecond=0)  # Kubernetes stores whole seconds
    records = (record for record in tracked_records(poll).replacements if _is_departure_of(record, machine_name))
    return any(record.removal_started_at and record.removal_started_at >= began_at for record in records)


def _is_departure_of(record: Replacement, machine_name: str) -> bool:
    return record.removed_machine_name == machine_name or (record.is_in_place and record.successor_name == machine_name)


def _has_unstored_record(poll: Poll, machine_name: str) -> bool:
    """Return whether the machine has left without a permit, and the RolloutPermit has no record of that yet.

    That record takes the hooks' results from the preparation, and the baseline from before they drained the Node.
    """
    for stored in gate_of(poll.snapshot).records.replacements:
        permitted_name = stored.permitted_departure.machine_name if stored.permitted_departure else ""
        if machine_name in (stored.name, permitted_name) or _is_departure_of(stored, machine_name):
            return False
    return any(_is_departure_of(record, machine_name) for record in tracked_records(poll).replacements)


def _update_hold(poll: Poll, machine_name: str, previous: Preparation) -> Preparation:
    """Record whether the hooks have ended, whether the coming time is excused, and whether a person must decide."""
    now = poll.snapshot.server_time
    obstacles = _find_obstacles(poll, machine_name)
    is_running = _are_before_hooks_running(poll, machine_name)
    ended_at = None if is_running else (previous.ended_at or now)
    preparation = _with_checks_stable_at(poll, replace(previous, ended_at=ended_at), obstacles)

    # Argo reports the end of a hook only after Resume, so a suspension counts even if the hook seems to be running.
    is_unhindered = (
        is_running or _awaits_only_stable_checks(poll, preparation, obstacles) or is_removable_now(poll, machine_name)
    )
    is_excused = is_unhindered and not poll.run_state.workflow.is_suspended
    awaits_only_hooks = {wait.rule for wait in obstacles} == {"hook"}
    return replace(
        preparation,
        hold_measured_since=now + _EXCUSED_PERIOD if is_excused else now,
        needs_operator=preparation.is_exhausted and awaits_only_hooks,
    )


def note_preparation_delays(poll: Poll) -> RunState:
    """Add the time since the last poll to each prepared machine's hold, and stop blaming hooks for a passing check."""
    now = poll.snapshot.server_time
    permits = outstanding_permits(poll.snapshot)
    excused_until = [permit.granted_at + _EXCUSED_PERIOD for permit in permits if permit.granted_at]
    preparations = dict(poll.run_state.hooks.preparations)
    for machine_name, preparation in poll.run_state.hooks.preparations.items():
        start = max([preparation.hold_measured_since, *excused_until])
        if now > start:
            held_duration = preparation.held_duration + (now - start)
            preparations[machine_name] = replace(preparation, held_duration=held_duration, hold_measured_since=now)

    hooks = replace(poll.run_state.hooks, preparations=preparations, suspected_hooks_by_wait=_remaining_suspects(poll))
    return replace(poll.run_state, hooks=hooks)


def preparation_poll_interval(poll: Poll) -> timedelta:
    """Return how soon to poll again, so that a hold is measured closely and a person is asked promptly."""
    for preparation in poll.run_state.hooks.preparations.values():
        if preparation.needs_operator or not preparation.is_stale:
            return _EXCUSED_PERIOD / 2
    return timedelta.max


def _are_before_hooks_running(poll: Poll, machine_name: str) -> bool:
    """Return whether the machine's round has called before hooks whose end has not been reported yet."""
    round_ = find_open_round(poll, machine_name)
    if round_ is None or round_.stage is not Stage.PREPARE:
        return False
    return any(find_hook_run(poll, machine_name, phase) is None for phase in round_.hook_calls)


def _with_checks_stable_at(poll: Poll, preparation: Preparation, obstacles: list[Wait]) -> Preparation:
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


def _awaits_only_stable_checks(poll: Poll, preparation: Preparation, obstacles: list[Wait]) -> bool:
    """Return whether the machine waits only for the `stableFor` period that its hooks have restarted."""
    stable_at = preparation.checks_stable_at
    is_within_stable_for = stable_at is not None and poll.snapshot.server_time < stable_at
    return is_within_stable_for and all(_is_stable_for_wait(wait) for wait in obstacles)


def _may_be_caused_by_hooks(obstacle: Wait) -> bool:
    return bool(blame_key(obstacle))


def _is_stable_for_wait(wait: Wait) -> bool:
    """Return whether the wait is for a passing check to complete its `stableFor` period."""
    return wait.rule == "check" and not is_failing_check(wait)


def _find_suspected_hooks(poll: Poll, preparations: dict[str, Preparation]) -> dict[str, str]:
    """Return the hooks that are suspected of causing each obstacle, such as a failing check, by its `blame_key`.

    The blame for a check lasts until the check passes. Any other lasts only while it holds a prepared machine.
    """
    previous_suspects = poll.run_state.hooks.suspected_hooks_by_wait
    suspects = {key: hooks for key, hooks in previous_suspects.items() if key.startswith(_CHECK_KEY_PREFIX)}

    for machine_name, preparation in preparations.items():
        recent_hooks = preparation.hooks_description if preparation.is_recent(poll.snapshot.server_time) else ""
        for obstacle in _find_obstacles(poll, machine_name):
            key = blame_key(obstacle)
            hooks = previous_suspects.get(key, recent_hooks)
            if key and hooks:
                suspects[key] = hooks
    return suspects


def _remaining_suspects(poll: Poll) -> dict[str, str]:
    """Return the suspected hooks, except those whose check passes again. Checks that share a name must all pass."""
    readings = poll.snapshot.check_readings
    failing_names = {check.name for check, reading in readings.items() if reading.passing_since is None}
    passing_keys = {_CHECK_KEY_PREFIX + check.name for check in readings if check.name not in failing_names}
    return {
        key: hooks for key, hooks in poll.run_state.hooks.suspected_hooks_by_wait.items() if key not in passing_keys
    }


def _find_obstacles(poll: Poll, machine_name: str) -> list[Wait]:
    """Return what keeps the machine from its permit. A hold is returned as a `Wait` too."""
    for pool_plan in plan(poll):
        for removal in pool_plan.removals:
            if removal in pool_plan.allowed_removals:
                continue
            if not any(machine.name == machine_name for machine in removal.machines):
                continue

            if waits := waits_of_removal(pool_plan, removal):
                return waits
            if pool_plan.blocking_finding and pool_plan.blocking_finding.rule:
                return [Wait(pool_plan.blocking_finding.rule, pool_plan.blocking_finding.text)]
            return []
    return []


def is_removable_now(poll: Poll, machine: str) -> bool:
    """Return whether a controller can remove the machine now, with or without a permit."""
    for pool in poll.snapshot.pools:
        if any(removable.name == machine for removable in machines_pending_removal(poll, pool)):
            return True
    return False
