"""The advice for each stage at which Cluster API's deletion of a Machine can get stuck.

A run never carries out these remedies. None of them removes an etcd hook or the Machine's own finalizer. A hook here
is one of Cluster API's deletion hooks: an annotation with which a controller holds the deletion.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from guards.core.explain.lost_host import abandon_host_remedies, investigation_remedy
from guards.core.gate import commands
from guards.core.model import Machine, Teardown
from guards.core.poll import Poll
from guards.core.wording import join_truncated
from guards.parameters import Scope
from guards.shared.naming import SKIP_DRAIN, SKIP_VOLUMES
from guards.shared.remedies import Remedy, Risk, inspection_remedy, safe_remedy
from guards.shared.resources import MACHINES

_ETCD_HOOKS = ("kcp-cleanup", "tcp-cleanup", "rke2-cleanup", "etcd")
"""Parts of the names of the pre-terminate hooks in which control-plane providers remove an etcd member."""


class StageAdvice(NamedTuple):
    """The explanation of one stage of a deletion."""

    awaited: str
    """What the deletion waits for, such as "the drain of Node w-1"."""
    remedies: list[Remedy]


def explain_stage(poll: Poll, machine: Machine, teardown: Teardown) -> StageAdvice:
    """Return what the deletion waits for at its current stage, and how to unblock or skip that stage."""
    if machine.paused or poll.snapshot.cluster.paused:  # no stage can end during a pause
        return _explain_pause(poll, machine)
    explain = _STAGES.get(teardown.reason, _explain_unknown_stage)
    return explain(poll, machine, teardown)


def _explain_pause(poll: Poll, machine: Machine) -> StageAdvice:
    if machine.paused:
        subject = f"Machine {machine.name}"
        command = commands.end_maintenance_remedy(poll, machine).command
    else:
        subject = f"Cluster {poll.snapshot.cluster.name}"
        command = ""
    resume = safe_remedy(f"resume {subject} once the reason for its pause is gone", command)
    return StageAdvice(f"the paused {subject}", [resume])


def _explain_drain(poll: Poll, machine: Machine, _teardown: Teardown) -> StageAdvice:
    unblock = f"let the pods of {machine.name} be evicted, which storage may prevent until it has another copy"
    skip = f"if the data of {machine.name} exists elsewhere, skip its drain, which kills its pods and can lose data"
    remedies = [
        inspection_remedy(unblock, commands.describe_machines(poll, machine)),
        Remedy(skip, _annotate_command(poll, machine, f"{SKIP_DRAIN}=true"), Risk.DATA),
    ]
    return StageAdvice(f"the drain of Node {machine.node_name}", remedies)


def _explain_volume_detach(poll: Poll, machine: Machine, _teardown: Teardown) -> StageAdvice:
    unblock = f"find out why the CSI driver does not detach the volumes of {machine.name}"
    skip = f"stop waiting for the volumes of {machine.name}, which can lose data that it has not written yet"
    remedies = [
        inspection_remedy(unblock, commands.describe_machines(poll, machine)),
        Remedy(skip, _annotate_command(poll, machine, f"{SKIP_VOLUMES}=true"), Risk.DATA),
    ]
    return StageAdvice(f"the volumes of Node {machine.node_name} to detach", remedies)


def _explain_hooks(poll: Poll, machine: Machine, teardown: Teardown) -> StageAdvice:
    """Describe a wait for deletion hooks, and offer to remove each hook that does not protect etcd."""
    awaited = f"the hook {join_truncated(teardown.hook_annotations)}" if teardown.hook_annotations else "a hook"
    removable = [hook for hook in teardown.hook_annotations if not _may_be_etcd_hook(poll, machine, hook)]
    if teardown.hook_annotations and not removable:
        text = f"do not remove the hook of {machine.name}, which may guard etcd, but check the control-plane provider"
        return StageAdvice(awaited, [inspection_remedy(text, commands.GET_PROVIDERS)])

    repair = f"repair the controller that owns the hook of {machine.name}"
    remedies = [inspection_remedy(repair, commands.describe_machines(poll, machine))]
    for hook in removable:
        _, _, hook_name = hook.partition("/")
        text = f"if you have done its work, remove the hook {hook_name}, which may protect data"
        remove_annotation = _annotate_command(poll, machine, f"{hook}-")
        remedies.append(Remedy(text, remove_annotation, commands.removal_risk(machine)))
    return StageAdvice(awaited, remedies)


def _may_be_etcd_hook(poll: Poll, machine: Machine, hook: str) -> bool:
    """Return whether the provider may remove the machine's etcd member in this hook."""
    if machine.scope is not Scope.CONTROL_PLANE:
        return False
    if not any(pool.name == machine.pool for pool in poll.snapshot.pools_in_scope(machine.scope)):
        return True  # the hook names of an unsupported control plane are unknown
    return any(part in hook for part in _ETCD_HOOKS)


def _explain_infrastructure(poll: Poll, machine: Machine, teardown: Teardown) -> StageAdvice:
    awaited = f"its infrastructure: {teardown.infrastructure_ref} keeps a finalizer"
    remedies = [investigation_remedy(poll, machine, teardown)]
    remedies += abandon_host_remedies(poll, machine, teardown)
    return StageAdvice(awaited, remedies)


def _explain_bootstrap(poll: Poll, _machine: Machine, teardown: Teardown) -> StageAdvice:
    config = teardown.bootstrap_ref
    skip = f"remove the finalizers of {config}, which skips the bootstrap provider's cleanup"
    remedies = [
        inspection_remedy(f"check the provider of {config}", commands.GET_PROVIDERS),
        Remedy(skip, commands.drop_finalizers(poll, config), Risk.SAFEGUARDS),
    ]
    return StageAdvice(f"its bootstrap configuration: {config} keeps a finalizer", remedies)


def _explain_node_deletion(poll: Poll, machine: Machine, _teardown: Teardown) -> StageAdvice:
    # A printed `kubectl delete node` would reach the management cluster, which may have a Node of that name.
    remedies = [
        inspection_remedy("read why Cluster API's controller cannot delete the Node", commands.GET_CORE_CONTROLLER),
        safe_remedy(f"delete Node {machine.node_name} in the workload cluster, since its host is already released"),
    ]
    return StageAdvice(f"the deletion of Node {machine.node_name}", remedies)


def _explain_unknown_stage(poll: Poll, machine: Machine, _teardown: Teardown) -> StageAdvice:
    describe = commands.describe_machines(poll, machine)
    remedies = [
        inspection_remedy("check Cluster API's controller and its log", commands.GET_CORE_CONTROLLER),
        inspection_remedy(f"check who owns the finalizers of {machine.name}", describe),
    ]
    return StageAdvice("Cluster API's controller, or for another controller's finalizer", remedies)


def _annotate_command(poll: Poll, machine: Machine, change: str) -> str:
    return commands.kubectl(poll, f"annotate {MACHINES} {machine.name} {change}")


_STAGES: Mapping[str, Callable[[Poll, Machine, Teardown], StageAdvice]] = {
    "WaitingForPreDrainHook": _explain_hooks,
    "DrainingNode": _explain_drain,
    "WaitingForVolumeDetach": _explain_volume_detach,
    "WaitingForPreTerminateHook": _explain_hooks,
    "WaitingForInfrastructureDeletion": _explain_infrastructure,
    "WaitingForBootstrapDeletion": _explain_bootstrap,
    "DeletingNode": _explain_node_deletion,
}
"""The stages of a deletion, by the reason of the Machine's Deleting condition."""
