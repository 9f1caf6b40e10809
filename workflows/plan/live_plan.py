"""Build the plan of a live cluster, which names each machine that would be replaced.

The input is a `RunPreview`: the state of the cluster, and what preflight, the first step of a run, would decide.
"""

from collections.abc import Iterable, Iterator
from itertools import chain

from guards.core.gate.conditions.maintenance import machines_in_maintenance
from guards.core.gate.machines.order import outdated_in_deletion_order, pools_in_order
from guards.core.model import Pool, Snapshot
from guards.core.rollout.tracking.completion import is_outdated
from guards.core.verdict import Decision
from guards.exits import Exit
from workflows.live.insight import Insight, sort_by_severity
from workflows.live.output.gate_status import build_gate_status
from workflows.live.output.status_builder import build_status
from workflows.live.progress import STEADY_PHASES, machine_phase
from workflows.live.replacements import known_open_replacements
from workflows.plan.commit import PoolReduction
from workflows.plan.common_fields import (
    NO_DECISION,
    NO_SENTENCE,
    changed_files,
    describe_reduction,
    drop_submit_commands,
    exit_code_for,
    pool_from_git,
    strategy_fields,
)
from workflows.plan.concerns import collect_plan_notices
from workflows.plan.model import Going, Plan, PoolPlan
from workflows.plan.order import is_order_predictable
from workflows.plan.preview import RunPreview
from workflows.plan.range_analysis import RangeAnalysis


def build_live_plan(preview: RunPreview, checks: Iterable[Insight] = (), analysis: RangeAnalysis | None = None) -> Plan:
    """Build the plan for a live cluster.

    `checks` are the results of the health checks. `analysis` is given if the plan also previews a git range.
    """
    status = build_status(preview.situation)
    notices = sort_by_severity((*collect_plan_notices(preview), *checks))
    preflight_exit = preview.preflight_result.exit
    exit_code = exit_code_for(notices) if preflight_exit == Exit.DONE else preflight_exit
    if exit_code != Exit.DONE:  # do not suggest a run for a plan that is not feasible
        notices = drop_submit_commands(notices)

    decision, sentence = _decision_and_sentence(preview)
    return Plan(
        cluster=status.cluster,
        namespace=status.namespace,
        looked_at=status.looked_at,
        commits=preview.revision_range,
        decision=decision,
        exit=exit_code,
        sentence=sentence,
        version_from=status.version_from,
        version_to=status.version_to,
        left=status.left,
        pools=tuple(_outdated_pools(preview)),
        insights=notices,
        enforced=preview.is_enforced,
        gate=build_gate_status(preview.situation_with_waits, preview.situation_with_waits.poll),
        removals=tuple(map(describe_reduction, preview.pool_reductions)),
        unread=preview.unevaluated_changes,
        files=changed_files(analysis) if analysis else (),
        hosts=analysis.deleted_host_names if analysis else (),
        application_charts=analysis.application_chart_names if analysis else (),
    )


def _decision_and_sentence(preview: RunPreview) -> tuple[str, str]:
    """Return what preflight would decide and say, unless that would be a false all-clear."""
    if preview.preflight_result.decision is Decision.CONVERGED:
        # Preflight knows neither deletions nor unevaluated changes.
        if preview.pool_reductions or preview.unevaluated_changes:
            return NO_DECISION, NO_SENTENCE
        # Without the applied soak times and checks, preflight treats a stored replacement as closed.
        if any(replacement.removal_started_at for replacement in known_open_replacements(preview.situation)):
            return NO_DECISION, "no machine is outdated, but a replacement is open"
    return str(preview.preflight_result.decision), preview.preflight_result.text


def _outdated_pools(preview: RunPreview) -> Iterator[PoolPlan]:
    """Yield each pool that has machines to replace, in rollout order if a gate enforces one. Exempt pools come last."""
    poll = preview.poll
    pools = pools_in_order(poll) if poll.snapshot.gate else poll.pools
    for pool in pools:
        is_covered_by_run = pool in poll.pools
        if is_covered_by_run and is_outdated(poll.snapshot, pool):
            yield _after_scale_down(_pool_from_cluster(poll.snapshot, pool), preview.pool_reductions)
    for change in preview.exempt_pool_changes:
        yield pool_from_git(change, exempt=True)


def _pool_from_cluster(snapshot: Snapshot, pool: Pool) -> PoolPlan:
    """Describe a live pool, with its outdated machines in the order in which they are replaced."""
    outdated = outdated_in_deletion_order(snapshot, pool)
    outdated_reasons = chain.from_iterable(machine.outdated_reasons for machine in outdated)

    return PoolPlan(
        kind=pool.kind,
        name=pool.name,
        scope=pool.scope,
        replicas=pool.replicas,
        why=tuple(dict.fromkeys((*outdated_reasons, *pool.unknown_state_reasons))),
        machines=tuple(Going(name=machine.name, why=machine.outdated_reasons) for machine in outdated),
        in_order=is_order_predictable(pool, outdated),
        under_way=tuple(_names_being_replaced(snapshot, pool)),
        exempt=pool.is_exempt,
        **strategy_fields(pool),
    )


def _names_being_replaced(snapshot: Snapshot, pool: Pool) -> Iterator[str]:
    for machine in snapshot.machines_in_pool(pool):
        if machine_phase(machine) in STEADY_PHASES:
            continue
        # A machine that is only down for maintenance is not being replaced.
        if machine.in_place_update_message or not machines_in_maintenance([machine]):
            yield machine.name


def _after_scale_down(pool: PoolPlan, reductions: Iterable[PoolReduction]) -> PoolPlan:
    """Return the pool with the size that it will have, if it is also scaled down."""
    for reduction in reductions:
        if (reduction.kind, reduction.name) == (pool.kind, pool.name):
            return pool.model_copy(update={"replicas": reduction.remaining_count or pool.replicas})
    return pool
