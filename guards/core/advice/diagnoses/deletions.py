"""Report a Machine deletion that does not end: its stage, what blocks it, and what an operator can do.

The Machine's Deleting condition names the stage. Some control-plane providers know more, for example that they hold the
deletion to protect etcd's quorum. Their finding is preferred if it has remedies.

A run never carries out these remedies. None of them removes an etcd hook or the Machine's own finalizer. A hook here is
one of Cluster API's deletion hooks: an annotation with which a controller holds the deletion.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from operator import itemgetter
from typing import NamedTuple

from guards.core.advice.diagnoses.etcd_hook import provider_deletion_findings
from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Machine, Teardown
from guards.core.poll import Poll, find_unavailable_machines, timestamp_age
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.host_providers import DISCONNECT_POWER, host_advice
from guards.core.wording.phrases import join_truncated
from guards.parameters import Scope
from guards.shared.messages.cli_hints import MACHINES
from guards.shared.messages.remedies import Remedy, Risk, Step, inspection_remedy, safe_remedy
from guards.shared.naming import SKIP_DRAIN, SKIP_VOLUMES

_MAX_REPORTED_DELETIONS = 3  # at a time, the oldest first

_ETCD_HOOKS = ("kcp-cleanup", "tcp-cleanup", "rke2-cleanup", "etcd")
"""Parts of the names of the pre-terminate hooks in which control-plane providers remove an etcd member."""


def find_stuck_deletions(poll: Poll) -> Iterator[Finding]:
    """Yield a finding for each Machine that has been deleting for too long."""
    overdue = []
    for machine in find_unavailable_machines(poll.snapshot):
        if machine.deleting_since and timestamp_age(machine.deleting_since, poll) >= _stuck_threshold(poll, machine):
            overdue.append((machine.deleting_since, machine))
    overdue.sort(key=itemgetter(0))

    provider_findings = {finding.machine: finding for finding in provider_deletion_findings(poll)}
    for since, machine in overdue[:_MAX_REPORTED_DELETIONS]:
        finding = _describe_stuck_deletion(poll, machine, since)
        provider_finding = provider_findings.get(machine.name)
        if provider_finding is None:
            yield finding
        elif provider_finding.remedies:  # the provider knows why its etcd hook waits, and the Machine does not
            yield provider_finding
        else:
            yield replace(finding, rule=provider_finding.rule)


def deletion_findings(poll: Poll) -> Iterator[Finding]:
    """Yield the stuck deletions, and the stage of the others if their control-plane provider reports one."""
    stuck = {finding.machine: finding for finding in find_stuck_deletions(poll)}
    yield from stuck.values()
    for finding in provider_deletion_findings(poll):
        if finding.machine not in stuck:
            yield finding


def _describe_stuck_deletion(poll: Poll, machine: Machine, since: datetime) -> Finding:
    """Describe a deletion by the stage that its Machine reports."""
    teardown = machine.teardown or Teardown()
    awaited, remedies = _explain_stage(poll, machine, teardown)

    # If an earlier stage took most of the time, this one may still end by itself, so it is too soon to skip it.
    if teardown.stage_since and timestamp_age(teardown.stage_since, poll) < _stuck_threshold(poll, machine) / 2:
        remedies = [remedy for remedy in remedies if remedy.loss is Risk.NOTHING]

    gist = f"has been deleting since {since:%Y-%m-%d %H:%M} UTC, and waits for {awaited}"
    text = f"{gist} ({machine.deletion_message})" if machine.deletion_message else gist
    return Finding("stuck-deletion", text, subject=f"Machine {machine.name}", remedies=tuple(remedies), gist=gist)


def _stuck_threshold(poll: Poll, machine: Machine) -> timedelta:
    """Return `stuckAfter`, or the timeout if that is shorter, so that a run which times out has the remedies."""
    return min(poll.parameters.stuck_after, poll.progress_timeout(machine.scope))


class _StageAdvice(NamedTuple):
    """The explanation of one stage of a deletion."""

    awaited: str  # such as "the drain of Node w-1"
    remedies: list[Remedy]


def _explain_stage(poll: Poll, machine: Machine, teardown: Teardown) -> _StageAdvice:
    """Return what the deletion waits for at its current stage, and how to unblock or skip that stage."""
    if machine.paused or poll.snapshot.cluster.paused:  # no stage can end during a pause
        return _explain_pause(poll, machine)
    explain = _STAGES.get(teardown.reason, _explain_unknown_stage)
    return explain(poll, machine, teardown)


def _explain_pause(poll: Poll, machine: Machine) -> _StageAdvice:
    if machine.paused:
        subject = f"Machine {machine.name}"
        command = commands.end_maintenance_remedy(poll, machine).command
    else:
        subject = f"Cluster {poll.snapshot.cluster.name}"
        command = ""
    resume = safe_remedy(f"resume {subject} once the reason for its pause is gone", command)
    return _StageAdvice(f"the paused {subject}", [resume])


def _explain_drain(poll: Poll, machine: Machine, _teardown: Teardown) -> _StageAdvice:
    unblock = f"let the pods of {machine.name} be evicted, which storage may prevent until it has another copy"
    skip = f"if the data of {machine.name} exists elsewhere, skip its drain, which kills its pods and can lose data"
    remedies = [
        inspection_remedy(unblock, commands.describe_machines(poll, machine)),
        Remedy(skip, _annotate_command(poll, machine, f"{SKIP_DRAIN}=true"), Risk.DATA),
    ]
    return _StageAdvice(f"the drain of Node {machine.node_name}", remedies)


def _explain_volume_detach(poll: Poll, machine: Machine, _teardown: Teardown) -> _StageAdvice:
    unblock = f"find out why the CSI driver does not detach the volumes of {machine.name}"
    skip = f"stop waiting for the volumes of {machine.name}, which can lose data that it has not written yet"
    remedies = [
        inspection_remedy(unblock, commands.describe_machines(poll, machine)),
        Remedy(skip, _annotate_command(poll, machine, f"{SKIP_VOLUMES}=true"), Risk.DATA),
    ]
    return _StageAdvice(f"the volumes of Node {machine.node_name} to detach", remedies)


def _explain_hooks(poll: Poll, machine: Machine, teardown: Teardown) -> _StageAdvice:
    """Describe a wait for deletion hooks, and offer to remove each hook that does not protect etcd."""
    awaited = f"the hook {join_truncated(teardown.hook_annotations)}" if teardown.hook_annotations else "a hook"
    removable = [hook for hook in teardown.hook_annotations if not _may_be_etcd_hook(poll, machine, hook)]
    if teardown.hook_annotations and not removable:
        text = f"do not remove the hook of {machine.name}, which may guard etcd, but check the control-plane provider"
        return _StageAdvice(awaited, [inspection_remedy(text, commands.GET_PROVIDERS)])

    repair = f"repair the controller that owns the hook of {machine.name}"
    remedies = [inspection_remedy(repair, commands.describe_machines(poll, machine))]
    for hook in removable:
        _, _, hook_name = hook.partition("/")
        text = f"if you have done its work, remove the hook {hook_name}, which may protect data"
        remove_annotation = _annotate_command(poll, machine, f"{hook}-")
        remedies.append(Remedy(text, remove_annotation, commands.removal_risk(machine)))
    return _StageAdvice(awaited, remedies)


def _may_be_etcd_hook(poll: Poll, machine: Machine, hook: str) -> bool:
    """Return whether the provider may remove the machine's etcd member in this hook."""
    if machine.scope is not Scope.CONTROL_PLANE:
        return False
    if not any(pool.name == machine.pool for pool in poll.snapshot.pools_in_scope(machine.scope)):
        return True  # the hook names of an unsupported control plane are unknown
    return any(part in hook for part in _ETCD_HOOKS)


def _explain_bootstrap(poll: Poll, _machine: Machine, teardown: Teardown) -> _StageAdvice:
    config = teardown.bootstrap_ref
    skip = f"remove the finalizers of {config}, which skips the bootstrap provider's cleanup"
    remedies = [
        inspection_remedy(f"check the provider of {config}", commands.GET_PROVIDERS),
        Remedy(skip, commands.drop_finalizers(poll, config), Risk.SAFEGUARDS),
    ]
    return _StageAdvice(f"its bootstrap configuration: {config} keeps a finalizer", remedies)


def _explain_node_deletion(poll: Poll, machine: Machine, _teardown: Teardown) -> _StageAdvice:
    # A printed `kubectl delete node` would reach the management cluster, which may have a Node of that name.
    remedies = [
        inspection_remedy("read why Cluster API's controller cannot delete the Node", commands.GET_CORE_CONTROLLER),
        safe_remedy(f"delete Node {machine.node_name} in the workload cluster, since its host is already released"),
    ]
    return _StageAdvice(f"the deletion of Node {machine.node_name}", remedies)


def _explain_unknown_stage(poll: Poll, machine: Machine, _teardown: Teardown) -> _StageAdvice:
    describe = commands.describe_machines(poll, machine)
    remedies = [
        inspection_remedy("check Cluster API's controller and its log", commands.GET_CORE_CONTROLLER),
        inspection_remedy(f"check who owns the finalizers of {machine.name}", describe),
    ]
    return _StageAdvice("Cluster API's controller, or for another controller's finalizer", remedies)


def _annotate_command(poll: Poll, machine: Machine, change: str) -> str:
    return commands.kubectl(poll, f"annotate {MACHINES} {machine.name} {change}")


def _explain_infrastructure(poll: Poll, machine: Machine, _teardown: Teardown) -> _StageAdvice:
    """Describe an infrastructure object whose provider does not release it, as when its host has died.

    A Machine's deletion ends only when the infrastructure provider has removed its finalizer from the infrastructure
    object, such as a MetalMachine. The operator can either fix what blocks the provider, or abandon the host and remove
    the finalizer by hand.
    """
    advice = host_advice(poll, machine)
    remedies = [advice.investigate, *_abandon_host_remedies(poll, machine, advice.retire)]
    return _StageAdvice(f"its infrastructure: {machine.infrastructure_ref} keeps a finalizer", remedies)


def _abandon_host_remedies(poll: Poll, machine: Machine, retire: Step) -> Iterator[Remedy]:
    """Yield how to end the deletion without the provider. The last control-plane machine is never given up.

    The host may still run with its disks, so it must leave etcd, be retired and be powered off, in that order.
    """
    steps = [Step(f"if the host of {machine.name} is lost, check that its data exists elsewhere")]
    if machine.scope is Scope.CONTROL_PLANE:
        other_members = exclude_deleting(poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE))
        if not other_members:
            return  # its disks have the only copy of etcd's data
        steps.append(_etcd_removal_step(poll, machine, other_members))

    steps += retire, DISCONNECT_POWER
    text = (
        f"remove the finalizers of {machine.infrastructure_ref}, which gives up the host and its data "
        "without a wipe, so that its successor needs another host"
    )
    drop_finalizers = commands.drop_finalizers(poll, machine.infrastructure_ref)
    yield Remedy(text, drop_finalizers, commands.removal_risk(machine), tuple(steps))


def _etcd_removal_step(poll: Poll, machine: Machine, other_members: list[Machine]) -> Step:
    text = (
        "check that the other etcd members are healthy, have the quorum and do not list "
        f"{machine.node_name or machine.name}, and remove that member if they do"
    )
    if any(pool.provider.startswith("talos") for pool in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE)):
        return Step(text, commands.talosctl(other_members, "etcd members"))
    return Step(text)


_STAGES: Mapping[str, Callable[[Poll, Machine, Teardown], _StageAdvice]] = {
    "WaitingForPreDrainHook": _explain_hooks,
    "DrainingNode": _explain_drain,
    "WaitingForVolumeDetach": _explain_volume_detach,
    "WaitingForPreTerminateHook": _explain_hooks,
    "WaitingForInfrastructureDeletion": _explain_infrastructure,
    "WaitingForBootstrapDeletion": _explain_bootstrap,
    "DeletingNode": _explain_node_deletion,
}
"""The stages of a deletion, by the reason of the Machine's Deleting condition."""
