"""The adapter for TalosControlPlane v1beta1, which the sidero-community provider (v0.9) reconciles.

This provider detects outdated machines in the same way as the siderolabs provider. To remove a machine, it first
deletes the Machine, and then removes the etcd member in a pre-terminate hook after the drain. Source:
controllers/{scale,preterminate}.go of that provider.
"""

from dataclasses import dataclass, replace

from guards.kube.access import EVENT, Kind
from guards.kube.capi.control_planes.adapter import Assessment, ControlPlane, ControlPlaneMachine, DeleteGate
from guards.kube.capi.control_planes.talos import TALOS, TalosAdapter
from guards.kube.capi.control_planes.talos_community_deletion import CLEANUP_HOOK, assess_deletion, is_at_hook

_INFRASTRUCTURE_PATH = ("spec", "machineTemplate", "spec", "infrastructureRef")


@dataclass(frozen=True, kw_only=True)
class TalosCommunityAdapter(TalosAdapter):
    """The adapter for the community Talos control-plane provider.

    It checks that each Machine has the provider's pre-terminate hook, which removes the etcd member. Before v0.9 the
    hook can be missing. The provider then removes the etcd member before it deletes the Machine, and the gate cannot
    block that.
    """

    @property
    def granted(self) -> tuple[Kind, ...]:
        return (*super().granted, EVENT)

    def assess(self, control_plane: ControlPlane) -> Assessment:
        deletions = tuple(assess_deletion(machine, control_plane) for machine in control_plane.machines)
        return replace(super().assess(control_plane), deletions=deletions, ungated=_why_ungated(control_plane))

    def explaining_event(self, machine: ControlPlaneMachine) -> str:
        return "EtcdQuorumAtRisk" if is_at_hook(machine) else ""


def _why_ungated(control_plane: ControlPlane) -> str:
    """Return why the gate cannot protect etcd, or "" if every remaining Machine has the pre-terminate hook."""
    remaining = [machine for machine in control_plane.machines if not machine.deleting]
    unhooked = [machine.name for machine in remaining if CLEANUP_HOOK not in machine.annotation_keys]
    if not unhooked:
        return ""
    return (
        f"the annotation {CLEANUP_HOOK} is missing on {', '.join(unhooked)}, so the provider may remove an etcd "
        "member before the gate can hold it; run the provider at v0.9, "
        "or at v0.8 with --enable-machine-pre-terminate-hook"
    )


def _v1beta1(kind: Kind) -> Kind:
    return replace(kind, versions=("v1beta1",))


TALOS_COMMUNITY = TalosCommunityAdapter(
    provider="talos-community",
    kind=_v1beta1(TALOS.kind),
    bootstrap=_v1beta1(TALOS.bootstrap),
    bootstrap_template=_v1beta1(TALOS.bootstrap_template),
    compares_origins=True,
    strategy_path=TALOS.strategy_path,
    infrastructure_path=_INFRASTRUCTURE_PATH,
    required_reference_fields=("apiGroup", "kind", "name"),
    config_path=TALOS.config_path,
    immutable=((*_INFRASTRUCTURE_PATH, "apiGroup"), (*_INFRASTRUCTURE_PATH, "kind")),
    immutable_bootstrap=True,
    image=TALOS.image,
    gate=DeleteGate(hook=CLEANUP_HOOK, service_account="cacppt-system/default"),
    remediable=True,
    remediates_itself=True,  # releases after v0.9 do
    event=TALOS.event,
)
