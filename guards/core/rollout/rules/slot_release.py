"""Suspend a run that has been blocked for long, so that another cluster can use its `maxConcurrentClusters` slot.

For example, after a health check has failed for eight hours, the run is suspended for two more, and then checks again.
"""

from dataclasses import replace
from datetime import timedelta

from guards.core.gate.conditions.heartbeats import is_heartbeat_failure
from guards.core.gate.conditions.preconditions import is_precondition_wait
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.conditions.workloads import is_baseline_unreadable
from guards.core.gate.replacements.checks import is_failing_check
from guards.core.poll import Poll, is_available
from guards.core.rollout.rules.spare_workers import spare_worker_uids
from guards.core.rollout.rules.waiting import sole_pending_waits
from guards.core.rollout.tracking.attention import held_duration
from guards.core.rollout.tracking.restarted_timers import restarted_waits
from guards.core.verdict import Wait
from guards.parameters import Scope
from guards.shared.naming import WAIT_OVERDUE_AFTER

RECHECK_FRACTION = 0.25
"""A blocked run is suspended for this fraction of the time that it has already waited."""
MAX_RECHECK_INTERVAL = timedelta(hours=12)
"""The longest time that a run stays suspended before it evaluates a failing health check again."""


def slot_releasing_wait(poll: Poll, step: Scope) -> Wait | None:
    """Return a reason to suspend the run if it has been blocked for a long time, or None otherwise.

    A run is blocked by a failing health check or precondition, a missing heartbeat, a machine in maintenance, or a
    timer that keeps restarting, such as a soak time or a check's `stableFor`.
    """
    waits = sole_pending_waits(poll, step)
    causes = _blocking_waits(poll, waits)
    if not causes or not poll.run_state.workflow.holds_semaphore:
        return None
    if held_duration(poll) < WAIT_OVERDUE_AFTER:
        return None
    if _is_any_machine_down_or_missing(poll):
        return None

    cause = causes[0]
    recheck_interval = min(held_duration(poll) * RECHECK_FRACTION, MAX_RECHECK_INTERVAL)
    until = poll.snapshot.server_time + recheck_interval
    return replace(cause, reason=f"{cause.reason}; the run gives up its slot", until=until, suspends=True)


def _blocking_waits(poll: Poll, waits: tuple[Wait, ...]) -> list[Wait]:
    """Return the waits that may last indefinitely, in the order in which they are preferred as the reported cause."""
    causes = [wait for wait in waits if is_precondition_wait(wait) or _is_urgent_hook_wait(wait)]
    causes += [wait for wait in waits if is_failing_check(wait)]
    causes += restarted_waits(poll, waits)
    causes += [wait for wait in waits if is_heartbeat_failure(wait)]
    causes += [wait for wait in waits if wait.rule == "maintenance" or is_baseline_unreadable(wait)]
    return causes


def _is_urgent_hook_wait(wait: Wait) -> bool:
    return wait.rule == "hook" and wait.urgent


def _is_any_machine_down_or_missing(poll: Poll) -> bool:
    unavailable = [machine for machine in poll.snapshot.machines if not is_available(machine)]
    is_any_down = any(machine.uid not in spare_worker_uids(poll) for machine in unavailable)
    return is_any_down or any(count_blocked_replicas(poll, pool) for pool in poll.snapshot.pools)
