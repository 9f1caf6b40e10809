"""Report a Machine deletion that does not end: its stage, what blocks it, and what an operator can do.

A run never carries out these remedies. None of them removes an etcd hook or the Machine's own finalizer.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from datetime import timedelta

from guards.core.explain.etcd_hook import provider_stages
from guards.core.explain.lost_host import giving_up, looking_into
from guards.core.gate import commands
from guards.core.model import Machine, Teardown
from guards.core.poll import Poll, age, others
from guards.core.verdict import Finding
from guards.core.wording import few
from guards.parameters import Scope
from guards.shared.naming import SKIP_DRAIN, SKIP_VOLUMES
from guards.shared.remedies import Remedy, Risk, inspection, safe
from guards.shared.resources import MACHINES

MOST = 3
"""How many stuck deletions are reported at a time, the oldest first."""
_ETCD_HOOKS = ("kcp-cleanup", "tcp-cleanup", "rke2-cleanup", "etcd")
"""Parts of the names of the pre-terminate hooks in which control-plane providers remove an etcd member."""

Stage = Callable[[Poll, Machine, Teardown], tuple[str, list[Remedy]]]
"""A function that returns what a deletion waits for, and the remedies."""


def stuck_deletions(poll: Poll) -> Iterator[Finding]:
    """Yield a finding for each Machine that has been deleting for too long."""
    deleting = [(m.deleting_since, m) for m in others(poll.snapshot) if m.deleting_since]
    overdue = sorted(((at, m) for at, m in deleting if age(at, poll) >= _limit(poll, m)), key=lambda each: each[0])
    at_provider = {each.machine: each for each in provider_stages(poll)}
    for since, machine in overdue[:MOST]:
        teardown = machine.teardown or Teardown()
        stage = _paused if machine.paused or poll.snapshot.cluster.paused else _STAGES.get(teardown.reason, _unknown)
        what, remedies = stage(poll, machine, teardown)
        if teardown.since and age(teardown.since, poll) < _limit(poll, machine) / 2:  # an earlier stage took the time
            remedies = [each for each in remedies if each.loss is Risk.NOTHING]
        gist = f"has been deleting since {since:%Y-%m-%d %H:%M} UTC, and waits for {what}"
        text = gist + (f" ({machine.deletion})" if machine.deletion else "")
        found = Finding("stuck-deletion", text, f"Machine {machine.name}", remedies=tuple(remedies), gist=gist)
        if own := at_provider.get(machine.name):
            found = own if own.remedies else replace(found, rule=own.rule)
        yield found


def deletion_findings(poll: Poll) -> Iterator[Finding]:
    """Yield the stuck deletions, and the stage of the others if their control-plane provider reports one."""
    stuck = {each.machine: each for each in stuck_deletions(poll)}
    yield from stuck.values()
    yield from (each for each in provider_stages(poll) if each.machine not in stuck)


def _limit(poll: Poll, machine: Machine) -> timedelta:
    """Return `stuckAfter`, or the timeout if that is shorter, so that a run which times out has the remedies."""
    return min(poll.parameters.stuck_after, poll.progress_timeout(machine.scope))


def _annotating(poll: Poll, machine: Machine, change: str) -> str:
    return commands.kubectl(poll, f"annotate {MACHINES} {machine.name} {change}")


def _drain(poll: Poll, machine: Machine, _teardown: Teardown) -> tuple[str, list[Remedy]]:
    free = f"let the pods of {machine.name} be evicted, which storage may prevent until it has another copy"
    skip = f"if the data of {machine.name} exists elsewhere, skip its drain, which kills its pods and can lose data"
    return f"the drain of Node {machine.node}", [
        inspection(free, commands.describe_machines(poll, machine)),
        Remedy(skip, _annotating(poll, machine, f"{SKIP_DRAIN}=true"), Risk.DATA),
    ]


def _volumes(poll: Poll, machine: Machine, _teardown: Teardown) -> tuple[str, list[Remedy]]:
    free = f"find out why the CSI driver does not detach the volumes of {machine.name}"
    skip = f"stop waiting for the volumes of {machine.name}, which can lose data that it has not written yet"
    return f"the volumes of Node {machine.node} to detach", [
        inspection(free, commands.describe_machines(poll, machine)),
        Remedy(skip, _annotating(poll, machine, f"{SKIP_VOLUMES}=true"), Risk.DATA),
    ]


def _hooks(poll: Poll, machine: Machine, teardown: Teardown) -> tuple[str, list[Remedy]]:
    removable = [hook for hook in teardown.hooks if not _may_remove_the_member(poll, machine, hook)]
    owner = f"repair the controller that owns the hook of {machine.name}"
    remedies = [inspection(owner, commands.describe_machines(poll, machine))]
    if teardown.hooks and not removable:
        text = f"do not remove the hook of {machine.name}, which may guard etcd, but check the control-plane provider"
        remedies = [inspection(text, commands.PROVIDERS)]
    for hook in removable:
        text = f"if you have done its work, remove the hook {hook.partition('/')[2]}, which may protect data"
        remedies += [Remedy(text, _annotating(poll, machine, f"{hook}-"), commands.loss_of_removing(machine))]
    return f"the hook {few(teardown.hooks)}" if teardown.hooks else "a hook", remedies


def _may_remove_the_member(poll: Poll, machine: Machine, hook: str) -> bool:
    """Return whether the hook may be an etcd hook. Any hook of an unsupported control plane may be."""
    if machine.scope is not Scope.CONTROL_PLANE:
        return False
    unsupported = not any(pool.name == machine.pool for pool in poll.snapshot.pools_of(machine.scope))
    return unsupported or any(part in hook for part in _ETCD_HOOKS)


def _infrastructure(poll: Poll, machine: Machine, teardown: Teardown) -> tuple[str, list[Remedy]]:
    what = f"its infrastructure: {teardown.infrastructure} keeps a finalizer"
    return what, [looking_into(poll, machine, teardown), *giving_up(poll, machine, teardown)]


def _bootstrap(poll: Poll, _machine: Machine, teardown: Teardown) -> tuple[str, list[Remedy]]:
    config = teardown.bootstrap
    skip = f"remove the finalizers of {config}, which skips the bootstrap provider's cleanup"
    return f"its bootstrap configuration: {config} keeps a finalizer", [
        inspection(f"check the provider of {config}", commands.PROVIDERS),
        Remedy(skip, commands.drop_finalizers(poll, config), Risk.SAFEGUARDS),
    ]


def _node(poll: Poll, machine: Machine, _teardown: Teardown) -> tuple[str, list[Remedy]]:
    # A printed `kubectl delete node` would reach the management cluster, which may have a Node of that name.
    return f"the deletion of Node {machine.node}", [
        inspection("read why Cluster API's controller cannot delete the Node", commands.CORE_CONTROLLER),
        safe(f"delete Node {machine.node} in the workload cluster, since its host is already released"),
    ]


def _paused(poll: Poll, machine: Machine, _teardown: Teardown) -> tuple[str, list[Remedy]]:
    what = f"Machine {machine.name}" if machine.paused else f"Cluster {poll.snapshot.cluster.name}"
    command = commands.end_maintenance(poll, machine).command if machine.paused else ""
    return f"the paused {what}", [safe(f"resume {what} once the reason for its pause is gone", command)]


def _unknown(poll: Poll, machine: Machine, _teardown: Teardown) -> tuple[str, list[Remedy]]:
    return "Cluster API's controller, or for another controller's finalizer", [
        inspection("check Cluster API's controller and its log", commands.CORE_CONTROLLER),
        inspection(f"check who owns the finalizers of {machine.name}", commands.describe_machines(poll, machine)),
    ]


_STAGES: Mapping[str, Stage] = {
    "WaitingForPreDrainHook": _hooks,
    "DrainingNode": _drain,
    "WaitingForVolumeDetach": _volumes,
    "WaitingForPreTerminateHook": _hooks,
    "WaitingForInfrastructureDeletion": _infrastructure,
    "WaitingForBootstrapDeletion": _bootstrap,
    "DeletingNode": _node,
}
"""By the reason of the Machine's Deleting condition."""
