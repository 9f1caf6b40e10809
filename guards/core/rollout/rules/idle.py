"""Detect an idle step: it has work left, but no machine, permit, hook or timer is moving the rollout on.

A step is identified by the scope that it rolls out. This module exports `STEP_IS_IDLE`, with which the module
`deadlock` alerts the operator to a step that stays idle.
"""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.explain.unused_permits import controller_may_retry
from guards.core.gate.machines.accounting import usable_permits
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.removals import Loss, classify_loss, is_retried
from guards.core.gate.machines.roster import is_departing, is_in_service
from guards.core.gate.plan import PoolGatePlan, permits_to_grant, plan
from guards.core.gate.replacements.hooks import are_after_hooks_due
from guards.core.gate.replacements.records import completion_waits, open_replacements
from guards.core.model import Machine, Ready
from guards.core.poll import Poll, is_in_update, is_state_unknown, may_be_starting
from guards.core.rollout.tracking.debounce import SustainedCondition
from guards.core.rollout.tracking.rounds import has_running_hooks
from guards.core.rollout.tracking.work_left import describe_work_left
from guards.core.verdict import Wait


def _idle_steps(poll: Poll) -> Iterator[str]:
    """Yield the steps that are unfinished while no machine, permit, hook or timer can change that."""
    if not poll.parameters.enforce:
        return
    if poll.blocking_pauses or poll.run_state.outage_since:
        return  # other rules report a pause and an outage
    if _is_anything_in_progress(poll):
        return

    for step_scope in poll.scopes:
        is_unfinished = open_replacements(poll) or describe_work_left(poll, poll.scopes_up_to(step_scope))
        if is_unfinished and not permits_to_grant(poll, step_scope):
            yield step_scope


STEP_IS_IDLE = SustainedCondition("idle", _idle_steps, min_polls=2, min_duration=timedelta(seconds=60))
"""The condition that a step is idle. `min_duration` lets the controllers react to a commit or a deletion."""


def _is_anything_in_progress(poll: Poll) -> bool:
    """Return whether a permit, a machine, a hook or a timer may still move the rollout on."""
    machines = poll.snapshot.machines
    if usable_permits(poll):
        return True
    if any(_is_in_transition(poll, machine) for machine in machines):
        return True
    if has_running_hooks(poll) or _is_waiting_on_purpose(poll):
        return True
    # A controller's back-off explains the standstill only if no machine is down.
    if controller_may_retry(poll) and all(is_in_service(machine, poll) for machine in machines):
        return True
    return any(are_after_hooks_due(poll, replacement) for replacement in open_replacements(poll))


def _is_in_transition(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine is leaving, updating, starting or possibly rebooting."""
    if is_departing(machine):
        return True
    if is_in_update(machine, poll) and not is_down(machine, poll):
        return True
    if is_in_service(machine, poll) or is_state_unknown(machine):
        return False

    # The machine is not in service. `classify_loss` still rates it as healthy if it has not been down for long.
    loss = classify_loss(poll, machine)
    if loss is Loss.HEALTHY:
        return True  # it may only be rebooting
    # A Node can be Ready and still fail a health condition, as with disk pressure.
    is_ready_but_failing = machine.node_ready_status is Ready.TRUE and machine.has_failed_health_condition
    has_failed = loss is Loss.BROKEN or is_ready_but_failing
    return may_be_starting(machine, poll) and not has_failed


def _is_waiting_on_purpose(poll: Poll) -> bool:
    """Return whether a deliberate wait, such as a soak time, delays a replacement or a removal."""
    for replacement in open_replacements(poll):
        # If the successor is to be replaced again (a retry), the run does not wait for this replacement to complete.
        if not is_retried(poll, replacement) and any(completion_waits(poll, replacement)):
            return True
    if poll.run_state.waiting_since:
        return True  # the step is already known to wait only for deliberate delays
    return any(_has_self_ending_wait(pool_plan) for pool_plan in plan(poll))


def _has_self_ending_wait(pool_plan: PoolGatePlan) -> bool:
    """Return whether one of the pool's removals has a wait that can end by itself.

    A removal whose first wait is an approval does not count. The run requests an approval only once the cluster is at
    rest, and the caller has already handled that case through `waiting_since`. Until then nobody has been asked, and
    the waits that follow the approval have not begun.
    """
    if any(wait.rule == "window" for wait in pool_plan.waits):
        return True  # a maintenance window opens by itself, whatever comes before it

    # `delayed_machines_text` identifies the removal that a wait delays.
    first_wait_by_removal: dict[str, Wait] = {}
    for wait in pool_plan.waits:
        first_wait_by_removal.setdefault(wait.delayed_machines_text, wait)
    return any(wait.rule != "approval" for wait in first_wait_by_removal.values())
