"""Decide whether a step suspends the run's Workflow, instead of keeping a pod polling through a long wait.

A run is suspended for an approval, for a wait with a known end such as a soak time, or if it has been blocked for long.
In the last case, it frees its `maxConcurrentClusters` slot for another cluster. For example, after a health check has
failed for eight hours, the run is suspended for two more, and then checks again.

While the run is suspended, a separate `wait` step watches the cluster, and hands back when there is something to do.
`step_scope` is the scope that the current step supervises: the control plane or the workers.
"""

from dataclasses import replace
from datetime import timedelta

from guards.core.gate.conditions.heartbeats import is_blocked_by_heartbeats, is_heartbeat_failure
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.conditions.workloads import is_baseline_unreadable
from guards.core.gate.machines.accounting import usable_permits
from guards.core.gate.machines.named import machine_to_delete
from guards.core.gate.plan import is_in_step, plan
from guards.core.gate.preconditions.blocking import is_precondition_wait
from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY, is_check_wait, is_failing_check
from guards.core.gate.replacements.running_hooks import has_running_hooks
from guards.core.poll import Poll, is_available
from guards.core.rollout.rules.counts import spare_worker_uids
from guards.core.rollout.rules.hooks import machines_with_due_hooks
from guards.core.rollout.rules.waiting import has_work_or_open_replacements, sole_pending_waits
from guards.core.rollout.tracking.attention import held_duration, restarted_waits
from guards.core.verdict import Wait
from guards.parameters import Scope
from guards.shared.naming import WAIT_OVERDUE_AFTER

MIN_SUSPENSION = timedelta(minutes=1)  # a shorter one is not worth starting new pods
MAX_SUSPENSIONS = 50
"""The maximum number of times that one run is suspended.

After that, the run waits out delays such as a soak time in a running pod. The limit exists because each suspension
nests the Workflow's templates deeper, and Argo fails a Workflow at a depth of 100.
"""

_RECHECK_FRACTION = 0.25  # a blocked run is suspended for this fraction of the time that it has already waited
_MAX_RECHECK_INTERVAL = timedelta(hours=12)  # then it evaluates a failing health check again


def find_suspending_wait(poll: Poll, step_scope: Scope) -> Wait | None:
    """Return the reason to suspend the run's Workflow now, such as a pending approval. None if it keeps running."""
    waits = sole_pending_waits(poll, step_scope)
    if not waits or not _may_suspend(poll, step_scope):
        return None

    if _lasts_until_resumed(waits[0]):
        return waits[0]  # only a suspended run can be resumed, so `MAX_SUSPENSIONS` does not apply
    if poll.run_state.suspension.suspension_count >= MAX_SUSPENSIONS:
        return None
    if any(_lasts_until_resumed(wait) for wait in waits):
        # An approval is queued behind other waits. Keep polling to request it promptly, unless the slot must be freed.
        return slot_releasing_wait(poll, step_scope)

    is_recently_blocked = poll.run_state.waiting.held_since is not None and held_duration(poll) < WAIT_OVERDUE_AFTER
    if is_recently_blocked and any(is_check_wait(wait) for wait in waits):
        return None  # only a running pod can see whether the check recovers or needs an operator
    return _find_long_timed_wait(poll, waits) or slot_releasing_wait(poll, step_scope)


def _lasts_until_resumed(wait: Wait) -> bool:
    """Return whether the wait lasts until an operator resumes the Workflow, as an approval does."""
    return wait.suspends and wait.until is None


def _may_suspend(poll: Poll, step_scope: Scope) -> bool:
    """Return whether the Workflow can be suspended, and nothing needs a running pod."""
    if usable_permits(poll):
        return False  # a controller could use the permit while no pod is watching
    if machine_to_delete(poll):
        return False  # only a pod would notice that the command has gone
    if not (poll.parameters.workflow_uid and poll.run_state.workflow.can_suspend):
        return False

    if not (has_work_or_open_replacements(poll, step_scope) or is_blocked_by_heartbeats(poll)):
        return False  # this step is about to end, so it leaves the suspension to the next step
    if any(machines_with_due_hooks(poll, step_scope)) or has_running_hooks(poll):
        return False
    if _is_about_to_repair(poll, step_scope):
        return False

    # While an operator has suspended the whole Workflow, Argo would not start the step in which the run waits.
    return not poll.run_state.workflow.is_suspended


def _find_long_timed_wait(poll: Poll, waits: tuple[Wait, ...]) -> Wait | None:
    """Return the first wait that has a known end, and is long enough to be worth a suspension."""
    if any(round_.replacement_name and not round_.is_finished for round_ in poll.run_state.hooks.rounds):
        return None  # a replacement is unfinished, and its soak time or checks come first
    earliest_end = poll.snapshot.server_time + MIN_SUSPENSION
    for wait in waits:
        if wait.suspends and wait.until and wait.until >= earliest_end:
            return wait
    return None


def _is_about_to_repair(poll: Poll, step_scope: Scope) -> bool:
    """Return whether the removal of an unavailable machine has only routine waits, such as a check's `stableFor`.

    Each new pod must observe these again. If the run were suspended now, the `wait` step would see them end and hand
    back to this step, which would start them over.
    """
    for pool_plan in plan(poll):
        if {wait.key for wait in pool_plan.waits} != {ROUTINE_WAIT_KEY}:
            continue
        for removal in pool_plan.removals:
            if removal.takes_only_unavailable and is_in_step(poll, step_scope, pool_plan.pool, removal):
                return True
    return False


def slot_releasing_wait(poll: Poll, step: Scope) -> Wait | None:
    """Return a reason to suspend the run if it has been blocked for a long time, or None otherwise.

    A run is blocked by a failing health check or precondition, a missing heartbeat, a machine in maintenance, or a
    timer that keeps restarting, such as a soak time or a check's `stableFor`.
    """
    waits = sole_pending_waits(poll, step)
    causes = _blocking_waits(poll, waits)
    if not causes or not poll.run_state.workflow.holds_semaphore:
        return None
    if held_duration(poll) < WAIT_OVERDUE_AFTER or _is_any_machine_down_or_missing(poll):
        return None

    cause = causes[0]
    recheck_interval = min(held_duration(poll) * _RECHECK_FRACTION, _MAX_RECHECK_INTERVAL)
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
    for machine in poll.snapshot.machines:
        if not is_available(machine) and machine.uid not in spare_worker_uids(poll):
            return True
    return any(count_blocked_replicas(poll, pool) for pool in poll.snapshot.pools)
