"""Predict which Machine a KubeadmControlPlane (KCP) removes next, and whether etcd can spare it.

KCP makes the choice, so this module repeats its logic: first a group of candidates, then the failure domain with the
most candidates, then the oldest candidate in that domain.

Sources: controlplane/kubeadm in Cluster API 1.14 (scale.go, preflight.go, control_plane.go), and util/failuredomains.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping

from guards.kube.capi.control_planes.adapter import (
    ControlPlane,
    ControlPlaneMachine,
)
from guards.shared.naming import DELETE_MACHINE
from guards.shared.values import Ready

_ETCD_MEMBER_HEALTHY = "EtcdMemberHealthy"
_MACHINE_HEALTH = (
    "APIServerPodHealthy",
    "ControllerManagerPodHealthy",
    "SchedulerPodHealthy",
    "EtcdPodHealthy",
    _ETCD_MEMBER_HEALTHY,
)
_MIN_REMAINING_MACHINES = 2
"""The quorum of three members, which is the smallest etcd cluster that survives the loss of one."""


def predict_removal_order(control_plane: ControlPlane, outdated: Mapping[str, tuple[str, ...]]) -> Iterator[str]:
    """Yield the Machine names in KCP's removal order.

    Only the first is certain: replacements resize the failure domains.
    """
    remaining = [machine for machine in control_plane.machines if not machine.deleting]
    remaining.sort(key=lambda machine: (machine.created_at, machine.name))
    while remaining:
        candidates = _removal_candidates(remaining, outdated)
        chosen = _pick_from_fullest_domain(candidates, remaining, tuple(control_plane.failure_domains))
        remaining.remove(chosen)
        yield chosen.name


def _removal_candidates(
    machines: list[ControlPlaneMachine], outdated: Mapping[str, tuple[str, ...]]
) -> list[ControlPlaneMachine]:
    """Return the group from which KCP picks: the first one, in its order of preference, that is not empty."""
    outdated_machines = [machine for machine in machines if outdated[machine.name]]
    marked_for_deletion = [machine for machine in machines if DELETE_MACHINE in machine.annotation_keys]
    groups_by_preference = (
        [machine for machine in marked_for_deletion if outdated[machine.name]],
        marked_for_deletion,
        [machine for machine in outdated_machines if _is_unhealthy(machine)],
        outdated_machines,
    )
    for group in groups_by_preference:
        if group:
            return group
    return machines


def _is_unhealthy(machine: ControlPlaneMachine) -> bool:
    return any(machine.condition(condition_type).status is Ready.FALSE for condition_type in _MACHINE_HEALTH)


def _pick_from_fullest_domain(
    candidates: list[ControlPlaneMachine], machines: Collection[ControlPlaneMachine], domains: tuple[str, ...]
) -> ControlPlaneMachine:
    """Return the oldest candidate in the failure domain that KCP shrinks next.

    If several domains tie, choose the last one listed, which KCP picks most often. KCP picks at random (by Go's map
    order) at each reconcile, so its choice matches this one after a few attempts.
    """
    for machine in candidates:
        if machine.failure_domain not in domains:
            return machine  # KCP first removes machines that are in none of the Cluster's domains

    candidate_counts = Counter(machine.failure_domain for machine in candidates)
    machine_counts = Counter(machine.failure_domain for machine in machines)

    def removal_priority(domain: str) -> tuple[int, int, int]:
        return candidate_counts[domain], machine_counts[domain], domains.index(domain)

    fullest = max(candidate_counts, key=removal_priority)
    return next(machine for machine in candidates if machine.failure_domain == fullest)


def is_expendable(machine: ControlPlaneMachine, control_plane: ControlPlane) -> bool:
    """Return whether the control plane can safely lose this Machine.

    It needs at least two other Machines, whose etcd members must be healthy unless etcd is external. The Machine's own
    health is ignored, as in KubeadmControlPlane's preflight checks for a deletion.
    """
    peers = [peer for peer in control_plane.machines if peer is not machine]
    if len(peers) < _MIN_REMAINING_MACHINES or control_plane.state.stale_reason:
        return False
    if control_plane.state.external_etcd:
        return True
    return all(peer.condition(_ETCD_MEMBER_HEALTHY).status is Ready.TRUE for peer in peers)
