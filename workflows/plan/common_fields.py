"""Compute the fields that the plan of a live cluster and the plan of a git range have in common."""

from collections.abc import Iterable
from typing import Any

from guards.core.model import Pool
from guards.core.rollout.rules.strategy import resolve_machine_count
from guards.exits import Exit
from guards.parameters import Scope
from guards.shared.cli_hints import PROGRAM
from workflows.live.insight import Insight, Level
from workflows.plan.commit import PoolChange, PoolReduction
from workflows.plan.model import ChangedFile, PoolPlan, PoolRemoval
from workflows.plan.range_analysis import RangeAnalysis
from workflows.verify.shell import escape_non_utf8

NO_DECISION = ""
"""The `decision` of a plan for which preflight was not run or does not apply."""
NO_SENTENCE = ""
"""The `sentence`, or status message, of such a plan."""


def exit_code_for(notices: Iterable[Insight]) -> Exit:
    return Exit.REFUSED if any(notice.level is Level.ERROR for notice in notices) else Exit.DONE


def drop_submit_commands(notices: Iterable[Insight]) -> tuple[Insight, ...]:
    """Remove the commands that start a run from a plan that is not feasible. An error keeps them as part of its fix."""
    return tuple(notice if notice.level is Level.ERROR else _without_submit(notice) for notice in notices)


def _without_submit(notice: Insight) -> Insight:
    commands = tuple(command for command in notice.commands if not command.startswith(f"{PROGRAM} submit "))
    return notice.model_copy(update={"commands": commands})


def changed_files(analysis: RangeAnalysis) -> tuple[ChangedFile, ...]:
    return tuple(
        ChangedFile(path=escape_non_utf8(file.path), status=file.status, why=escape_non_utf8(file.reason))
        for file in analysis.file_classifications
    )


def describe_reduction(reduction: PoolReduction) -> PoolRemoval:
    """Convert a scale-down or the deletion of a pool to its entry in the plan's output."""
    return PoolRemoval(
        kind=reduction.kind,
        name=reduction.name,
        scope=reduction.scope,
        machines=reduction.machine_count,
        deleted=reduction.deleted_count,
        why=reduction.reason,
    )


def pool_from_git(change: PoolChange, *, exempt: bool) -> PoolPlan:
    """Return the plan of a pool that is known only from git, and therefore lists no machines."""
    pool = change.pool
    return PoolPlan(
        kind=pool.kind,
        name=pool.name,
        scope=pool.scope,
        replicas=pool.replicas,
        why=change.reasons,
        machines=(),
        in_order=True,
        under_way=(),
        exempt=exempt,
        **strategy_fields(pool),
    )


def strategy_fields(pool: Pool) -> dict[str, Any]:
    """Return the pool's limits in machines, with Cluster API's defaults. A malformed limit counts as 0."""
    surge = resolve_machine_count(pool.strategy.max_surge, pool.replicas, default=1, up=True) or 0
    unavailable = 0
    if pool.scope is not Scope.CONTROL_PLANE:
        unavailable = resolve_machine_count(pool.strategy.max_unavailable, pool.replicas, default=0, up=False) or 0
    if surge == 0 and unavailable == 0:
        unavailable = 1  # with both limits at zero, no machine could ever be replaced
    return {"strategy": pool.strategy.type, "max_surge": surge, "max_unavailable": unavailable}
