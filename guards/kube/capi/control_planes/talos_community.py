"""The adapters for TalosControlPlane v1beta1 and v1beta2, as the sidero-community provider reconciles them.

This provider detects outdated machines in the same way as the siderolabs provider. To remove a machine, it first
deletes the Machine. Cluster API drains the Node, and then waits at the provider's pre-terminate hook. The provider
removes the etcd member and releases the hook. If the removal would endanger the quorum, it waits, and says so in a
Kubernetes Event.

Source: controllers/{scale,preterminate}.go of that provider.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from operator import attrgetter

from guards.kube.access import EVENT, Kind
from guards.kube.capi.control_planes.adapter import Assessment, ControlPlane, ControlPlaneMachine, DeleteGate
from guards.kube.capi.control_planes.talos import MACHINE_TEMPLATE_REFERENCE, TALOS, TalosAdapter, at_version
from guards.shared import releases
from guards.shared.values import DeletionStage, MachineDeletion

CLEANUP_HOOK = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/tcp-cleanup"
_CLEANUP_STARTED_ANNOTATION = "controlplane.cluster.x-k8s.io/etcd-cleanup-observed-at"
_HOOK_REASON = "WaitingForPreTerminateHook"
_DRAIN_REASONS = ("DrainingNode", "WaitingForVolumeDetach")

_MAX_HOOK_DURATION = timedelta(minutes=3)
"""The 2 minutes that the provider needs to release its hook, plus one retry. A wait for etcd's quorum takes longer."""
_MAX_DELETION_DURATION = timedelta(minutes=15)
"""The limit for the whole deletion, if Cluster API does not record when it reached the pre-terminate hook."""
_MAX_EVENT_AGE = timedelta(minutes=36)
"""How long an Event's problem is assumed to persist. A recurring Event is rewritten only every 30 minutes."""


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
        deletions = tuple(_assess_deletion(machine, control_plane) for machine in control_plane.machines)
        return replace(super().assess(control_plane), deletions=deletions, ungated=_why_ungated(control_plane))

    def explaining_event(self, machine: ControlPlaneMachine) -> str:
        return "EtcdQuorumAtRisk" if _is_at_hook(machine) else ""


TALOS_COMMUNITY = TalosCommunityAdapter(
    provider="talos-community",
    component=releases.COMMUNITY_CONTROL_PLANE,
    finalizer=f"{TALOS.finalizer}/finalizer",
    kind=at_version(TALOS.kind, "v1beta1"),
    bootstrap=at_version(TALOS.bootstrap, "v1beta1"),
    bootstrap_template=at_version(TALOS.bootstrap_template, "v1beta1"),
    compares_origins=True,
    strategy_path=TALOS.strategy_path,
    infrastructure_path=MACHINE_TEMPLATE_REFERENCE,
    required_reference_fields=("apiGroup", "kind", "name"),
    config_path=TALOS.config_path,
    immutable=((*MACHINE_TEMPLATE_REFERENCE, "apiGroup"), (*MACHINE_TEMPLATE_REFERENCE, "kind")),
    immutable_bootstrap=True,
    image=TALOS.image,
    gate=DeleteGate(hook=CLEANUP_HOOK),
    remediable=True,
    remediates_itself=True,  # releases after v0.9 do
    event=TALOS.event,
)
TALOS_COMMUNITY_V1BETA2 = replace(  # since v0.13, with the same spec
    TALOS_COMMUNITY,
    exported=False,
    kind=at_version(TALOS.kind, "v1beta2"),
    bootstrap=at_version(TALOS.bootstrap, "v1beta2"),
    bootstrap_template=at_version(TALOS.bootstrap_template, "v1beta2"),
)


def _why_ungated(control_plane: ControlPlane) -> str:
    """Return why the gate cannot protect etcd, or "" if every remaining Machine has the pre-terminate hook."""
    unhooked = []
    for machine in control_plane.machines:
        if not machine.deleting and CLEANUP_HOOK not in machine.annotation_keys:
            unhooked.append(machine.name)
    if not unhooked:
        return ""
    return (
        f"the annotation {CLEANUP_HOOK} is missing on {', '.join(unhooked)}, so the provider may remove an etcd "
        "member before the gate can hold it; run the provider at v0.9 or later, "
        "or at v0.8 with --enable-machine-pre-terminate-hook"
    )


def _assess_deletion(machine: ControlPlaneMachine, control_plane: ControlPlane) -> MachineDeletion:
    stage, detail = _deletion_stage(machine, control_plane)
    risks = "; ".join(_deletion_risks(machine, control_plane))
    return MachineDeletion(
        machine_name=machine.name,
        stage=stage,
        detail=detail,
        unsafe_reason=risks,
        drain_can_block_forever=machine.has_node and not machine.has_drain_timeout,
    )


def _is_at_hook(machine: ControlPlaneMachine) -> bool:
    """Return whether the Machine's deletion is waiting for the provider's pre-terminate hook."""
    return _deletion_reason(machine) == _HOOK_REASON and CLEANUP_HOOK in machine.annotation_keys


def _deletion_reason(machine: ControlPlaneMachine) -> str:
    """Return the reason of the Deleting condition, which names the current step. Empty if not deleting."""
    if not machine.deleting:
        return ""
    return machine.condition("Deleting").reason


def _deletion_risks(machine: ControlPlaneMachine, control_plane: ControlPlane) -> Iterator[str]:
    """Yield the reasons why deleting this Machine now would not remove its etcd member safely."""
    if CLEANUP_HOOK not in machine.annotation_keys:
        yield f"it lacks the annotation {CLEANUP_HOOK}, so it would be wiped while it is still an etcd member"
    for peer in control_plane.machines:
        if peer is not machine and _CLEANUP_STARTED_ANNOTATION in peer.annotation_keys:
            yield f"the provider is removing the etcd member of {peer.name}"


def _deletion_stage(machine: ControlPlaneMachine, control_plane: ControlPlane) -> tuple[DeletionStage | None, str]:
    """Return the stage that the Machine's deletion has reached, and an explanation if it is stuck there.

    At the pre-terminate hook there are three stages: the provider is removing the etcd member (`etcd-hook`), is waiting
    in order to protect the quorum (`quorum-hold`), or is not working on this Machine at all (`unserved-hook`).
    """
    if _deletion_reason(machine) in _DRAIN_REASONS:
        return "drain", ""
    if not _is_at_hook(machine):
        return None, ""
    if why := _why_hook_is_delayed(machine, control_plane):
        return "unserved-hook", why

    events = control_plane.machine_events
    quorum_event = events.get(machine.name) if events else None
    if quorum_event and control_plane.now - quorum_event.last_seen_at < _MAX_EVENT_AGE:
        return "quorum-hold", quorum_event.message

    # Without a current Event, only the elapsed time distinguishes a working provider from a stopped one.
    if not _is_hook_overdue(machine, control_plane.now):
        return "etcd-hook", ""
    if events is None:
        return "etcd-hook", "it is overdue; without access to events, a quorum hold looks like a stopped provider"
    return "unserved-hook", "the provider has neither released the hook nor reported a quorum hold"


def _is_hook_overdue(machine: ControlPlaneMachine, now: datetime) -> bool:
    if machine.pre_terminate_since:
        return now - machine.pre_terminate_since >= _MAX_HOOK_DURATION
    if machine.deleting_since:
        return now - machine.deleting_since >= _MAX_DELETION_DURATION
    return False


def _why_hook_is_delayed(machine: ControlPlaneMachine, control_plane: ControlPlane) -> str:
    """Return why the provider does not run this deleting Machine's pre-terminate hook yet. Empty if it is its turn.

    The provider handles one deletion at a time, oldest first. If any deleting Machine lacks the hook, the provider
    waits until that Machine is gone.
    """
    if control_plane.paused_object_name:
        return f"{control_plane.paused_object_name} is paused"
    deleting = [peer for peer in control_plane.machines if peer.deleting]
    deleting.sort(key=attrgetter("deleting_since", "name"))
    unhooked = [peer for peer in deleting if CLEANUP_HOOK not in peer.annotation_keys]
    next_to_leave = unhooked[0] if unhooked else deleting[0]
    if next_to_leave is machine:
        return ""
    return f"the provider waits until {next_to_leave.name} is gone"
