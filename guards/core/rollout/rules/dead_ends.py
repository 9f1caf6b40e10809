"""Detect that a run is at a dead end: no amount of waiting can get it the next permit to remove a machine.

For example, the control plane must roll first but the run covers only the workers. The run then fails with a remedy,
instead of waiting for its timeout. The finding that says why is the "blocker".

There is no dead end in watch mode, or while a permit can be granted. A run that was asked to stop, a run that must let
a queued one pass and a repair run have rules of their own. For any other, these cases are tried in order:

1. The operator has asked for a retry that is impossible. A retry replaces a faulty successor once more. The operator
   names it in the parameter `repairMachines` alone. A run with `--replace` has refusals of its own.
2. The next pool is blocked by a rule that waiting cannot satisfy.
3. Workers are missing until the control plane is upgraded, and this run does not cover the control plane.
4. The run waits for the replacement of a failed machine, which only another run may permit.
5. A ClusterClass upgrades a pool first that the run does not name.

`step` is the scope of the calling step. The workers' step comes last, so it stands for the whole run.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.advice.remedies.retry_runs import suggest_retries, with_revert_retry
from guards.core.gate.conditions.priority import precedes_control_plane, takes_only_failed_successors
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.holds.order import control_plane_run_holds
from guards.core.gate.machines.removals import Removal, is_named_retry
from guards.core.gate.machines.versions import waits_for_control_plane
from guards.core.gate.plan import PoolGatePlan, is_any_unavailable, permits_to_grant, plan
from guards.core.gate.preconditions.unmet import reasons_not_to_start
from guards.core.gate.replacements.records import retried_records
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.rollout.rules.between_machines import (
    completed_stop_finding,
    queued_cure_finding,
    queued_retry_finding,
    replacements_to_finish,
)
from guards.core.rollout.rules.named_machine import is_ending_unreplaced, unreplaced_finding
from guards.core.rollout.rules.named_pools import find_awaited_upgrade
from guards.core.rollout.rules.repair import operator_needed_finding
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated
from guards.parameters import BudgetScope, Scope
from guards.shared.messages.remedies import inspection_remedy, new_run_remedy
from guards.shared.messages.rules import look_up_rule
from guards.shared.runs import RunKind


def find_permanent_blocker(poll: Poll, step: Scope = Scope.WORKERS) -> Finding | None:
    """Return why the run cannot finish this step however long it waits; None if it can."""
    if not poll.parameters.enforce or permits_to_grant(poll, step):
        return None
    if is_ending_unreplaced(poll):
        return unreplaced_finding(poll)
    if poll.run_state.workflow.is_stopping:
        return completed_stop_finding(poll)
    if made_way := queued_retry_finding(poll) or queued_cure_finding(poll):
        return made_way
    if poll.is_repairing:
        return operator_needed_finding(poll)
    if retry_refusal := _find_impossible_retry(poll):
        return retry_refusal

    next_plan = _find_next_plan(poll, step)
    if next_plan:
        blocker = _find_pool_blocker(poll, next_plan)
        if blocker:
            return blocker

    if any(count_blocked_replicas(poll, pool) for pool in poll.pools):
        return next(control_plane_run_holds(poll), None)
    return next(_findings_for_awaited_repairs(poll, next_plan), None) or find_awaited_upgrade(poll)


def dead_end_findings(poll: Poll) -> list[Finding]:
    """Return the reasons why the rollout is impossible, no matter how long the run waits. Empty if it is possible.

    If the fix needs a Git commit, all failed preconditions are returned, so that one commit can fix them together.
    """
    blocker = find_permanent_blocker(poll)
    if blocker is None:
        return []
    if look_up_rule(blocker.rule).needs_spec_change:
        return reasons_not_to_start(poll) or [blocker]
    return [blocker]


def _find_pool_blocker(poll: Poll, pool_plan: PoolGatePlan) -> Finding | None:
    """Return the finding that blocks the pool if it ends the run now, or else None."""
    if not pool_plan.blocking_finding or not pool_plan.ends_run:
        return None
    if look_up_rule(pool_plan.blocking_finding.rule).ends_run_once_available and is_any_unavailable(poll):
        return None  # this rule lets the run finish the current replacement first
    is_retry = poll.parameters.kind is RunKind.RETRY
    if pool_plan.blocking_finding.rule == "stopped" and is_retry and replacements_to_finish(poll):
        return None  # a retry ends no stop, but it must not leave its own machine half replaced

    blocker = replace(pool_plan.blocking_finding, subject=str(pool_plan.pool))
    if blocker.rule == "new-run":
        # The template has changed during the run. If that reverts a bad commit, the new run may have to be a retry.
        return with_revert_retry(poll, blocker)
    return blocker


def _find_next_plan(poll: Poll, step: Scope) -> PoolGatePlan | None:
    """Return the plan's entry for the pool that this step rolls out next, or None if no pool is left."""
    for pool_plan in plan(poll):
        if pool_plan.pool.scope in poll.scopes_up_to(step) and pool_plan.pool not in poll.skipped_pools:
            return pool_plan
    return None


def _findings_for_awaited_repairs(poll: Poll, next_plan: PoolGatePlan | None) -> Iterator[Finding]:
    """Ask for a new run if this run waits for a repair that it may not permit itself.

    That happens if the failed machine is outside the run's scope (rule `scope`), if its pool's template has changed
    during the run (rule `new-run`), or if its pool is stopped (rule `stopped`).
    """
    for pool_plan in plan(poll):
        if not pool_plan.blocking_finding or pool_plan.blocking_finding.rule not in ("scope", "new-run", "stopped"):
            continue
        for removal in pool_plan.removals:
            has_priority = bool(removal.machines) and precedes_control_plane(poll, pool_plan.pool, removal)
            if has_priority and _waits_for_repair(poll, next_plan, pool_plan.pool, removal):
                remedy = new_run_remedy(commands.submit_wider(poll, pool_plan.pool))
                yield Finding(
                    "new-run", f"{removal} must be replaced first", pool_plan.pool.reference, remedies=(remedy,)
                )


def _waits_for_repair(poll: Poll, next_plan: PoolGatePlan | None, pool: Pool, repair: Removal) -> bool:
    """Return whether the run waits for this repair. `next_plan` is None if the run has finished all its pools.

    For example, a run covers only the control plane, and a failed worker uses up a budget that the whole cluster
    shares. The control plane is then held by `budget` until the worker is replaced, which this run may not permit.
    """
    if next_plan is None:
        return takes_only_failed_successors(poll, repair)  # a run ends only once all replacements are closed
    if next_plan.waits and next_plan.waits[0].urgent:
        return True  # the next pool already waits for something that pages an operator

    if not next_plan.blocking_finding:
        return False
    rule = next_plan.blocking_finding.rule
    if rule == "replacement":  # the next pool waits for an earlier replacement to complete
        return takes_only_failed_successors(poll, repair)
    # A failed machine of another scope uses this pool's budget only if the whole cluster shares one.
    shares_budget = poll.parameters.budget_scope is BudgetScope.CLUSTER
    return rule == "budget" and (shares_budget or (pool in poll.unnamed_pools and next_plan.pool.scope is pool.scope))


def check_retry_names(poll: Poll) -> Iterator[Finding]:
    """Refuse the run if `repairMachines` names a machine that cannot be retried.

    If the name were ignored, the run would continue the rollout and wipe healthy machines instead.
    """
    retryable_names = {record.successor_name for record in retried_records(poll)}
    invalid_names = [name for name in poll.parameters.repair_machines if name not in retryable_names]
    if invalid_names and poll.parameters.kind is RunKind.RETRY:
        names = join_truncated(invalid_names)
        text = f"{names} cannot be retried: only the outdated successor of an open replacement can"
        status_command = commands.cli(poll, "status")
        check = inspection_remedy("check the name, and that a commit has outdated the machine", status_command)
        yield Finding("retry", text, remedies=(check, commands.explain_remedy(poll)))


def _find_impossible_retry(poll: Poll) -> Finding | None:
    """Return why the run can retry none of the successors that `repairMachines` names, or None if it can.

    The result is also None while a machine is unavailable, because the order of the removals may still change.
    """
    records = retried_records(poll)
    if poll.parameters.kind is not RunKind.RETRY or not records or is_any_unavailable(poll):
        return None

    reason = "Cluster API would remove another machine first, or could do so"
    for pool_plan in plan(poll):
        if not any(is_named_retry(poll, pool_plan.pool, removal) for removal in pool_plan.removals):
            continue
        if not poll.covers(pool_plan.pool):
            reason = f"{pool_plan.pool} is not in this run's scope"
        elif waits_for_control_plane(poll.snapshot, pool_plan.pool):
            reason = "Cluster API creates no successor until the control plane has its new version"
        else:
            return None

    successor_names = join_truncated(record.successor_name for record in records)
    return Finding("retry", f"{successor_names} cannot be retried: {reason}", remedies=suggest_retries(poll, records))
