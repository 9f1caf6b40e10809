"""Decide whether one PodDisruptionBudget refuses evictions permanently, and say how to fix it.

For example, take `minAvailable: 2` and two healthy pods. If a third pod is restarting, a drain only has to wait. If
there is no third pod, neither of the two can ever be evicted.
"""

from collections.abc import Sequence

from guards.core.outcomes import Status
from guards.core.preconditions.eviction_model import FINISHED_PHASES, DisruptionBudget, DrainObstacle, Pod, PodIndex
from guards.shared.remedies import in_workload_cluster, inspection_remedy, safe_remedy


def allows_eviction_now(budget: DisruptionBudget) -> bool:
    return budget.is_status_current and budget.disruptions_allowed > 0


def find_permanent_refusal(budget: DisruptionBudget, selected: Sequence[Pod], index: PodIndex) -> DrainObstacle | None:
    """Return why the PodDisruptionBudget would allow no eviction even if all its pods were healthy.

    None if it would allow one.
    """
    name = str(budget)
    command = f"kubectl -n {budget.namespace} describe pdb {budget.name}"
    describe = in_workload_cluster(inspection_remedy(f"check {name}", command))
    if allows_eviction_now(budget):
        return None
    if budget.sync_failed:  # the controller then leaves observedGeneration as it was
        cause = "cannot be computed by its controller (SyncFailed)"
        return DrainObstacle(name, Status.FAILED, cause=cause, remedy=describe)
    if not budget.is_status_current:
        return DrainObstacle(name, Status.UNKNOWN, cause="has no status for its current spec yet", remedy=describe)
    if not budget.expected_pods:
        fix = safe_remedy(f"set minAvailable of {name} to a number")
        return DrainObstacle(name, Status.FAILED, cause="expects no pods and allows no eviction", remedy=fix)

    alive = [pod for pod in selected if pod.phase not in FINISHED_PHASES]
    unmanaged = sum(not pod.controller_kind for pod in alive)  # replica counts do not include these
    max_healthy = len(alive) if budget.has_absolute_min_available else budget.expected_pods + unmanaged
    if max_healthy > budget.desired_healthy:
        return None

    cause = f"requires {budget.desired_healthy} of {max_healthy} pods to stay healthy"
    advice = _advice_for_strict_budget(budget, alive, index)
    return DrainObstacle(name, Status.FAILED, cause=cause, remedy=safe_remedy(advice))


def _advice_for_strict_budget(budget: DisruptionBudget, selected: Sequence[Pod], index: PodIndex) -> str:
    """Return how to let a drain pass. Longhorn and CloudNativePG manage their own budgets, so their advice differs."""
    owners = {pod.controller_kind for pod in selected}
    waiver = f"disruption-budget/{budget.namespace}"
    if owners == {"InstanceManager"}:
        return (
            "Longhorn's operator lifts it during the drain unless the Node has a last replica, so add a `storage` "
            f"entry of kind longhorn, or waive {waiver}/instance-manager-* for all Nodes"
        )
    if owners == {"Cluster"} and budget.name.endswith("-primary"):
        database = budget.name.removesuffix("-primary")
        instances = index.find_by_label(budget.namespace, "cnpg.io/cluster", database)
        if sum(pod.controller_kind == "Cluster" for pod in instances) < 2:
            return (
                f"raise spec.instances of PostgreSQL Cluster {budget.namespace}/{database} to 2, so that it can switch "
                "over, or accept an outage and set its spec.enablePDB to false"
            )
        return (
            "CloudNativePG's operator lifts it by a switchover, so add a `storage` entry of kind cloudnativepg, or "
            f"waive {waiver}/*-primary"
        )
    return f"add a replica, or relax the budget {budget}"
