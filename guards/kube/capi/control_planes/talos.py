"""The adapter for TalosControlPlane v1alpha3, which version 0.5 of Sidero Labs' provider reconciles."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import datetime

from guards.kube.access import TALOS_CONFIG, TALOS_CONFIG_TEMPLATE, TALOS_CONTROL_PLANE, Kind
from guards.kube.capi.conditions import MAX_REASON_CHARS, control_plane_blocked_reason, get_condition
from guards.kube.capi.control_planes.adapter import (
    Adapter,
    AnnotationGate,
    Assessment,
    ControlPlane,
    ControlPlaneMachine,
    ControlPlaneState,
)
from guards.kube.capi.fingerprints import (
    find_empty_field_mismatches,
    hash_json,
    talos_config_differences,
    talos_fingerprints,
)
from guards.kube.capi.templates import describe_mismatch, parse_reference
from guards.kube.fields import get_dict, get_int, get_list, get_str, require_str
from guards.kube.ports import Object
from guards.shared import releases
from guards.shared.messages.text import printable
from guards.shared.values import Ready

MACHINE_TEMPLATE_REFERENCE = ("spec", "machineTemplate", "spec", "infrastructureRef")
"""Where the API versions after v1alpha3 refer to the infrastructure template."""
_CONFIG_PATH = ("spec", "controlPlaneConfig", "controlplane")
_CONDITIONS_PATH = ("status", "conditions")
_UP_TO_DATE = "MachinesSpecUpToDate"
_ETCD_CONDITIONS = ("EtcdClusterHealthy", "EtcdClusterHealthyCondition")


@dataclass(frozen=True, kw_only=True)
class TalosAdapter(Adapter):
    """The adapter for Sidero Labs' TalosControlPlane.

    The provider removes machines with the delete-machine annotation first, then outdated ones, then the oldest. It
    writes no UpToDate condition, so this class reimplements its test for outdated machines.
    """

    required_reference_fields: tuple[str, ...] = ("apiVersion", "kind", "name")
    """The fields that the control plane's reference to its infrastructure template must have."""

    def read(self, control_plane: Object) -> ControlPlaneState:
        for field in self.required_reference_fields:
            require_str(control_plane, *self.infrastructure_path, field)
        config = talos_fingerprints(get_dict(control_plane, *_CONFIG_PATH))
        return ControlPlaneState(
            version=require_str(control_plane, *self.version_path),
            infrastructure=parse_reference(control_plane, *self.infrastructure_path),
            etcd_healthy=_is_etcd_healthy(control_plane),
            etcd_unhealthy_since=_etcd_unhealthy_since(control_plane),
            health_problems=tuple(_health_problems(control_plane)),
            blocked_reason=control_plane_blocked_reason(control_plane),
            config=config,
            config_hash=hash_json(config.hash_by_field),
            stale_reason=_why_condition_is_stale(control_plane),
            rolling_out=get_condition(control_plane, _CONDITIONS_PATH, _UP_TO_DATE).status is Ready.FALSE,
            is_converted=bool(get_dict(control_plane, "status", "v1beta2Status")),
        )

    def assess(self, control_plane: ControlPlane) -> Assessment:
        desired = control_plane.state
        outdated = {machine.name: tuple(_why_outdated(machine, desired)) for machine in control_plane.machines}
        if not control_plane.has_configs:
            return _assess_by_conditions(control_plane, outdated)

        empty_fields = _describe_empty_field_mismatches(control_plane)
        if not empty_fields:
            return Assessment(outdated)

        note = (
            f"TalosControlPlane {control_plane.name}: {empty_fields} is empty on one side and absent on the other "
            "(here and in the TalosConfigs of its machines): the provider treats this as a change and would replace "
            "every machine again and again; leave the field out of the TalosControlPlane"
        )
        why_unknown = f"the provider always treats an empty {empty_fields} as a change"
        return Assessment(outdated, notes=(note,), unknown=(why_unknown,))

    def why_reconcile_may_end_early(self, template: Object | None, cluster_uid: str) -> str:
        """Each reconcile first makes the Cluster an owner of the template.

        If that fails, the provider still reports the generation as observed, keeps its conditions, and retries ever
        more rarely. Its status does not show the failure.
        """
        if template is None:
            return "does not exist, so the provider compares no machines; next: restore it"
        if not any(get_str(owner, "uid") == cluster_uid for owner in get_list(template, "metadata", "ownerReferences")):
            return (
                "is not owned by the Cluster, so the provider may not have compared its machines; "
                "next: change an annotation of the control plane to make it retry, and read its log"
            )
        return ""


TALOS = TalosAdapter(
    provider="talos",
    component=releases.TALOS_CONTROL_PLANE,
    finalizer="talos.controlplane.cluster.x-k8s.io",
    kind=TALOS_CONTROL_PLANE,
    bootstrap=TALOS_CONFIG,
    bootstrap_template=TALOS_CONFIG_TEMPLATE,
    compares_origins=True,
    strategy_path=("spec", "rolloutStrategy"),
    infrastructure_path=("spec", "infrastructureTemplate"),
    config_path=_CONFIG_PATH,
    immutable_bootstrap=True,
    image="cluster-api-control-plane-talos-controller",
    gate=AnnotationGate(),
    remediable=True,
    backs_off=False,
    event="tcp",
)


def at_version(kind: Kind, version: str) -> Kind:
    return replace(kind, versions=(version,))


def _is_etcd_healthy(control_plane: Object) -> bool:
    """Return whether etcd's health is reported, and is True under each name that the condition has."""
    statuses = set()
    for name in _ETCD_CONDITIONS:
        health = get_condition(control_plane, _CONDITIONS_PATH, name)
        if health.is_present:
            statuses.add(health.status)
    return statuses == {Ready.TRUE}


def _etcd_unhealthy_since(control_plane: Object) -> datetime | None:
    conditions = (get_condition(control_plane, _CONDITIONS_PATH, name) for name in _ETCD_CONDITIONS)
    return next((each.last_transition_at for each in conditions if each.status is Ready.FALSE), None)


def _health_problems(control_plane: Object) -> Iterator[str]:
    """Yield a message for each health condition that is False. They must recover before the rollout is complete.

    Unhealthy etcd also makes the provider stop the rollout.
    """
    for condition_type in ("EtcdClusterHealthy", "ControlPlaneComponentsHealthy"):
        for name in (condition_type, f"{condition_type}Condition"):
            health = get_condition(control_plane, _CONDITIONS_PATH, name)
            if health.status is Ready.FALSE:
                yield f"{name} is False: {printable(health.message or health.reason, MAX_REASON_CHARS)}"


def _why_outdated(machine: ControlPlaneMachine, desired: ControlPlaneState) -> Iterator[str]:
    """Yield how the Machine differs from the control plane's spec.

    As in the provider, a missing TalosConfig or infrastructure machine counts as equal.
    """
    if machine.version != desired.version:
        yield f"version {machine.version or 'absent'}, wanted {desired.version}"
    if machine.source_template is not None and machine.source_template != desired.infrastructure:
        yield f"infrastructure {describe_mismatch(machine.source_template, desired.infrastructure)}"
    if machine.config_hashes is not None and desired.config is not None:
        yield from talos_config_differences(machine.config_hashes, desired.config)


def _why_condition_is_stale(control_plane: Object) -> str:
    """Return why `MachinesSpecUpToDate` may not describe the present spec, or "".

    The condition is absent until the first rollout. The provider sets it in the same pass as etcd's condition.
    """
    generation = get_int(control_plane, "metadata", "generation")
    is_reconciled = any(get_condition(control_plane, _CONDITIONS_PATH, name).is_present for name in _ETCD_CONDITIONS)
    if not is_reconciled or get_int(control_plane, "status", "observedGeneration") != generation:
        return f"the provider has not yet compared its machines with generation {generation}"
    if get_str(control_plane, "spec", "rolloutStrategy", "type") == "OnDelete":
        return "the provider reports no outdated machines under the strategy OnDelete"

    condition = get_condition(control_plane, _CONDITIONS_PATH, _UP_TO_DATE)
    if condition.is_present and (
        condition.status is Ready.UNKNOWN or condition.observed_generation not in (None, generation)
    ):
        return f"the provider has not updated {_UP_TO_DATE} for generation {generation}"
    return ""


def _assess_by_conditions(control_plane: ControlPlane, differences: dict[str, tuple[str, ...]]) -> Assessment:
    """Assess the control plane without its TalosConfigs. `differences` are those of version and template.

    Sidero Labs' provider reports only whether any machine is outdated. If nothing else explains that, the machines
    that are older than the last change count as outdated. That is an estimate, so no permit may rest on it.
    """
    state = control_plane.state
    staying = [machine for machine in control_plane.machines if not machine.deleting]
    outdated = dict(differences)
    for machine in staying:
        if machine.condition("UpToDate").status is Ready.FALSE and not outdated[machine.name]:
            outdated[machine.name] = ("UpToDate is False",)

    if state.stale_reason:
        return Assessment(outdated, unknown=(state.stale_reason,))
    if state.rolling_out and not any(outdated[machine.name] for machine in staying):
        changed_at = control_plane.spec_changed_at
        older = [machine for machine in staying if changed_at and machine.created_at <= changed_at]
        outdated |= {machine.name: (f"{_UP_TO_DATE} is False",) for machine in older or staying}
    return Assessment(outdated)


def _describe_empty_field_mismatches(control_plane: ControlPlane) -> str:
    """Return the config fields that are empty in the control plane and absent in a TalosConfig, or vice versa."""
    desired = control_plane.state.config
    if desired is None:
        return ""

    paths: set[str] = set()
    for machine in control_plane.machines:
        if not machine.deleting and machine.config_hashes is not None:
            paths |= find_empty_field_mismatches(machine.config_hashes, desired)
    return ", ".join(f"controlPlaneConfig.{path}" for path in sorted(paths))
