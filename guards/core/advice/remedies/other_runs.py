"""Predict whether another run would get a permit, so that a remedy suggests only a run that can make progress.

For example, if two workers are down, an ordinary run is refused, but a run of the control plane alone may work.
`simulate_next_run` builds the poll that such a run would see, and `would_get_permit` evaluates the real holds on it, so
the advice always agrees with the gate.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from guards.core.advice.remedies.stopped_pools import stop_outlasts_commit, with_stop_warnings
from guards.core.gate.machines.accounting import count_worst_case_down
from guards.core.gate.machines.health import never_had_a_node
from guards.core.gate.machines.removals import Removal
from guards.core.gate.plan import all_holds, plan
from guards.core.gate.replacements.records import open_replacements
from guards.core.model import Pool
from guards.core.poll import (
    Poll,
    is_available,
    is_state_unknown,
    max_unavailable_in,
)
from guards.core.request_record import Stop
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.parameters import SCOPES, AutomaticRuns, BudgetScope, Scope
from guards.shared.messages.remedies import Remedy, Risk, Start, Step, new_run_remedy
from guards.shared.messages.rules import look_up_rule
from guards.shared.runs import RunKind


def simulate_next_run(
    poll: Poll,
    kind: RunKind | None = None,
    *,
    machine: str = "",
    vouched_for: tuple[str, ...] = (),
    **parameters: object,
) -> Poll:
    """Return the poll as a new run of this kind and with these parameters would see it. It has no waits.

    Without a kind, that is an ordinary run, or the one that finishes the machine of this run's `--replace`.
    """
    scope = Scope.WORKERS if poll.snapshot.control_plane_kind_error else Scope.ALL
    defaults = {"scope": scope, "pools": (), "acknowledge": False}
    if poll.parameters.serves_health_check:
        defaults["workflow_name"] = ""  # a person's repair run would take more than this one does
    named_machine = None
    if kind is None and poll.parameters.kind is RunKind.REPLACE and not parameters.keys() - {"scope"}:
        kind, machine, named_machine = RunKind.REPLACE, poll.parameters.replace_machine, poll.run_state.named_machine
    of_kind = poll.parameters.for_run(kind or RunKind.ORDINARY, machine=machine, vouched_for=vouched_for)

    workflow = replace(
        poll.run_state.workflow,
        is_stopping=False,
        is_unattended=False,
        binding_stop=Stop(),
        leaves_workers=False,
        is_rotation=False,
        left_pool_names=(),
        is_automatic=False,
        submitted_at=None,
        shown=None,
        queued_runs=(),
    )
    if poll.run_state.workflow.is_stopping:
        workflow = replace(workflow, recorded_stop=Stop(scopes=SCOPES))  # newer than this step's copy of the record
    # Forget what belongs to the current run. In a read-only state, the gate computes no waits of its own.
    run_state = replace(
        poll.run_state,
        workflow=workflow,
        pinned_pools={},
        cluster=replace(poll.run_state.cluster, backup_restore_evidence=""),
        damage=replace(poll.run_state.damage, repair_target_uids=None),
        named_machine=named_machine,
        is_read_only=True,
        waiting=replace(poll.run_state.waiting, waits=()),
    )
    next_parameters = of_kind.model_copy(update=defaults | parameters)
    return Poll(poll.snapshot, run_state, next_parameters)


def would_get_permit(poll: Poll, pool: Pool, machine_names: set[str], *, ignored_rule: str = "") -> bool:
    """Return whether one of the named machines would get a permit once the temporary holds have ended."""
    for pool_plan in plan(poll):
        if pool_plan.pool.uid != pool.uid:
            continue
        for removal in pool_plan.removals:
            is_wanted = any(machine.name in machine_names for machine in removal.machines)
            if is_wanted and not _has_lasting_hold(poll, pool, removal, ignored_rule):
                return True
    return False


def _has_lasting_hold(poll: Poll, pool: Pool, removal: Removal, ignored_rule: str) -> bool:
    """Return whether the removal is held by a rule that waiting will not satisfy."""
    rules = {hold.rule for hold in all_holds(poll, pool, removal) if not look_up_rule(hold.rule).is_transient}
    rules.discard(ignored_rule)
    if rules == {"replacement"}:  # an open replacement is expected to close once its successor is available
        return not _are_successors_available(poll)
    return bool(rules)


def _are_successors_available(poll: Poll) -> bool:
    available = {machine.name for machine in poll.snapshot.machines if is_available(machine)}
    return all(record.available_at or record.successor_name in available for record in open_replacements(poll))


def stop_run_step(poll: Poll) -> Step:
    """Return the step without which a new run would queue behind the active one."""
    return commands.stop_step(poll, "stop the active run")


def remedies_with_start(poll: Poll, start: Start, rule: str, remedies: Iterable[Remedy]) -> tuple[Remedy, ...]:
    """Return the remedies for a finding of this rule, with each ordinary run saying how it starts and what it ends.

    `start` comes from `predict_start`, and holds for the present specs. It is unknown while a run is active.
    """
    worded = []
    for remedy in with_stop_warnings(poll, remedies):
        # A stop, a failure or a refusal is never continued, so only a commit can lead to a run after such a fix.
        follows_a_fix = bool(remedy.first) or look_up_rule(rule).needs_spec_change
        if remedy.start is None or not remedy.run or poll.parameters.automatic_runs is AutomaticRuns.UNKNOWN:
            worded.append(remedy)
        elif not follows_a_fix:
            worded.append(replace(remedy, start=start))
        elif start is Start.AUTOMATIC:  # the fix may change the specs
            worded.append(replace(remedy, start=Start.UNKNOWN))
        else:
            starts_by_commit = poll.has_trigger and not stop_outlasts_commit(poll, remedy)
            worded.append(replace(remedy, start=Start.BY_COMMIT if starts_by_commit else Start.MANUAL))
    return tuple(worded)


def findings_with_start(poll: Poll, start: Start, findings: Iterable[Finding]) -> tuple[Finding, ...]:
    worded = []
    for finding in findings:
        remedies = remedies_with_start(poll, start, finding.rule, finding.remedies)
        worded.append(replace(finding, remedies=remedies))
    return tuple(worded)


def is_over_budget(poll: Poll, *scopes: Scope) -> bool:
    """Return whether any of these scopes is over its budget. Without scopes, test every budget of the cluster.

    The budget is the number of machines that may be unavailable at a time. The control plane and the workers either
    share one budget, or have one each.
    """
    if scopes:
        return any(_exceeds_budget(poll, shared_by=[scope]) for scope in scopes)

    if any(_exceeds_budget(poll, shared_by=[scope]) for scope in SCOPES):
        return True
    return poll.parameters.budget_scope is BudgetScope.CLUSTER and _exceeds_budget(poll, shared_by=SCOPES)


def _exceeds_budget(poll: Poll, *, shared_by: Sequence[Scope]) -> bool:
    used = sum(_count_down_or_missing(poll, pool) for pool in poll.snapshot.pools if pool.scope in shared_by)
    return used > max_unavailable_in(poll, *shared_by)


def _count_down_or_missing(poll: Poll, pool: Pool) -> int:
    """Return how much of the budget the pool uses: its machines that are down, plus those that it has lost."""
    machines = poll.snapshot.machines_in_pool(pool)
    down = [machine for machine in machines if not is_available(machine) and not is_state_unknown(machine)]

    # A surplus machine that never had a Node has taken nothing from the pool.
    surplus = max(0, len(machines) - pool.replicas)
    hostless_count = sum(never_had_a_node(machine) for machine in down)
    spare = min(surplus, hostless_count)

    unfilled = max(0, pool.replicas - len(machines))
    missing = min(unfilled, count_worst_case_down(poll, pool))
    return len(down) - spare + missing


def suggest_control_plane_run(poll: Poll) -> Iterator[Remedy]:
    """Yield a run of the control plane alone, if only the workers are over their budget and it would get a permit."""
    if is_over_budget(poll, Scope.CONTROL_PLANE):
        return
    run_poll = simulate_next_run(poll, scope=Scope.CONTROL_PLANE, budget_scope=BudgetScope.SCOPE)
    for pool in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        if count_worst_case_down(run_poll, pool):
            continue
        member_names = {machine.name for machine in run_poll.snapshot.machines_in_pool(pool)}
        if not would_get_permit(run_poll, pool, member_names):
            continue

        text = "roll out only the control plane"
        if poll.parameters.budget_scope is BudgetScope.CLUSTER:  # the workers have used up the shared budget
            run = commands.submit_with_budget_per_scope(run_poll, acknowledge=True)
            yield new_run_remedy(run, text=f"{text}, with a budget of its own", loss=Risk.SAFEGUARDS)
        else:
            yield new_run_remedy(commands.submit(run_poll, acknowledge=True), text=text)
