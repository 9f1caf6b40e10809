"""Describe the work that is left undone when an operator stops a run in the middle of a replacement.

Cluster API carries on with a removal that has begun, but nothing runs its hooks or reboots its host any more. These
functions take no `Poll`, so that the `report` step can use them too.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from guards.core.freed import FreedHost, HostStage
from guards.core.replacements import Replacement
from guards.core.rounds import Preparation
from guards.core.verdict import Result, Wait
from guards.parameters import Parameters, Scope
from guards.shared.argo.hooks import Phase, select_hook_names
from guards.shared.messages.remedies import Remedy
from guards.shared.storage import storage_step_inputs

# The texts of the two remedies after a stop.
FINISH_MACHINE_TEXT = "finish the current machine only"


def describe_unfinished_steps(
    parameters: Parameters, replacements: Iterable[Replacement], hosts: Sequence[FreedHost]
) -> list[str]:
    """Describe each step that the started replacements still need, such as a host's reboot or a hook."""
    steps = []
    for record in replacements:
        if record.removal_started_at:
            steps += [describe_unfinished_replacement(record), *describe_pending_steps(parameters, record, hosts)]
    return steps


def describe_pending_steps(parameters: Parameters, record: Replacement, hosts: Sequence[FreedHost]) -> list[str]:
    """Describe the reboots and the hooks that a started replacement still needs."""
    storage_steps = storage_step_inputs(parameters.storage, {})
    return [*_describe_pending_reboots(record, hosts), *_describe_pending_hooks(record, parameters, storage_steps)]


def describe_unfinished_replacement(record: Replacement) -> str:
    return f"{record} is unfinished, and waits for {record.wait_message}"


def _describe_pending_reboots(record: Replacement, hosts: Sequence[FreedHost]) -> list[str]:
    freed_hosts = [host for host in hosts if host.machine_name in (record.removed_machine_name, record.name)]
    steps = []
    for host in freed_hosts:
        if host.stage not in (HostStage.REBOOTED, HostStage.WIPING):
            condition = " once etcd has its quorum without it" if host.scope is Scope.CONTROL_PLANE else ""
            steps.append(f"{host} still needs a reboot (which erases its disks){condition}, unless it has a BMC")
    return steps


def _describe_pending_hooks(record: Replacement, parameters: Parameters, storage_steps: Collection[str]) -> list[str]:
    steps = []
    for departure in record.departures_awaiting_hooks:
        for hook in select_hook_names(parameters.hooks, Phase.AFTER_MACHINE, [record.pool_key]):
            if hook in storage_steps:
                steps.append(f"the storage step {hook} has yet to succeed for {departure.machine_name}")
            else:
                steps.append(f"the {Phase.AFTER_MACHINE} hook {hook} has yet to succeed for {departure.machine_name}")
    return steps


def describe_unused_preparations(preparations: Mapping[str, Preparation]) -> list[str]:
    """Warn of each machine whose before hooks have run, for example to drain it, although it was not removed."""
    return [
        f"the hooks {preparation.hooks_description} were called for {machine}, "
        "and nothing undoes their work while it stays"
        for machine, preparation in preparations.items()
        if preparation.hooks_description  # the run's own drain is undone
    ]


def describe_broken_workloads(replacements: Iterable[Replacement], broken: Mapping[str, Wait]) -> list[str]:
    """Name the workloads that did not work at a run's last comparison. `broken` has them by successor."""
    names = [record.successor_name for record in replacements if record.successor_name in broken]
    return [f"since {name} has joined, {broken[name].text}" for name in names]


def with_unfinished_steps(stop: Result, undone: Sequence[str], remedies: Iterable[Remedy]) -> Result:
    """Return the result of a stopped run, with the `undone` steps added to its message and its remedies replaced."""
    cause, *other_findings = stop.findings
    summary = cause.brief.text
    detailed_cause = replace(cause, text="; ".join((summary, *undone)), gist=summary, remedies=tuple(remedies))
    return replace(Result.failed(stop.exit, detailed_cause, *other_findings), commands=stop.commands)
