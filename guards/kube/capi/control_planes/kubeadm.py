"""The adapter for KubeadmControlPlane (KCP), for Cluster API 1.9 and later.

KCP reports in each Machine's UpToDate condition whether it will replace that Machine. The conditions can lag behind the
spec, so the adapter also reports when they cannot be trusted yet.

KCP chooses which Machine it removes next, so this module repeats its logic: first a group of candidates, then the
failure domain with the most candidates, then the oldest candidate in that domain.

Sources: controlplane/kubeadm in Cluster API 1.14 (scale.go, preflight.go, control_plane.go), and util/failuredomains.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import timedelta

from guards.kube.access import BOOTSTRAP_GROUP, CONTROL_PLANE_GROUP, Kind
from guards.kube.capi.conditions import (
    CONDITIONS_PATH,
    MAX_REASON_CHARS,
    MISSING_CONDITION,
    Condition,
    conditions_by_type,
    flatten_message,
    scaling_blocked_reason,
)
from guards.kube.capi.control_planes.adapter import (
    Adapter,
    Assessment,
    ControlPlane,
    ControlPlaneMachine,
    ControlPlaneState,
    DeleteGate,
)
from guards.kube.capi.control_planes.removal_order import predict_removal_order
from guards.kube.capi.fingerprints import kubeadm_config_hash
from guards.kube.capi.templates import parse_reference
from guards.kube.fields import get_dict, get_int, get_time, require_str
from guards.kube.ports import Object
from guards.shared import releases
from guards.shared.values import Ready

_ETCD_HEALTHY = "EtcdClusterHealthy"
_COMPONENTS_HEALTHY = "ControlPlaneComponentsHealthy"
_CONFIG_PATH = ("spec", "kubeadmConfigSpec")
_EXTERNAL_ETCD_PATH = (*_CONFIG_PATH, "clusterConfiguration", "etcd", "external")
_ROLLOUT_BEFORE_PATH = {"v1beta2": ("spec", "rollout", "before"), "v1beta1": ("spec", "rolloutBefore")}

_BOOTSTRAP_VERSIONS = ("v1beta2", "v1beta1")

_ETCD_MEMBER_HEALTHY = "EtcdMemberHealthy"
_MACHINE_HEALTH = (
    "APIServerPodHealthy",
    "ControllerManagerPodHealthy",
    "SchedulerPodHealthy",
    "EtcdPodHealthy",
    _ETCD_MEMBER_HEALTHY,
)
_MIN_REMAINING_MACHINES = 2  # the quorum of three members, the smallest etcd cluster that survives the loss of one


@dataclass(frozen=True, kw_only=True)
class KubeadmAdapter(Adapter):
    """The adapter for KubeadmControlPlane. It reads KCP's UpToDate condition instead of comparing configurations."""

    def read(self, control_plane: Object) -> ControlPlaneState:
        conditions = conditions_by_type(control_plane, CONDITIONS_PATH[self.version])
        has_external_etcd = bool(get_dict(control_plane, *_EXTERNAL_ETCD_PATH))
        health_types = (_COMPONENTS_HEALTHY,) if has_external_etcd else (_ETCD_HEALTHY, _COMPONENTS_HEALTHY)
        health_conditions = {name: conditions.get(name, MISSING_CONDITION) for name in health_types}

        # Find out whether KCP has seen the current spec. status.observedGeneration cannot show that, because it lags
        # while the gate holds a removal. Use the condition that KCP sets right after the Machines' UpToDate instead.
        generation = get_int(control_plane, "metadata", "generation")
        has_seen_current_spec = health_conditions[_COMPONENTS_HEALTHY].observed_generation == generation
        stale_reason = ""
        if not has_seen_current_spec:
            stale_reason = f"its controller has not compared the machines with generation {generation} yet"

        is_etcd_healthy = has_external_etcd or health_conditions[_ETCD_HEALTHY].status is Ready.TRUE
        expiry_days = get_int(control_plane, *_ROLLOUT_BEFORE_PATH[self.version], "certificatesExpiryDays") or 0
        return ControlPlaneState(
            version=require_str(control_plane, *self.version_path),
            infrastructure=parse_reference(control_plane, *self.infrastructure_path),
            etcd_healthy=has_seen_current_spec and is_etcd_healthy,
            health_problems=tuple(_health_problems(health_conditions)),
            blocked_reason=scaling_blocked_reason(control_plane, self.version),
            config_hash=kubeadm_config_hash(get_dict(control_plane, *_CONFIG_PATH)),
            rollout_after=get_time(control_plane, *self.rollout_after_path),
            stale_reason=stale_reason,
            rolling_out=conditions.get("RollingOut", MISSING_CONDITION).status is Ready.TRUE,
            external_etcd=has_external_etcd,
            rotates_before=timedelta(days=min(expiry_days, timedelta.max.days)),  # the API sets no maximum
        )

    def assess(self, control_plane: ControlPlane) -> Assessment:
        machines = control_plane.machines
        outdated_reasons = {machine.name: _why_outdated(machine, control_plane) for machine in machines}
        order = predict_removal_order(
            machines,
            outdated_reasons,
            control_plane.failure_domains,
            health_preferences=[lambda machine: bool(outdated_reasons[machine.name]) and _is_unhealthy(machine)],
        )
        return Assessment(
            outdated_reasons,
            unknown=tuple(_reasons_for_uncertainty(control_plane)),
            removal_order=tuple(order),
            expendable=tuple(machine.name for machine in machines if _is_expendable(machine, control_plane)),
        )


KUBEADM = KubeadmAdapter(
    provider="kubeadm",
    component=releases.CLUSTER_API,
    kind=Kind("KubeadmControlPlane", CONTROL_PLANE_GROUP, "kubeadmcontrolplanes", ("v1beta2",)),
    bootstrap=Kind("KubeadmConfig", BOOTSTRAP_GROUP, "kubeadmconfigs", _BOOTSTRAP_VERSIONS),
    bootstrap_template=Kind("KubeadmConfigTemplate", BOOTSTRAP_GROUP, "kubeadmconfigtemplates", _BOOTSTRAP_VERSIONS),
    compares_origins=False,  # the UpToDate condition shows which Machines are outdated
    strategy_path=("spec", "rollout", "strategy"),
    infrastructure_path=("spec", "machineTemplate", "spec", "infrastructureRef"),
    rollout_after_path=("spec", "rollout", "after"),
    config_path=_CONFIG_PATH,
    image="kubeadm-control-plane-controller",
    gate=DeleteGate(hook="pre-terminate.delete.hook.machine.cluster.x-k8s.io/kcp-cleanup"),
    remediable=False,
    remediates_itself=True,
    event="kcp",
    labelled=False,
)
KUBEADM_V1BETA1 = replace(
    KUBEADM,
    exported=False,
    kind=replace(KUBEADM.kind, versions=("v1beta1",)),
    strategy_path=("spec", "rolloutStrategy"),
    infrastructure_path=("spec", "machineTemplate", "infrastructureRef"),
    rollout_after_path=("spec", "rolloutAfter"),
)


def _health_problems(conditions: Mapping[str, Condition]) -> Iterator[str]:
    for name, condition in conditions.items():
        if condition.is_present and condition.status is not Ready.TRUE:
            detail = flatten_message(condition.message or condition.reason, MAX_REASON_CHARS)
            yield f"{name} is {condition.status}: {detail}"


def _why_outdated(machine: ControlPlaneMachine, control_plane: ControlPlane) -> tuple[str, ...]:
    """Return why KCP will replace the Machine. Empty if it is up to date.

    The version and rollout.after are also compared here, because the UpToDate condition lags by one reconcile.
    """
    desired = control_plane.state
    up_to_date = machine.condition("UpToDate")
    if machine.version != desired.version:
        return (f"version {machine.version or 'absent'}, wanted {desired.version}",)
    if desired.rollout_after and machine.created_at < desired.rollout_after < control_plane.now:
        return (f"older than rollout.after {desired.rollout_after:%Y-%m-%dT%H:%M:%SZ}",)

    # The reason Updating means an in-place update or a kubelet of another version. Neither causes a replacement.
    if up_to_date.status is Ready.FALSE and up_to_date.reason != "Updating":
        return (flatten_message(up_to_date.message, MAX_REASON_CHARS) or "UpToDate is False",)
    return ()


def _reasons_for_uncertainty(control_plane: ControlPlane) -> Iterator[str]:
    """Yield the reasons why the UpToDate conditions may not show every outdated Machine."""
    up_to_date_by_name = {machine.name: machine.condition("UpToDate").status for machine in control_plane.machines}
    if control_plane.state.stale_reason:
        yield control_plane.state.stale_reason
    for machine in control_plane.machines:
        if machine.has_node and not machine.deleting and up_to_date_by_name[machine.name] is Ready.UNKNOWN:
            yield f"Machine {machine.name} has no UpToDate condition, which Cluster API writes since 1.9"
    if control_plane.state.rolling_out and Ready.FALSE not in up_to_date_by_name.values():
        yield "RollingOut is True, but no Machine has UpToDate False"


def _is_unhealthy(machine: ControlPlaneMachine) -> bool:
    return any(machine.condition(condition_type).status is Ready.FALSE for condition_type in _MACHINE_HEALTH)


def _is_expendable(machine: ControlPlaneMachine, control_plane: ControlPlane) -> bool:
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
