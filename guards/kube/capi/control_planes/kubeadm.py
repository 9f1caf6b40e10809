"""The adapter for KubeadmControlPlane (KCP), for Cluster API 1.9 and later.

`read` parses the KCP object alone into a `ControlPlaneState`. `assess` then gets that state together with the control
plane's Machines, its *members*, and answers four questions:

- Which members will KCP replace (`_why_outdated`)?
- Could that list be incomplete, for example because KCP has not seen the latest spec (`_reasons_for_uncertainty`)?
- In which order will they go (`_removal_order`)? KCP chooses, so this module repeats its logic: first a group of
  candidates, then the failure domain with the most candidates, then the oldest candidate in that domain.
- Which members can etcd spare (`_is_expendable`)?

Sources: controlplane/kubeadm in Cluster API 1.14 (scale.go, preflight.go, control_plane.go), and util/failuredomains.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import timedelta

from guards.kube.access import BOOTSTRAP_GROUP, CONTROL_PLANE_GROUP, Kind
from guards.kube.capi.causes import MAX_REASON_CHARS, flatten_message, scaling_blocked_reason
from guards.kube.capi.conditions import CONDITIONS_PATH, MISSING_CONDITION, Condition, conditions_by_type
from guards.kube.capi.control_planes.adapter import (
    Adapter,
    Assessment,
    ControlPlane,
    ControlPlaneMachine,
    ControlPlaneState,
    DeleteGate,
)
from guards.kube.capi.references import parse_reference
from guards.kube.fields import get_dict, get_int, get_time, require_str
from guards.kube.ports import Object
from guards.shared.naming import DELETE_MACHINE
from guards.shared.values import Ready

_ETCD_HEALTHY = "EtcdClusterHealthy"
_COMPONENTS_HEALTHY = "ControlPlaneComponentsHealthy"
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
_CONFIG_PATH = ("spec", "kubeadmConfigSpec")
_EXTERNAL_ETCD_PATH = (*_CONFIG_PATH, "clusterConfiguration", "etcd", "external")
_ROLLOUT_BEFORE_PATH = {"v1beta2": ("spec", "rollout", "before"), "v1beta1": ("spec", "rolloutBefore")}


@dataclass(frozen=True, kw_only=True)
class KubeadmAdapter(Adapter):
    """The adapter for KubeadmControlPlane. It reads KCP's UpToDate condition instead of comparing configurations."""

    def read(self, control_plane: Object) -> ControlPlaneState:
        conditions = conditions_by_type(control_plane, CONDITIONS_PATH[self.version])
        external_etcd = bool(get_dict(control_plane, *_EXTERNAL_ETCD_PATH))
        health_types = (_COMPONENTS_HEALTHY,) if external_etcd else (_ETCD_HEALTHY, _COMPONENTS_HEALTHY)
        health = {name: conditions.get(name, MISSING_CONDITION) for name in health_types}

        # Find out whether KCP has seen the current spec. status.observedGeneration cannot show that, because it lags
        # while the gate holds a removal. Use the condition that KCP sets right after the Machines' UpToDate instead.
        generation = get_int(control_plane, "metadata", "generation")
        is_current = health[_COMPONENTS_HEALTHY].observed_generation == generation
        stale_reason = ""
        if not is_current:
            stale_reason = f"its controller has not compared the machines with generation {generation} yet"

        is_etcd_healthy = external_etcd or health[_ETCD_HEALTHY].status is Ready.TRUE
        expiry_days = get_int(control_plane, *_ROLLOUT_BEFORE_PATH[self.version], "certificatesExpiryDays") or 0
        return ControlPlaneState(
            version=require_str(control_plane, *self.version_path),
            infrastructure=parse_reference(control_plane, *self.infrastructure_path),
            etcd_healthy=is_current and is_etcd_healthy,
            health_problems=tuple(_health_problems(health)),
            blocked_reason=scaling_blocked_reason(control_plane, self.version),
            rollout_after=get_time(control_plane, *self.rollout_after_path),
            stale_reason=stale_reason,
            rolling_out=conditions.get("RollingOut", MISSING_CONDITION).status is Ready.TRUE,
            external_etcd=external_etcd,
            rotates_before=timedelta(days=min(expiry_days, timedelta.max.days)),  # the API sets no maximum
        )

    def assess(self, control_plane: ControlPlane) -> Assessment:
        outdated = {member.name: _why_outdated(member, control_plane) for member in control_plane.machines}
        return Assessment(
            outdated,
            unknown=tuple(_reasons_for_uncertainty(control_plane)),
            removal_order=tuple(_removal_order(control_plane, outdated)),
            expendable=tuple(member.name for member in control_plane.machines if _is_expendable(member, control_plane)),
        )


def _health_problems(conditions: Mapping[str, Condition]) -> Iterator[str]:
    for name, condition in conditions.items():
        if condition.is_present and condition.status is not Ready.TRUE:
            detail = flatten_message(condition.message or condition.reason, MAX_REASON_CHARS)
            yield f"{name} is {condition.status}: {detail}"


def _status(member: ControlPlaneMachine, condition_type: str) -> Ready:
    return member.conditions.get(condition_type, MISSING_CONDITION).status


def _why_outdated(member: ControlPlaneMachine, control_plane: ControlPlane) -> tuple[str, ...]:
    """Return why KCP will replace the Machine. Empty if it is up to date.

    The version and rollout.after are also compared here, because the UpToDate condition lags by one reconcile.
    """
    desired = control_plane.state
    up_to_date = member.conditions.get("UpToDate", MISSING_CONDITION)
    if member.version != desired.version:
        return (f"version {member.version or 'absent'}, wanted {desired.version}",)
    if desired.rollout_after and member.created_at < desired.rollout_after < control_plane.now:
        return (f"older than rollout.after {desired.rollout_after:%Y-%m-%dT%H:%M:%SZ}",)

    # The reason Updating means an in-place update or a kubelet of another version. Neither causes a replacement.
    if up_to_date.status is Ready.FALSE and up_to_date.reason != "Updating":
        return (flatten_message(up_to_date.message, MAX_REASON_CHARS) or "UpToDate is False",)
    return ()


def _reasons_for_uncertainty(control_plane: ControlPlane) -> Iterator[str]:
    """Yield the reasons why the UpToDate conditions may not show every outdated Machine."""
    up_to_date = {member.name: _status(member, "UpToDate") for member in control_plane.machines}
    if control_plane.state.stale_reason:
        yield control_plane.state.stale_reason
    for member in control_plane.machines:
        if member.has_node and not member.deleting and up_to_date[member.name] is Ready.UNKNOWN:
            yield f"Machine {member.name} has no UpToDate condition, which Cluster API writes since 1.9"
    if control_plane.state.rolling_out and Ready.FALSE not in up_to_date.values():
        yield "RollingOut is True, but no Machine has UpToDate False"


def _is_expendable(member: ControlPlaneMachine, control_plane: ControlPlane) -> bool:
    """Return whether the control plane can safely lose this Machine.

    It needs at least two other Machines, whose etcd members must be healthy unless etcd is external. The Machine's own
    health is ignored, as in KubeadmControlPlane's preflight checks for a deletion.
    """
    peers = [peer for peer in control_plane.machines if peer is not member]
    if len(peers) < _MIN_REMAINING_MACHINES or control_plane.state.stale_reason:
        return False
    if control_plane.state.external_etcd:
        return True
    return all(_status(peer, _ETCD_MEMBER_HEALTHY) is Ready.TRUE for peer in peers)


def _removal_order(control_plane: ControlPlane, outdated: Mapping[str, tuple[str, ...]]) -> Iterator[str]:
    """Yield the Machine names in KCP's removal order.

    Only the first is certain: replacements resize the failure domains.
    """
    remaining = [member for member in control_plane.machines if not member.deleting]
    remaining.sort(key=lambda member: (member.created_at, member.name))
    while remaining:
        candidates = _removal_candidates(remaining, outdated)
        chosen = _pick_from_fullest_domain(candidates, remaining, tuple(control_plane.failure_domains))
        remaining.remove(chosen)
        yield chosen.name


def _removal_candidates(
    members: list[ControlPlaneMachine], outdated: Mapping[str, tuple[str, ...]]
) -> list[ControlPlaneMachine]:
    """Return the group from which KCP picks: the first one, in its order of preference, that is not empty."""
    outdated_members = [member for member in members if outdated[member.name]]
    marked_for_deletion = [member for member in members if DELETE_MACHINE in member.annotation_keys]
    groups_by_preference = (
        [member for member in marked_for_deletion if outdated[member.name]],
        marked_for_deletion,
        [member for member in outdated_members if _is_unhealthy(member)],
        outdated_members,
    )
    for group in groups_by_preference:
        if group:
            return group
    return members


def _is_unhealthy(member: ControlPlaneMachine) -> bool:
    return any(_status(member, condition_type) is Ready.FALSE for condition_type in _MACHINE_HEALTH)


def _pick_from_fullest_domain(
    eligible: list[ControlPlaneMachine], members: Collection[ControlPlaneMachine], domains: tuple[str, ...]
) -> ControlPlaneMachine:
    """Return the oldest eligible machine in the failure domain that KubeadmControlPlane (KCP) shrinks next.

    If several domains tie, choose the last one listed, which KCP picks most often. KCP picks at random (by Go's map
    order) at each reconcile, so its choice matches this one after a few attempts.
    """
    for member in eligible:
        if member.failure_domain not in domains:
            return member  # KCP first removes machines that are in none of the Cluster's domains

    eligible_counts = Counter(member.failure_domain for member in eligible)
    member_counts = Counter(member.failure_domain for member in members)

    def removal_priority(domain: str) -> tuple[int, int, int]:
        return eligible_counts[domain], member_counts[domain], domains.index(domain)

    fullest = max(eligible_counts, key=removal_priority)
    return next(member for member in eligible if member.failure_domain == fullest)


_BOOTSTRAP_VERSIONS = ("v1beta2", "v1beta1")

KUBEADM = KubeadmAdapter(
    provider="kubeadm",
    kind=Kind("KubeadmControlPlane", CONTROL_PLANE_GROUP, "kubeadmcontrolplanes", ("v1beta2",)),
    bootstrap=Kind("KubeadmConfig", BOOTSTRAP_GROUP, "kubeadmconfigs", _BOOTSTRAP_VERSIONS),
    bootstrap_template=Kind("KubeadmConfigTemplate", BOOTSTRAP_GROUP, "kubeadmconfigtemplates", _BOOTSTRAP_VERSIONS),
    compares_origins=False,  # the UpToDate condition shows which Machines are outdated
    strategy_path=("spec", "rollout", "strategy"),
    infrastructure_path=("spec", "machineTemplate", "spec", "infrastructureRef"),
    rollout_after_path=("spec", "rollout", "after"),
    config_path=_CONFIG_PATH,
    image="kubeadm-control-plane-controller",
    gate=DeleteGate(
        hook="pre-terminate.delete.hook.machine.cluster.x-k8s.io/kcp-cleanup",
        service_account="capi-kubeadm-control-plane-system/capi-kubeadm-control-plane-manager",
    ),
    remediable=False,  # a run does not reboot or delete its stuck machines
    remediates_itself=True,  # KCP deletes the Machines that fail a MachineHealthCheck
    event="kcp",  # the prefix of its event names in the EventSource
    labelled=False,  # the Sensor does not read the Cluster's name from a label
)
KUBEADM_V1BETA1 = replace(
    KUBEADM,
    kind=replace(KUBEADM.kind, versions=("v1beta1",)),
    strategy_path=("spec", "rolloutStrategy"),
    infrastructure_path=("spec", "machineTemplate", "infrastructureRef"),
    rollout_after_path=("spec", "rolloutAfter"),
)
