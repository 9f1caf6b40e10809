"""Predict the order in which a provider that balances failure domains removes its machines.

KubeadmControlPlane and version 0.6 of Sidero Labs' provider choose alike, and differ only in which machines they prefer
for their health.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from guards.kube.capi.control_planes.adapter import ControlPlaneMachine
from guards.shared.naming import DELETE_MACHINE

Preference = Callable[[ControlPlaneMachine], bool]


def predict_removal_order(
    machines: Sequence[ControlPlaneMachine],
    outdated: Mapping[str, tuple[str, ...]],
    domains: Sequence[str],
    health_preferences: Sequence[Preference],
) -> Iterator[str]:
    """Yield the Machine names in the order of their removal. Only the first is certain: successors resize the domains.

    The provider picks from the first group that is not empty: outdated machines with the annotation `delete-machine`,
    any with it, those of each of `health_preferences`, outdated ones, and all.
    """
    preferences: tuple[Preference, ...] = (
        lambda machine: DELETE_MACHINE in machine.annotation_keys and bool(outdated[machine.name]),
        lambda machine: DELETE_MACHINE in machine.annotation_keys,
        *health_preferences,
        lambda machine: bool(outdated[machine.name]),
    )
    remaining = [machine for machine in machines if not machine.deleting]
    remaining.sort(key=lambda machine: (machine.created_at, machine.name))
    while remaining:
        groups = (list(filter(is_preferred, remaining)) for is_preferred in preferences)
        chosen = _pick_from_fullest_domain(next(filter(None, groups), remaining), remaining, domains)
        remaining.remove(chosen)
        yield chosen.name


def _pick_from_fullest_domain(
    candidates: list[ControlPlaneMachine], machines: Collection[ControlPlaneMachine], domains: Sequence[str]
) -> ControlPlaneMachine:
    """Return the oldest candidate in the failure domain that the provider shrinks next.

    If several domains tie, choose the last one listed, which Cluster API's `PickMost` picks most often. It picks at
    random (by Go's map order) at each reconcile, so its choice matches this one after a few attempts.
    """
    for machine in candidates:
        if machine.failure_domain not in domains:
            return machine  # machines that are in none of the Cluster's domains go first

    candidate_counts = Counter(machine.failure_domain for machine in candidates)
    machine_counts = Counter(machine.failure_domain for machine in machines)

    def removal_priority(domain: str) -> tuple[int, int, int]:
        return candidate_counts[domain], machine_counts[domain], domains.index(domain)

    fullest = max(candidate_counts, key=removal_priority)
    return next(machine for machine in candidates if machine.failure_domain == fullest)
