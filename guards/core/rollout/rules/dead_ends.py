"""Detect that a run is at a dead end: no amount of waiting can get it the next permit.

For example, the control plane must roll first but the run covers only the workers. The run then fails with a remedy,
instead of waiting for its timeout. Preflight, the supervising steps and the `wait` step all call `find_permanent_blocker`.

There is no dead end in watch mode, or while a permit can be granted. A run that was asked to stop and a repair run have
rules of their own. For any other run, these cases are tried in order:

1. The operator has asked for a retry that is impossible. A *retry* replaces a faulty successor once more. It is
   requested with `--machine` (the parameter `repair_machines`) in a run that is not a repair run.
2. The next pool has a hold that waiting cannot resolve.
3. Workers are missing until the control plane is upgraded, and this run does not cover the control plane.
4. The run waits for the replacement of a failed machine, which only another run may permit.

The gate's `plan` has one `PoolGatePlan` for each pool with pending removals, in rollout order, with the pool's first hold and
its waits. `step` is the scope of the calling step. The workers' step comes last, so it stands for the whole run.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.explain.retry_runs import suggest_retries, with_revert_retry
from guards.core.gate import commands
from guards.core.gate.conditions.priority import precedes_control_plane, takes_only_failed_successors
from guards.core.gate.conditions.records import retried_records
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.holds.order import control_plane_run_holds
from guards.core.gate.machines.removals import Removal
from guards.core.gate.machines.retried import is_named_retry
from guards.core.gate.machines.versions import waits_for_control_plane
from guards.core.gate.plan import permits_to_grant, plan
from guards.core.gate.pool_plan import PoolGatePlan, is_any_unavailable
from guards.core.poll import Poll
from guards.core.rollout.rules.repair import operator_needed_finding
from guards.core.rollout.rules.stopping import completed_stop_finding
from guards.core.verdict import Finding
from guards.core.wording import join_truncated
from guards.parameters import BudgetScope, Scope
from guards.shared.remedies import inspection_remedy, new_run_remedy
from guards.shared.rules import look_up_rule


def find_permanent_blocker(poll: Poll, step: Scope = Scope.WORKERS) -> Finding | None:
    """Return why the run cannot finish this step however long it waits; None if it can."""
    if not poll.parameters.enforce or permits_to_grant(poll, step):
        return None
    if poll.run_state.workflow.is_stopping:
        return completed_stop_finding(poll)
    if poll.parameters.repair:
        return operator_needed_finding(poll)
    if retry_refusal := _impossible_retry(poll):
        return retry_refusal

    next_turn = _find_next_turn(poll, step)
    if next_turn and (hold := _find_fatal_hold(poll, next_turn)):
        return hold

    if any(count_blocked_replicas(poll, pool) for pool in poll.pools):
        return next(control_plane_run_holds(poll), None)
    return next(_repairs_of_another_run(poll, next_turn), None)


def _find_fatal_hold(poll: Poll, turn: PoolGatePlan) -> Finding | None:
    """Return the pool's hold if it ends the run now, or else None."""
    if not turn.blocking_finding or not turn.ends_run:
        return None
    if look_up_rule(turn.blocking_finding.rule).ends_run_once_available and is_any_unavailable(poll):
        return None  # this hold lets the run finish the current replacement first

    hold = replace(turn.blocking_finding, subject=str(turn.pool))
    if hold.rule == "new-run":
        return with_revert_retry(poll, hold)
    return hold


def _find_next_turn(poll: Poll, step: Scope) -> PoolGatePlan | None:
    """Return the plan's entry for the pool that this step rolls out next, or None if no pool is left."""
    for turn in plan(poll):
        if turn.pool.scope in poll.scopes_up_to(step) and turn.pool not in poll.skipped_pools:
            return turn
    return None


def check_retry_names(poll: Poll) -> Iterator[Finding]:
    """Refuse the run if `--machine` names a machine that cannot be retried.

    If the name were ignored, the run would continue the rollout and wipe healthy machines instead.
    """
    retryable_names = {record.successor_name for record in retried_records(poll)}
    invalid_names = [name for name in poll.parameters.repair_machines if name not in retryable_names]
    if invalid_names and not poll.parameters.repair:
        names = join_truncated(invalid_names)
        text = f"{names} cannot be retried: only the outdated successor of an open replacement can"
        status_command = commands.cli(poll, "status")
        check = inspection_remedy("check the name, and that a commit has outdated the machine", status_command)
        yield Finding("retry", text, remedies=(check, commands.explain_remedy(poll)))


def _impossible_retry(poll: Poll) -> Finding | None:
    """Return why the run can retry none of the successors that `--machine` names, or None if it can.

    The result is also None while a machine is unavailable, because the order of the removals may still change.
    """
    records = retried_records(poll)
    if not records or is_any_unavailable(poll):
        return None

    reason = "Cluster API would remove another machine first, or could do so"
    for turn in plan(poll):
        if not any(is_named_retry(poll, turn.pool, removal) for removal in turn.removals):
            continue
        if not poll.parameters.covers(turn.pool.scope):
            reason = f"{turn.pool} is not in this run's scope"
        elif waits_for_control_plane(poll.snapshot, turn.pool):
            reason = "Cluster API creates no successor until the control plane has its new version"
        else:
            return None

    successor_names = join_truncated(record.successor_name for record in records)
    return Finding("retry", f"{successor_names} cannot be retried: {reason}", remedies=suggest_retries(poll, records))


def _repairs_of_another_run(poll: Poll, next_turn: PoolGatePlan | None) -> Iterator[Finding]:
    """Ask for a new run if this run waits for a repair that it may not permit itself.

    That happens if the failed machine is outside the run's scope, or if its pool's template has changed during the run.
    """
    for turn in plan(poll):
        if not turn.blocking_finding or turn.blocking_finding.rule not in ("scope", "new-run"):
            continue
        for removal in turn.removals:
            has_priority = bool(removal.machines) and precedes_control_plane(poll, turn.pool, removal)
            if has_priority and _waits_for_repair(poll, next_turn, removal):
                run = new_run_remedy(commands.submit(poll, scope=Scope.ALL))
                yield Finding("new-run", f"{removal} must be replaced first", turn.pool.reference, remedies=(run,))


def _waits_for_repair(poll: Poll, next_turn: PoolGatePlan | None, repair: Removal) -> bool:
    """Return whether the run waits for this repair. `next_turn` is None if the run has finished all its pools.

    For example, a run covers only the control plane, and a failed worker uses up a budget that the whole cluster
    shares. The control plane is then held by `budget` until the worker is replaced, which this run may not permit.
    """
    if next_turn is None:
        return takes_only_failed_successors(poll, repair)  # a run ends only once all replacements are closed
    if next_turn.waits and next_turn.waits[0].urgent:
        return True

    if not next_turn.blocking_finding:
        return False
    rule = next_turn.blocking_finding.rule
    if rule == "replacement":
        return takes_only_failed_successors(poll, repair)
    # A failed machine of another scope uses this pool's budget only if the whole cluster shares one.
    return rule == "budget" and poll.parameters.budget_scope is BudgetScope.CLUSTER
