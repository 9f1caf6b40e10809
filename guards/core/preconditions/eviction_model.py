"""The facts about pods and PodDisruptionBudgets that decide whether a Node can be drained."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from guards.core.outcomes import Status
from guards.shared.labels import Selector
from guards.shared.remedies import Remedy

FINISHED_PHASES = ("Succeeded", "Failed")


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
    controller_kind: str
    """The kind of its controller; empty if it has none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DisruptionBudget:
    """A PodDisruptionBudget with the status that the disruption controller has written."""

    namespace: str
    name: str
    selector: Selector | None
    """The label selector of the PodDisruptionBudget. None if it has no selector, and so matches no pods."""
    has_absolute_min_available: bool
    """Whether `minAvailable` is an absolute number.

    Kubernetes then computes `status.expectedPods` from the existing pods, and not from their controllers' replica
    counts.
    """
    always_evicts_unhealthy: bool
    """`unhealthyPodEvictionPolicy` is AlwaysAllow."""
    is_status_current: bool
    """Whether the PodDisruptionBudget's status reflects its current spec (`observedGeneration` is up to date)."""
    sync_failed: bool
    expected_pods: int
    """`status.expectedPods`."""
    desired_healthy: int
    """`status.desiredHealthy`."""
    disruptions_allowed: int
    """`status.disruptionsAllowed`."""

    def selects(self, pod: Pod) -> bool:
        return pod.namespace == self.namespace and self.selector is not None and self.selector.matches(pod.labels)

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True)
class DrainObstacle:
    """A PodDisruptionBudget that blocks a pod's eviction no matter how long the drain waits."""

    budget_name: str
    status: Status
    cause: str
    remedy: Remedy


class PodIndex:
    """Looks up pods by namespace and label.

    Longhorn creates a budget for each Node, so testing every budget against every pod would be slow.
    """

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
        return [pod for pod in self._find_candidates(budget) if budget.selects(pod)]

    def _find_candidates(self, budget: DisruptionBudget) -> list[Pod]:
        """Return the pods that the budget may select: those with its rarest label, or else its whole namespace."""
        if not budget.selector or not budget.selector.match_labels:
            return self._by_namespace.get(budget.namespace, [])
        labels = budget.selector.match_labels
        pods_per_label = [self.find_by_label(budget.namespace, label, value) for label, value in labels.items()]
        return min(pods_per_label, key=len)
