"""Pause a step's timeouts during intentional delays.

For example, a soak time of two hours must not trigger a progress timeout of one hour. The step's loop calls
`with_waits` at each poll. `step` is the scope that it supervises: the control plane or the workers.
"""

from datetime import timedelta

from guards.core.gate.conditions.workloads import find_broken_workloads
from guards.core.gate.plan import permits_to_grant, plan
from guards.core.gate.replacements.records import open_replacements
from guards.core.hosts.advice import host_waits
from guards.core.observations import Progress
from guards.core.poll import Poll
from guards.core.rollout.rules.deadlock import deadlock_waits
from guards.core.rollout.rules.step_end import end_of_step_waits
from guards.core.rollout.rules.waiting import maintenance_waits, sole_pending_waits
from guards.core.rollout.tracking.alert_timer import compute_cause_since, compute_held_since, estimate_stable_at
from guards.core.verdict import Wait
from guards.parameters import SCOPES, Scope


def with_waits(poll: Poll, step: Scope) -> Poll:
    """Record in the run state what the run is deliberately waiting for, such as soak time or approval.

    The step's progress timeouts restart when the waiting ends.
    """
    if not poll.parameters.enforce:
        return poll

    poll = poll.with_run_state(broken_workloads=find_broken_workloads(poll))
    # A host may need a manual reboot, which can take all night. That stops the timeouts, but never suspends the run.
    waits_for_hosts = host_waits(poll)
    is_waiting = bool(waits_for_hosts or sole_pending_waits(poll, step))
    leading_waits = tuple(waits_for_hosts) if is_waiting else tuple(deadlock_waits(poll, step))
    waits = leading_waits + _all_pending_waits(poll, step)

    moving = _is_moving(poll, step)
    # The estimate is stored first, because `compute_held_since` compares the waits with it.
    poll = poll.with_run_state(checks_stable_at=estimate_stable_at(poll, waits, moving=moving))
    poll = poll.with_run_state(waits=waits, held_since=compute_held_since(poll, waits, moving=moving))
    poll = poll.with_run_state(cause_since=compute_cause_since(poll))
    return _pause_timeouts(poll) if is_waiting else _restart_paused_timeouts(poll)


def active_time(poll: Poll) -> timedelta:
    """Return how long the run has lasted, excluding intentional delays such as soak time or approval."""
    active_until = poll.run_state.waiting_since or poll.now
    return active_until - poll.run_state.started_at - poll.run_state.total_wait_duration


def _all_pending_waits(poll: Poll, step: Scope) -> tuple[Wait, ...]:
    """Return the waits of all pending removals, of the end of the step, and for machines in maintenance."""
    removal_waits: list[Wait] = []
    for pool_plan in plan(poll):
        removal_waits += pool_plan.waits
    return (*removal_waits, *end_of_step_waits(poll, step), *maintenance_waits(poll, step))


def _is_moving(poll: Poll, step: Scope) -> bool:
    """Return whether the gate holds nothing: a permit is due, or no removal or replacement is left."""
    if permits_to_grant(poll, step):
        return True
    return not plan(poll) and not open_replacements(poll)


def _pause_timeouts(poll: Poll) -> Poll:
    return poll.with_run_state(waiting_since=poll.run_state.waiting_since or poll.now)


def _restart_paused_timeouts(poll: Poll) -> Poll:
    waiting_since = poll.run_state.waiting_since
    if waiting_since is None:
        return poll

    wait_ended = Progress(poll.now, f"the wait since {waiting_since:%H:%M:%S} UTC ended")
    progress = dict.fromkeys(SCOPES, wait_ended)
    waited = poll.run_state.total_wait_duration + max(poll.now - waiting_since, timedelta(0))
    return poll.with_run_state(waiting_since=None, total_wait_duration=waited, last_progress_by_scope=progress)
