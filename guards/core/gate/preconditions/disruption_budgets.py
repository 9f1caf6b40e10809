"""Find the Nodes that cannot be drained because of a PodDisruptionBudget, by the rules of the Eviction API.

Cluster API drains a Node before it deletes the Machine, and retries a refused eviction. A budget that allows no
eviction right now is normal while pods restart. This module reports the cases that waiting cannot fix: a budget that
would never allow an eviction, and a pod that two budgets select.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations

from guards.core.model import Machine, Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.shared.drain import DRAIN_LABEL
from guards.shared.labels import Selector
from guards.shared.messages.remedies import Remedy, in_workload_cluster, inspection_remedy, safe_remedy
from guards.shared.values import Ready

_FINISHED_PHASES = ("Succeeded", "Failed")


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)  # hashed by identity: two replicas can look alike
class Pod:
    """The properties of a pod that decide whether a drain can evict it."""

    namespace: str
    node_name: str
    labels: Mapping[str, str]
    phase: str
    is_ready: bool
    is_terminating: bool
    is_mirror_pod: bool
    controller_kind: str  # empty if it has no controller


@dataclass(frozen=True, slots=True, kw_only=True)
class DisruptionBudget:
    """A PodDisruptionBudget with the status that the disruption controller has written."""

    namespace: str
    name: str
    selector: Selector | None  # None matches no pods
    has_absolute_min_available: bool  # `expectedPods` then counts the existing pods, not their controllers' replicas
    always_evicts_unhealthy: bool  # `unhealthyPodEvictionPolicy` is AlwaysAllow
    is_status_current: bool  # by `observedGeneration`
    sync_failed: bool
    expected_pods: int
    desired_healthy: int
    disruptions_allowed: int

    @property
    def allows_eviction_now(self) -> bool:
        return self.is_status_current and self.disruptions_allowed > 0

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True)
class DrainObstacle:
    """A PodDisruptionBudget that blocks a pod's eviction no matter how long the drain waits."""

    budget_name: str
    status: Status
    cause: str
    remedy: Remedy


class _PodIndex:
    """Longhorn creates a budget for each Node, so testing every budget against every pod would be slow."""

    def __init__(self, pods: Iterable[Pod]) -> None:
        self._by_namespace: dict[str, list[Pod]] = {}
        self._by_label: dict[tuple[str, str, str], list[Pod]] = {}
        for pod in pods:
            self._by_namespace.setdefault(pod.namespace, []).append(pod)
            for label, value in pod.labels.items():
                self._by_label.setdefault((pod.namespace, label, value), []).append(pod)

    def find_by_label(self, namespace: str, label: str, value: str) -> list[Pod]:
        return self._by_label.get((namespace, label, value), [])

    def find_selected(self, budget: DisruptionBudget) -> list[Pod]:
        if budget.selector is None:
            return []
        # Only the pods with the budget's rarest label can match. Without a label, its whole namespace can.
        labels = budget.selector.match_labels
        pods_per_label = [self.find_by_label(budget.namespace, label, value) for label, value in labels.items()]
        candidates = min(pods_per_label, key=len, default=self._by_namespace.get(budget.namespace, []))
        return [pod for pod in candidates if budget.selector.matches(pod.labels)]


def namespaces_to_inspect(budgets: Iterable[DisruptionBudget]) -> list[str]:
    """Return the namespaces whose pods must be listed to find out whether a drain would be blocked.

    These have a PodDisruptionBudget that currently allows no eviction, or two that may select the same pod.
    """
    namespaces = set()
    selectors_by_namespace: dict[str, list[Selector]] = {}
    for budget in budgets:
        if budget.selector is not None:
            selectors_by_namespace.setdefault(budget.namespace, []).append(budget.selector)
            if not budget.allows_eviction_now:
                namespaces.add(budget.namespace)

    for namespace, selectors in selectors_by_namespace.items():
        if any(first.may_overlap(second) for first, second in combinations(selectors, 2)):
            namespaces.add(namespace)
    return sorted(namespaces)


def find_drain_obstacles(budgets: Sequence[DisruptionBudget], pods: Sequence[Pod]) -> dict[DrainObstacle, set[str]]:
    """Map each obstacle to the Nodes that it blocks. `pods` must have all pods of the budgets' namespaces."""
    index = _PodIndex(pods)
    budgets_by_pod: defaultdict[Pod, list[DisruptionBudget]] = defaultdict(list)
    refusal_by_pod: dict[Pod, DrainObstacle] = {}
    for budget in sorted(budgets, key=str):
        selected = index.find_selected(budget)
        refusal = _find_permanent_refusal(budget, selected, index)
        for pod in selected:
            budgets_by_pod[pod].append(budget)
            is_exempt = budget.always_evicts_unhealthy and not pod.is_ready
            if refusal and not is_exempt:
                refusal_by_pod[pod] = refusal

    blocked_nodes: dict[DrainObstacle, set[str]] = {}
    for pod in filter(_is_subject_to_budgets, pods):
        obstacle = _find_overlap(budgets_by_pod[pod]) or refusal_by_pod.get(pod)
        if obstacle:
            blocked_nodes.setdefault(obstacle, set()).add(pod.node_name)
    return blocked_nodes


def _is_subject_to_budgets(pod: Pod) -> bool:
    """Return whether Cluster API evicts the pod, and the Eviction API checks budgets for a pod in its state."""
    drain_behavior = pod.labels.get(DRAIN_LABEL, "").lower()
    opts_out = drain_behavior in ("skip", "wait-completed", "waitcompleted")
    if pod.is_mirror_pod or pod.controller_kind == "DaemonSet" or opts_out:
        return False  # Cluster API does not evict it
    is_inactive = pod.phase == "Pending" or pod.phase in _FINISHED_PHASES
    return not (pod.is_terminating or is_inactive)


def _find_overlap(pod_budgets: Iterable[DisruptionBudget]) -> DrainObstacle | None:
    """Return an obstacle if more than one budget selects the pod."""
    names = sorted({str(budget) for budget in pod_budgets})
    if len(names) < 2:
        return None
    first_name, second_name = names[:2]
    cause = f"selects a pod that {second_name} selects too, and the Eviction API refuses such a pod"
    remedy = safe_remedy(f"delete {first_name} or {second_name}, or narrow its selector")
    return DrainObstacle(first_name, Status.FAILED, cause=cause, remedy=remedy)


def _find_permanent_refusal(
    budget: DisruptionBudget, selected: Sequence[Pod], index: _PodIndex
) -> DrainObstacle | None:
    """Return why the budget would allow no eviction even if all its pods were healthy, or None if it would allow one.

    For example, take `minAvailable: 2` and two healthy pods. If a third pod is restarting, a drain only has to wait. If
    there is no third pod, neither of the two can ever be evicted.
    """
    name = str(budget)
    command = f"kubectl -n {budget.namespace} describe pdb {budget.name}"
    describe = in_workload_cluster(inspection_remedy(f"check {name}", command))
    if budget.allows_eviction_now:
        return None
    if budget.sync_failed:  # the controller then leaves observedGeneration as it was
        cause = "cannot be computed by its controller (SyncFailed)"
        return DrainObstacle(name, Status.FAILED, cause=cause, remedy=describe)
    if not budget.is_status_current:
        return DrainObstacle(name, Status.UNKNOWN, cause="has no status for its current spec yet", remedy=describe)
    if not budget.expected_pods:
        fix = safe_remedy(f"set minAvailable of {name} to a number")
        return DrainObstacle(name, Status.FAILED, cause="expects no pods and allows no eviction", remedy=fix)

    alive = [pod for pod in selected if pod.phase not in _FINISHED_PHASES]
    unmanaged = sum(not pod.controller_kind for pod in alive)  # replica counts do not include these
    max_healthy = len(alive) if budget.has_absolute_min_available else budget.expected_pods + unmanaged
    if max_healthy > budget.desired_healthy:
        return None

    cause = f"requires {budget.desired_healthy} of {max_healthy} pods to stay healthy"
    advice = _advice_for_strict_budget(budget, alive, index)
    return DrainObstacle(name, Status.FAILED, cause=cause, remedy=safe_remedy(advice))


def _advice_for_strict_budget(budget: DisruptionBudget, selected: Sequence[Pod], index: _PodIndex) -> str:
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


def budget_outcomes(
    pool: Pool, drained: Sequence[Machine], blocked_nodes: Mapping[DrainObstacle, set[str]]
) -> Iterator[PreconditionOutcome]:
    """For each obstacle, report the first Ready machine that it blocks, and every blocked one that is not Ready."""
    for obstacle in sorted(blocked_nodes, key=lambda obstacle: (obstacle.budget_name, obstacle.cause)):
        problem = f"PodDisruptionBudget {obstacle.budget_name} {obstacle.cause}"
        ready = []
        not_ready = []
        for machine in drained:
            if machine.node_name not in blocked_nodes[obstacle]:
                continue
            if machine.ready_status is Ready.TRUE:
                ready.append(machine)
            else:
                not_ready.append(machine)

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
