"""End a repair run where an ordinary run would wait for an operator.

A repair run replaces machines that are already down, once they have been down for the time `repairAfter`.

For example, w-1 and w-2 are down, and the operator names only w-1. The run replaces w-1, and then ends at the rule that
protects w-2's data. It does wait for whatever only needs time, such as a soak time or `repairAfter`.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.explain.deletions import find_stuck_deletions
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.machines.accounting import usable_permits
from guards.core.gate.machines.damage import machines_in_transition
from guards.core.gate.machines.last_copies import down_machines_with_data
from guards.core.gate.plan import PoolGatePlan, permits_to_grant, plan
from guards.core.gate.replacements.checks import is_failing_check
from guards.core.gate.replacements.hooks import are_after_hooks_due
from guards.core.gate.replacements.records import completion_waits, open_replacements
from guards.core.poll import Poll, timestamp_age
from guards.core.rollout.rules.repair_advice import outlasts_repair_run, with_repair_remedies
from guards.core.rollout.tracking.rounds import has_running_hooks
from guards.core.verdict import Finding, Wait
from guards.parameters import Scope


def operator_needed_finding(poll: Poll) -> Finding | None:
    """Return why the repair run can do nothing more by itself. None while work is in progress."""
    # The workers' step comes last, so its permits include those of the control plane.
    if permits_to_grant(poll, Scope.WORKERS) or usable_permits(poll):
        return None
    for wait in poll.run_state.waits:
        if wait.rule == "deadlock":  # the step has already been found idle with work left
            return with_repair_remedies(poll, Finding(wait.rule, wait.reason))

    pool_plans = [pool_plan for pool_plan in plan(poll) if poll.parameters.covers(pool_plan.pool.scope)]
    if any(_proceeds_without_operator(poll, pool_plan) for pool_plan in pool_plans):
        return None
    if stuck_deletion := next(find_stuck_deletions(poll), None):
        return with_repair_remedies(poll, stuck_deletion)
    if _is_busy(poll):  # tested only now, because a stuck deletion also looks like work in progress
        return None

    obstacle = next(_lasting_obstacles(poll, pool_plans), None)
    return with_repair_remedies(poll, obstacle) if obstacle else None


def _proceeds_without_operator(poll: Poll, pool_plan: PoolGatePlan) -> bool:
    """Return whether the pool's removals are delayed only by something that ends without an operator."""
    if pool_plan.waits:
        return not any(_needs_operator(poll, wait) for wait in pool_plan.waits)
    return pool_plan.blocking_finding is not None and pool_plan.blocking_finding.rule == "repair-after"


def _is_busy(poll: Poll) -> bool:
    """Return whether a machine is being created, started or removed, or hooks are running or due."""
    for pool in poll.snapshot.pools:
        creatable_replicas = pool.replicas - count_blocked_replicas(poll, pool)
        if len(poll.snapshot.machines_in_pool(pool)) < creatable_replicas:
            return True
    if has_running_hooks(poll):
        return True
    if any(are_after_hooks_due(poll, replacement) for replacement in open_replacements(poll)):
        return True
    return bool(machines_in_transition(poll))


def _lasting_obstacles(poll: Poll, pool_plans: list[PoolGatePlan]) -> Iterator[Finding]:
    """Yield the obstacles that need an operator: first those of pending removals, then of open replacements."""
    for pool_plan in pool_plans:
        yield from (wait.finding for wait in pool_plan.waits if _needs_operator(poll, wait))
        if pool_plan.blocking_finding and not pool_plan.waits and outlasts_repair_run(pool_plan.blocking_finding):
            yield replace(pool_plan.blocking_finding, subject=pool_plan.pool.reference)
    for replacement in open_replacements(poll):
        yield from (wait.finding for wait in completion_waits(poll, replacement) if _needs_operator(poll, wait))


def _needs_operator(poll: Poll, wait: Wait) -> bool:
    """Return whether the wait will not end without an operator.

    For example, a storage health check may keep failing as long as a machine with data is down. But it also fails while
    storage rebuilds on a successor, so it is first given `repairAfter` from when that successor became available.
    """
    if wait.rule == "workload":
        return False  # a repair run does not wait for workloads to recover

    available_times = (replacement.available_at for replacement in open_replacements(poll) if replacement.available_at)
    may_be_rebuilding = any(
        timestamp_age(available_at, poll) < poll.parameters.repair_after for available_at in available_times
    )
    if is_failing_check(wait):
        return bool(down_machines_with_data(poll)) and not may_be_rebuilding
    return wait.urgent  # such a wait pages an operator
