"""Refuse a run in watch mode if Cluster API would roll out more pools at once than the budget allows.

In enforce mode the gate makes the pools take turns, so these checks do not apply.
"""

from collections.abc import Iterator

from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.rollout.rules.strategy import parallel_rollout_finding
from guards.core.rollout.tracking.completion import is_outdated
from guards.core.verdict import Finding
from guards.parameters import BudgetScope, Scope
from guards.shared.remedies import safe_remedy


def check_parallel_deployments(poll: Poll) -> Iterator[Finding]:
    """In watch mode, refuse the run if more than `maxConcurrentUnavailable` MachineDeployments are outdated.

    Cluster API applies `maxUnavailable` to each MachineDeployment separately, so they would all roll out in parallel.
    """
    limit = poll.parameters.max_concurrent_unavailable
    rolling = [pool for pool in _rolling_pools(poll) if pool.scope is Scope.WORKERS]
    if len(rolling) > limit and not poll.parameters.enforce:
        yield parallel_rollout_finding([pool.name for pool in rolling], "are outdated", limit)


def check_parallel_scopes(poll: Poll) -> Iterator[Finding]:
    """In watch mode, refuse a run if both the control plane and the workers are outdated and share one budget.

    Cluster API would roll them out at the same time.
    """
    rolling = {pool.scope for pool in _rolling_pools(poll)}
    shares_budget = poll.parameters.budget_scope is BudgetScope.CLUSTER
    if shares_budget and len(rolling) > 1 and not poll.parameters.enforce:
        yield Finding(
            "shared-budget",
            "budgetScope is cluster, and the control plane and workers are both outdated: Cluster API rolls them "
            "at the same time",
            remedies=(safe_remedy("change them in two commits, or submit with --budget-scope scope"),),
        )


def _rolling_pools(poll: Poll) -> list[Pool]:
    """Return the outdated pools that can take a machine down, which excludes paused, empty and newly added ones.

    A pool without machines may be new, or may be between deleting its only machine and creating the successor. The
    run's record of the pool tells them apart: it is idle if there has never been a machine to replace.
    """
    rolling = []
    for pool in poll.pools:
        if pool.is_paused or not is_outdated(poll.snapshot, pool):
            continue
        pin = poll.run_state.pinned_pools.get(pool.uid)
        had_nothing_to_replace = pin is not None and pin.is_idle
        awaits_successors = pool.replicas > 0 and not had_nothing_to_replace
        if poll.snapshot.machines_in_pool(pool) or awaits_successors:
            rolling.append(pool)
    return rolling
