"""Decide when a repair run ends, and tell the operator what to do next.

A repair run replaces machines that are already down, once they have been down for the time `repairAfter`. The cluster
may be over its budget, so the budget rules do not apply. The run tolerates the machines that were down when it began,
and fails if another one goes down. After a failed `afterMachine` hook, it still replaces the workers that hold no data.

It ends where an ordinary run would wait for an operator. For example, w-1 and w-2 are down, and the operator names only
w-1. The run replaces w-1, and then ends at the rule that protects w-2's data. It does wait for whatever only needs
time, such as a soak time or `repairAfter`. A run with `--replace` for a machine that is down ends by the same rules.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.advice.diagnoses.deletions import find_stuck_deletions
from guards.core.advice.remedies.held_workers import kept_machine_findings
from guards.core.advice.remedies.other_runs import is_over_budget, simulate_next_run
from guards.core.advice.remedies.stopped_pools import with_stop_warnings
from guards.core.advice.remedies.suggest import suggest_remedies
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.machines.accounting import usable_permits
from guards.core.gate.machines.attribution import find_unpermitted_removals
from guards.core.gate.machines.damage import damaged_uids, machines_in_transition
from guards.core.gate.machines.health import is_down, is_due
from guards.core.gate.machines.last_copies import down_machines_with_data
from guards.core.gate.machines.named import machine_to_delete
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.removals import Loss, holds_no_data
from guards.core.gate.plan import PoolGatePlan, is_in_step, permits_to_grant, plan
from guards.core.gate.replacements.checks import is_failing_check
from guards.core.gate.replacements.records import completion_waits, open_replacements
from guards.core.gate.replacements.running_hooks import has_running_hooks
from guards.core.model import Machine
from guards.core.poll import Poll, find_unavailable_machines, is_ready, may_be_starting, timestamp_age
from guards.core.rollout.rules.counts import count_scope
from guards.core.rollout.rules.down_machines import check_budget_left
from guards.core.rollout.rules.outlook import has_due_after_hooks
from guards.core.rollout.tracking.progress import progress_and_timeout
from guards.core.stops.pools import pools_held_by_stop
from guards.core.verdict import Finding, Wait
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names, names_with_verb, with_causes
from guards.parameters import Scope
from guards.shared.messages.remedies import (
    Remedy,
    continue_remedy,
    suggest_rerun,
)
from guards.shared.messages.rules import look_up_rule
from guards.shared.runs import RunKind


def repair_run_violations(poll: Poll) -> Iterator[Finding]:
    """Yield what ends a repair run at once, as a budget violation ends an ordinary one."""
    counts = count_scope(poll, Scope.CONTROL_PLANE)
    if counts.unexcused_missing_count > 1:
        members_down = f"{counts.missing_count} of {counts.replicas}"
        text = f"control-plane: {members_down} members are down, and a {_run_kind(poll)} allows one"
        yield Finding("quorum", with_causes(text, counts.not_ready_machines), gist=text)

    unavailable = exclude_deleting(find_unavailable_machines(poll.snapshot))
    failed = [machine for machine in unavailable if _has_failed(poll, machine)]
    unpermitted = find_unpermitted_removals(poll.snapshot)
    removed = [machine for machine in unpermitted if not holds_no_data(poll, machine)]
    newly_down = [machine for machine in failed + removed if machine.uid not in damaged_uids(poll)]
    if newly_down:
        text = f"{join_machine_names(newly_down)} became unavailable during the {_run_kind(poll)}"
        yield Finding("repair", with_causes(text, newly_down), gist=text)


def _run_kind(poll: Poll) -> str:
    return "run with --replace" if poll.parameters.kind is RunKind.REPLACE else "repair run"


def _has_failed(poll: Poll, machine: Machine) -> bool:
    """Return whether a machine that may hold data is down, and is not merely starting."""
    milestone = poll.run_state.progress.milestones.get(machine.uid)
    was_ready = milestone is not None and milestone.was_ready
    is_starting = not was_ready and may_be_starting(machine, poll)
    if is_starting or is_ready(machine) or _is_left_to_its_health_check(poll, machine):
        return False
    return is_down(machine, poll) and not holds_no_data(poll, machine)


def _is_left_to_its_health_check(poll: Poll, machine: Machine) -> bool:
    """Return whether this is the backstop's run, and the machine is the one that it is for, or its successor."""
    is_successor = any(record.successor_name == machine.name for record in open_replacements(poll))
    return poll.parameters.serves_health_check and (is_successor or is_due(machine))


def removes_empty_workers(poll: Poll, step: Scope) -> bool:
    """Return whether this is a repair run that can still remove a worker without data, which needs no hooks."""
    if poll.parameters.kind is not RunKind.REPAIR:
        return False

    progress, limit = progress_and_timeout(poll, step)
    # Apply the progress timeout here. The step's own timeout does not run while it waits for hooks.
    if poll.now - progress.at >= limit:
        return False

    awaiting_hooks = {record.successor_name for record in open_replacements(poll) if record.departures_awaiting_hooks}
    if any(machine.name in awaiting_hooks for machine in machines_in_transition(poll)):
        return False  # the run waits for that machine first, and it may need its hooks to become available

    for pool_plan in plan(poll):
        if pool_plan.waits:
            continue
        if pool_plan.blocking_finding and not look_up_rule(pool_plan.blocking_finding.rule).awaits_controllers:
            continue
        for removal in pool_plan.removals:
            if removal.loss is Loss.NOTHING and is_in_step(poll, step, pool_plan.pool, removal):
                return True
    return False


def operator_needed_finding(poll: Poll) -> Finding | None:
    """Return why the repair run can do nothing more by itself. None while work is in progress."""
    # The workers' step comes last, so its permits include those of the control plane.
    if permits_to_grant(poll, Scope.WORKERS) or usable_permits(poll):
        return None
    if poll.parameters.serves_health_check and not plan(poll) and not has_running_hooks(poll):
        for finding in kept_machine_findings(poll):
            return finding
    for wait in poll.run_state.waiting.waits:
        if wait.rule == "deadlock":  # the step has already been found idle with work left
            return _with_repair_remedies(poll, Finding(wait.rule, wait.reason))

    pool_plans = [pool_plan for pool_plan in plan(poll) if poll.covers(pool_plan.pool)]
    if any(_proceeds_without_operator(poll, pool_plan) for pool_plan in pool_plans):
        return None
    if stuck_deletion := next(find_stuck_deletions(poll), None):
        return _with_repair_remedies(poll, stuck_deletion)
    if _is_busy(poll):  # tested only now, because a stuck deletion also looks like work in progress
        return None

    obstacle = next(_lasting_obstacles(poll, pool_plans), None)
    return _with_repair_remedies(poll, obstacle) if obstacle else None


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
    if has_running_hooks(poll) or has_due_after_hooks(poll):
        return True
    return bool(machines_in_transition(poll))


def _lasting_obstacles(poll: Poll, pool_plans: list[PoolGatePlan]) -> Iterator[Finding]:
    """Yield the obstacles that need an operator: first those of pending removals, then of open replacements."""
    for pool_plan in pool_plans:
        for wait in pool_plan.waits:
            if _needs_operator(poll, wait):
                yield wait.finding
        if pool_plan.blocking_finding and not pool_plan.waits and _outlasts_repair_run(pool_plan.blocking_finding):
            yield replace(pool_plan.blocking_finding, subject=pool_plan.pool.reference)
    for replacement in open_replacements(poll):
        for wait in completion_waits(poll, replacement):
            if _needs_operator(poll, wait):
                yield wait.finding


def _needs_operator(poll: Poll, wait: Wait) -> bool:
    """Return whether the wait will not end without an operator.

    For example, a storage health check may keep failing as long as a machine with data is down. But it also fails while
    storage rebuilds on a successor, so it is first given `repairAfter` from when that successor became available.
    """
    if wait.rule == "workload":
        return False  # a repair run does not wait for workloads to recover

    may_be_rebuilding = any(
        replacement.available_at and timestamp_age(replacement.available_at, poll) < poll.parameters.repair_after
        for replacement in open_replacements(poll)
    )
    if is_failing_check(wait):
        return bool(down_machines_with_data(poll)) and not may_be_rebuilding
    return wait.urgent  # such a wait pages an operator


def describe_next_step(poll: Poll) -> Finding:
    """Return the state in which a repair run leaves the cluster, and the next step."""
    unavailable = exclude_deleting(find_unavailable_machines(poll.snapshot))
    down = [machine for machine in unavailable if machine.uid in damaged_uids(poll)]
    if not down:
        state = "nothing is left to repair"
    elif all(machine in poll.machines for machine in down):
        state = f"{names_with_verb(down)} still down, and no removal is pending"
    else:
        state = f"{names_with_verb(down)} still down, and no removal is pending in the scope of this run"

    ordinary_poll = simulate_next_run(poll)
    suggestions: tuple[Remedy, ...] = suggest_remedies(poll) if down else ()
    if plan(ordinary_poll) and not is_over_budget(poll):
        # A repair run that found nothing to do has not acknowledged an earlier failure.
        submit = commands.submit(ordinary_poll, acknowledge=bool(down))
        if suggestions and any(check_budget_left(ordinary_poll)):
            suggestions += (suggest_rerun(submit, "start a run once the cause is fixed"),)
        else:
            suggestions += (continue_remedy(submit, "end the stop" if pools_held_by_stop(poll) else ""),)
    return Finding("repair", state, remedies=with_stop_warnings(poll, suggestions))


def _with_repair_remedies(poll: Poll, cause: Finding) -> Finding:
    """Return the cause with all remedies. Repeating this run is suggested only for after the cause has been fixed.

    The general remedies for the cluster come first, then those of the cause. A general remedy that only submits this
    same run again is dropped, because that run would stop at the same obstacle.
    """
    same_run = commands.submit_named_machines(poll)
    if machine_to_delete(poll):  # the general remedies would be those for deleting it without a run
        repeat = suggest_rerun(same_run, "repeat the replacement once the cause is fixed")
        return replace(cause, remedies=(*cause.remedies, repeat))
    suggestions = []
    for remedy in suggest_remedies(poll):
        only_repeats = remedy.actions == (same_run,) and not remedy.first
        if not only_repeats:
            suggestions.append(remedy)
    suggestions += _remedies_of_cause(cause)
    if not _outlasts_repair_run(cause):
        suggestions.append(suggest_rerun(same_run, f"repeat the {_run_kind(poll)} once the cause is fixed"))
    return replace(cause, remedies=tuple(suggestions))


def _outlasts_repair_run(hold: Finding) -> bool:
    """Return whether the hold ends every run, or needs an operator, for whom only an ordinary run waits."""
    rule = look_up_rule(hold.rule)
    return rule.ends_run or rule.ends_repair_run


def _remedies_of_cause(cause: Finding) -> list[Remedy]:
    """Return the cause's own remedies. One that merely starts a run is kept only if the cause ends every run."""
    if look_up_rule(cause.rule).ends_run:
        return list(cause.remedies)
    return [remedy for remedy in cause.remedies if not remedy.only_starts_a_run]
