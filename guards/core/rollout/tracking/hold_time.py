"""Measure how long a machine is held after its `beforeMachine` hooks, whose effect can wear off as a silence does.

Time is excused, and not counted, while the hooks run, while the machine is free to leave, and while a check that the
hooks have disturbed becomes stable again.

At each poll, `update_hold` sets the moment from which time counts. At the next, `note_preparation_delays` adds the time
since then. A machine that is excused at 10:00 gains nothing at 10:01, but three minutes if the next poll is at 10:05.
"""

from dataclasses import replace
from datetime import timedelta

from guards.core.gate.machines.accounting import outstanding_permits
from guards.core.gate.replacements.hooks import find_hook_run, find_open_round
from guards.core.poll import Poll
from guards.core.rollout.tracking.disturbed_checks import awaits_only_stable_checks, with_checks_stable_at
from guards.core.rollout.tracking.obstacles import find_obstacles, is_removable_now
from guards.core.rollout.tracking.suspected_hooks import remaining_suspects
from guards.core.rounds import Preparation
from guards.core.run_state import RunState
from guards.shared.stages import Stage

EXCUSED_PERIOD = timedelta(minutes=2)
"""How much time is excused after a poll that finds a prepared machine not held.

If the next poll comes later, as after a pod restart, the rest of the gap counts as a hold.
"""


def update_hold(poll: Poll, machine_name: str, previous: Preparation) -> Preparation:
    """Record whether the hooks have ended, whether the coming time is excused, and whether a person must decide."""
    now = poll.snapshot.server_time
    obstacles = find_obstacles(poll, machine_name)
    is_running = _are_before_hooks_running(poll, machine_name)
    ended_at = None if is_running else (previous.ended_at or now)
    preparation = with_checks_stable_at(poll, replace(previous, ended_at=ended_at), obstacles)

    # Argo reports the end of a hook only after Resume, so a suspension counts even if the hook seems to be running.
    is_unhindered = (
        is_running or awaits_only_stable_checks(poll, preparation, obstacles) or is_removable_now(poll, machine_name)
    )
    is_excused = is_unhindered and not poll.run_state.workflow.is_suspended
    awaits_only_hooks = {wait.rule for wait in obstacles} == {"hook"}
    return replace(
        preparation,
        hold_measured_since=now + EXCUSED_PERIOD if is_excused else now,
        needs_operator=preparation.is_exhausted and awaits_only_hooks,
    )


def note_preparation_delays(poll: Poll) -> RunState:
    """Add the time since the last poll to each prepared machine's hold, and stop blaming hooks for a passing check."""
    now = poll.snapshot.server_time
    permits = outstanding_permits(poll.snapshot)
    excused_until = [permit.granted_at + EXCUSED_PERIOD for permit in permits if permit.granted_at]
    preparations = dict(poll.run_state.preparations)
    for machine_name, preparation in poll.run_state.preparations.items():
        start = max([preparation.hold_measured_since, *excused_until])
        if now > start:
            held_duration = preparation.held_duration + (now - start)
            preparations[machine_name] = replace(preparation, held_duration=held_duration, hold_measured_since=now)

    return replace(poll.run_state, preparations=preparations, suspected_hooks_by_wait=remaining_suspects(poll))


def preparation_poll_interval(poll: Poll) -> timedelta:
    """Return how soon to poll again, so that a hold is measured closely and a person is asked promptly."""
    for preparation in poll.run_state.preparations.values():
        if preparation.needs_operator or not preparation.is_stale:
            return EXCUSED_PERIOD / 2
    return timedelta.max


def _are_before_hooks_running(poll: Poll, machine_name: str) -> bool:
    """Return whether the machine's round has called before hooks whose end has not been reported yet."""
    round_ = find_open_round(poll, machine_name)
    if round_ is None or round_.stage is not Stage.PREPARE:
        return False
    return any(find_hook_run(poll, machine_name, phase) is None for phase in round_.hook_calls)
