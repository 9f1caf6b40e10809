"""Report the pools that a commit deletes as a whole or scales to zero, and advise how to keep them."""

from collections.abc import Iterable, Iterator, Mapping

from guards.core.wording.phrases import join_truncated
from guards.parameters import Scope
from workflows.gitops.changes.model import PoolReduction
from workflows.gitops.changes.standalone_machines import MACHINE_KIND
from workflows.gitops.clusters.pairs import ClusterKey
from workflows.gitops.findings import Severity, VerifyFinding, make_notice
from workflows.gitops.rules import teardown


def deleted_pool_notices(reductions: Mapping[ClusterKey, list[PoolReduction]]) -> Iterator[VerifyFinding]:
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
            yield make_notice(
                Severity.ERROR,
                teardown.RULE,
                deleted_pools[0].place,
                f"{pools}: the whole pool is deleted at once, and nothing holds that",
                impact=f"{advice_to_keep_pool(deleted_pools[0])}.",
            )


def emptied_pool_notices(reductions: Iterable[PoolReduction]) -> Iterator[VerifyFinding]:
    """Warn of each worker pool that stays, but loses all its machines. For a control plane, that is an error."""
    for reduction in reductions:
        is_emptied = reduction.remaining_count == 0 and not reduction.deletes_pool
        if is_emptied and reduction.scope is Scope.WORKERS:
            yield make_notice(
                Severity.WARNING,
                teardown.RULE,
                reduction.place,
                f"{reduction.kind} {reduction.name} is scaled to zero",
                impact="All its machines are deleted and none returns, so data that only they have is lost.",
            )


def advice_to_keep_pool(reduction: PoolReduction) -> str:
    if reduction.drops_cluster:
        return "Restore the Cluster under its old name, or delete it yourself in order to tear it down"
    if reduction.scope is Scope.CONTROL_PLANE:
        return "Restore the control plane under its old name, because it cannot be renamed"
    return "Keep the pool, or first scale it down in steps"
