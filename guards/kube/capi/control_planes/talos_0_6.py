"""The adapter for TalosControlPlane v1beta1, as version 0.6 of Sidero Labs' provider reconciles it.

Like 0.5, it sets `etcd-leaving` before it removes an etcd member, so the same gate holds it. It differs in five ways:

- It chooses its next machine by health and by failure domain.
- It backs off after a rejected write, where 0.5 retries every 10 s.
- It takes `etcd-leaving` away again if the member is still listed, and then starts over.
- It goes on without its infrastructure template, which it needs only to create a machine.
- It removes a machine that a MachineHealthCheck has marked, by the same gated write.

The marked Machine's condition does not show such an attempt: its reason is `RemediationDeferred`, as for any other
delay. But the provider names the Machine in an annotation of the control plane, once its checks of etcd have passed.
If the gate rejects the write, it repeats those checks after a minute, and renews or removes the annotation.

Source: controllers/{scale,controlplane,remediation,taloscontrolplane_controller}.go of that provider, v0.6.0.
"""

import json
from dataclasses import dataclass, replace

from guards.kube.capi.control_planes.adapter import Assessment, ControlPlane, ControlPlaneState
from guards.kube.capi.control_planes.removal_order import Preference, predict_removal_order
from guards.kube.capi.control_planes.talos import MACHINE_TEMPLATE_REFERENCE, TALOS, TalosAdapter, at_version
from guards.kube.fields import get_annotation
from guards.kube.ports import Object

_REMEDIATION_IN_PROGRESS = "controlplane.cluster.x-k8s.io/remediation-in-progress"


@dataclass(frozen=True, kw_only=True)
class Talos06Adapter(TalosAdapter):
    """The adapter for version 0.6 of Sidero Labs' provider."""

    def read(self, control_plane: Object) -> ControlPlaneState:
        return replace(super().read(control_plane), remediation_target=_read_remediation_target(control_plane))

    def assess(self, control_plane: ControlPlane) -> Assessment:
        assessment = super().assess(control_plane)
        outdated = assessment.outdated
        unhealthy_first: tuple[Preference, ...] = (
            lambda machine: machine.is_marked_for_remediation and bool(outdated[machine.name]),
            lambda machine: machine.is_marked_for_remediation,
        )
        domains = control_plane.failure_domains or control_plane.all_failure_domains
        order = predict_removal_order(control_plane.machines, outdated, domains, unhealthy_first)
        # The annotation outlasts the machine's recovery by up to a minute. While it is there, no other machine goes.
        marked_names = {machine.name for machine in control_plane.machines if machine.is_marked_for_remediation}
        target = control_plane.state.remediation_target
        due = target if target in marked_names else ""
        due_first = sorted(order, key=lambda name: name != due)
        return replace(assessment, removal_order=tuple(due_first), remediation_due=due)

    def why_reconcile_may_end_early(self, template: Object | None, cluster_uid: str) -> str:
        return super().why_reconcile_may_end_early(template, cluster_uid) if template else ""


def _read_remediation_target(control_plane: Object) -> str:
    """Return the Machine that the provider's record names, or "". The provider rewrites or drops any other value."""
    try:
        record = json.loads(get_annotation(control_plane, _REMEDIATION_IN_PROGRESS) or "{}")
    except ValueError:
        return ""
    name = record.get("machine") if isinstance(record, dict) else None
    return name if isinstance(name, str) else ""


TALOS_0_6 = Talos06Adapter(
    provider=TALOS.provider,
    exported=False,
    component=TALOS.component,
    finalizer=TALOS.finalizer,
    kind=at_version(TALOS.kind, "v1beta1"),
    bootstrap=at_version(TALOS.bootstrap, "v1beta1"),
    bootstrap_template=at_version(TALOS.bootstrap_template, "v1beta1"),
    compares_origins=True,
    strategy_path=TALOS.strategy_path,
    infrastructure_path=MACHINE_TEMPLATE_REFERENCE,
    required_reference_fields=("apiGroup", "kind", "name"),
    config_path=TALOS.config_path,
    immutable_bootstrap=True,
    image=TALOS.image,
    gate=TALOS.gate,
    remediable=True,
    gates_remediation=True,
    withdraws_removals=True,
    event=TALOS.event,
)
