"""Report the pools that a commit deletes as a whole, and advise how to keep them."""

from collections.abc import Iterator, Mapping

from guards.core.wording import join_truncated
from guards.parameters import Scope
from workflows.gitops.changes.model import ClusterKey, PoolReduction
from workflows.gitops.changes.standalone_machines import MACHINE_KIND
from workflows.gitops.rules import teardown
from workflows.live.insight import Insight, Level


def deleted_pool_notices(reductions: Mapping[ClusterKey, list[PoolReduction]]) -> Iterator[Insight]:
    """Yield an error for the pools that are deleted as a whole."""
    for cluster_key in sorted(reductions):
        by_reason: dict[str, list[PoolReduction]] = {}
        for reduction in reductions[cluster_key]:
            if reduction.is_teardown:
                continue  # the rule `teardown` reports it
            may_have_machines = reduction.machine_count != 0  # None stands for an unknown number
            is_whole_pool = reduction.deletes_pool and reduction.kind != MACHINE_KIND
            if is_whole_pool and may_have_machines:
                by_reason.setdefault(reduction.reason, []).append(reduction)

        for deleted_pools in by_reason.values():
            pools = join_truncated(f"{reduction.kind} {reduction.name}" for reduction in deleted_pools)
            yield Insight(
                level=Level.ERROR,
                rule=teardown.RULE,
                what=f"{pools}: the whole pool is deleted at once, and nothing holds that",
                impact=f"{advice_to_keep_pool(deleted_pools[0])}.",
            )


def advice_to_keep_pool(reduction: PoolReduction) -> str:
    if reduction.drops_cluster:
        return "Restore the Cluster under its old name, or delete it yourself in order to tear it down"
    if reduction.scope is Scope.CONTROL_PLANE:
        return "Restore the control plane under its old name, because it cannot be renamed"
    return "Keep the pool, or scale it to 0 in steps first"
