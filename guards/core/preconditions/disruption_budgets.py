"""Find the Nodes that cannot be drained because of a PodDisruptionBudget, by the rules of the Eviction API.

Cluster API drains a Node before it deletes the Machine, and retries a refused eviction. A budget that allows no
eviction right now is normal while pods restart. This module reports the cases that waiting cannot fix: a budget that
would never allow an eviction, and a pod that two budgets select.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import combinations

from guards.core.model import Machine, Pool, Ready
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.preconditions.eviction_model import FINISHED_PHASES, DisruptionBudget, DrainObstacle, Pod, PodIndex
from guards.core.preconditions.eviction_refusals import allows_eviction_now, find_permanent_refusal
from guards.shared.labels import Selector
from guards.shared.remedies import safe_remedy

DRAIN_LABEL = "cluster.x-k8s.io/drain"


def namespaces_to_inspect(budgets: Iterable[DisruptionBudget]) -> list[str]:
    """Return the namespaces whose pods must be listed to find out whether a drain would be blocked.

    These have a PodDisruptionBudget that currently allows no eviction, or two that may select the same pod.
    """
    namespaces = set()
    selectors_by_namespace: dict[str, list[Selector]] = {}
    for budget in budgets:
        if budget.selector is not None:
            selectors_by_namespace.setdefault(budget.namespace, []).append(budget.selector)
            if not allows_eviction_now(budget):
                namespaces.add(budget.namespace)

    for namespace, selectors in selectors_by_namespace.items():
        if any(first.may_overlap(second) for first, second in combinations(selectors, 2)):
            namespaces.add(namespace)
    return sorted(namespaces)


def find_drain_obstacles(budgets: Sequence[DisruptionBudget], pods: Sequence[Pod]) -> dict[DrainObstacle, set[str]]:
    """Return each PodDisruptionBudget problem that blocks a drain, with the names of the affected Nodes.

    `pods` must include all pods of the budgets' namespaces, because each budget is evaluated over all the pods that it
    selects.
    """
    index = PodIndex(pods)
    budgets_by_pod: defaultdict[Pod, list[DisruptionBudget]] = defaultdict(list)
    refusal_by_pod: dict[Pod, DrainObstacle] = {}
    for budget in sorted(budgets, key=str):
        selected = index.find_selected(budget)
        refusal = find_permanent_refusal(budget, selected, index)
        for pod in selected:
            budgets_by_pod[pod].append(budget)
            is_exempt = budget.always_evicts_unhealthy and not pod.is_ready
            if refusal and not is_exempt:
                refusal_by_pod[pod] = refusal

    blocked_nodes: dict[DrainObstacle, set[str]] = {}
    for pod in filter(_is_subject_to_budgets, pods):
        if obstacle := _find_overlap(budgets_by_pod[pod]) or refusal_by_pod.get(pod):
            blocked_nodes.setdefault(obstacle, set()).add(pod.node_name)
    return blocked_nodes


def _is_subject_to_budgets(pod: Pod) -> bool:
    """Return whether a PodDisruptionBudget applies to this pod during a drain.

    It does if Cluster API evicts the pod, and the Eviction API checks budgets for a pod in this state.
    """
    drain_behavior = pod.labels.get(DRAIN_LABEL, "").lower()
    opts_out = drain_behavior in ("skip", "wait-completed", "waitcompleted")
    if pod.is_mirror_pod or pod.controller_kind == "DaemonSet" or opts_out:
        return False  # Cluster API does not evict it
    is_inactive = pod.phase == "Pending" or pod.phase in FINISHED_PHASES
    return not (pod.is_terminating or is_inactive)


def _find_overlap(pod_budgets: Iterable[DisruptionBudget]) -> DrainObstacle | None:
    """Return an obstacle if more than one budget selects the pod."""
    names = sorted({str(first_name) for first_name in pod_budgets})
    if len(names) < 2:
        return None
    first_name, second_name = names[:2]
    cause = f"selects a pod that {second_name} selects too, and the Eviction API refuses such a pod"
    remedy = safe_remedy(f"delete {first_name} or {second_name}, or narrow its selector")
    return DrainObstacle(first_name, Status.FAILED, cause=cause, remedy=remedy)


def budget_outcomes(
    pool: Pool, drained: Sequence[Machine], blocked_nodes: Mapping[DrainObstacle, set[str]]
) -> Iterator[PreconditionOutcome]:
    """Yield an unmet precondition for machines that cannot be drained because of a PodDisruptionBudget.

    For each problem with a PodDisruptionBudget, report the first Ready machine that it blocks, and every blocked
    machine that is not Ready.
    """
    for obstacle in sorted(blocked_nodes, key=lambda obstacle: (obstacle.budget_name, obstacle.cause)):
        problem = f"PodDisruptionBudget {obstacle.budget_name} {obstacle.cause}"
        blocked = [machine for machine in drained if machine.node_name in blocked_nodes[obstacle]]
        ready = [machine for machine in blocked if machine.ready_status is Ready.TRUE]
        not_ready = [machine for machine in blocked if machine.ready_status is not Ready.TRUE]
        for machine in ready[:1] + not_ready:
            yield PreconditionOutcome(
                "disruption-budget",
                obstacle.status,
                pool_reference=pool.reference,
                object_name=obstacle.budget_name,
                message=f"{problem}, so Node {machine.node_name} cannot be drained",
                machine_name=machine.name,
                remedies=(obstacle.remedy,),
            )
