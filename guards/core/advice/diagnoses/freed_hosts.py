"""Tell an operator which freed host needs them, why, and what to do.

A host is freed when its Machine is deleted. Without a BMC, it must be rebooted before Sidero can wipe and reuse it.
Normally, Sidero releases the host (`RELEASED`), the run asks it to reboot (`REBOOTED`), and it boots from the network
into Sidero's agent, which erases the disks (`WIPING`). An operator is needed if one of these steps fails, if no run may
reboot the host, or if its disks may hold the last copy of some data.

If a new Machine is waiting for the host, the run reports an urgent wait. If none is waiting, the host is spare, and the
run normally only logs a note.
"""

import shlex
from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from guards.core.freed import DataRisk, FreedHost, HostStage
from guards.core.hosts.last_copies import data_risks, heartbeat_risks, is_safe_to_wipe, needs_storage_read
from guards.core.hosts.reboots import REBOOT_RESEND_DELAY, manual_reboot_reason
from guards.core.hosts.tracking import is_any_host_awaited, is_needed_for_successor, vacated_hosts
from guards.core.poll import Poll, timestamp_age
from guards.core.verdict import Finding, Wait
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import Remedy, Risk, Step, inspection_remedy, new_run_remedy, safe_remedy
from guards.shared.preconditions import waiver_instructions

_SERVER_RESOURCE = "server.metal.sidero.dev"


def host_waits(poll: Poll) -> list[Wait]:
    """Return a wait for each awaited host that may need an operator. It is urgent, unless only a read has failed."""
    waits = []
    for host in vacated_hosts(poll):
        if not _is_awaited(poll, host):
            continue
        problem = _describe_problem(poll, host)
        if problem:
            remedies = _build_remedies(poll, host)
            key = _notification_key(poll, host)
            wait = Wait("freed-host", f"{host} {problem}", key=key, remedies=remedies, urgent=True)
            waits.append(replace(wait, urgent=False, is_failed_read=True) if _awaits_only_a_read(poll, host) else wait)
    return waits


def spare_host_findings(poll: Poll) -> Iterator[Finding]:
    """Yield a note for each host that needs an operator although no Machine waits for it, as after a scale-down."""
    for host in vacated_hosts(poll):
        if finding := _spare_host_finding(poll, host):
            yield finding


def urgent_spare_host_findings(poll: Poll) -> list[Finding]:
    """Return the findings of `spare_host_findings` that must page an operator although no Machine is waiting.

    There are two cases. A host that has booted its old installation brings back its Node and its etcd member. And a
    host whose data is at risk may only seem spare, because the same failure keeps the provider from creating the new
    Machine.
    """
    findings = []
    for host in vacated_hosts(poll):
        if _awaits_only_a_read(poll, host) and timestamp_age(host.stage_since, poll) < poll.parameters.stuck_after:
            continue
        is_urgent = host.stage is HostStage.RETURNED or _blocking_data_risks(poll, host)
        if is_urgent and (finding := _spare_host_finding(poll, host)):
            findings.append(finding)
    return findings


def _spare_host_finding(poll: Poll, host: FreedHost) -> Finding | None:
    if _is_awaited(poll, host):
        return None
    problem = _describe_problem(poll, host)
    if not problem:
        return None
    remedies = _build_remedies(poll, host)
    return Finding("freed-host", f"{host} {problem}", remedies=remedies, key=_notification_key(poll, host))


def last_copy_host_findings(poll: Poll) -> Iterator[Finding]:
    """Yield a warning for each host that may have a last copy, for the final message of a run that fails.

    Without the warning, the operator would see a Machine that waits for a host, and might reset the host and so wipe
    it.
    """
    for host in poll.run_state.hosts.freed_hosts.values():
        if not _awaits_reboot(poll, host) or not is_needed_for_successor(poll, host):
            continue
        risks = data_risks(poll, host)
        if risks:
            yield Finding("freed-host", f"{host} {_describe_risks(risks)}", remedies=(_rescue_remedy(host),))


def _awaits_reboot(poll: Poll, host: FreedHost) -> bool:
    if host.stage in (HostStage.IN_USE, HostStage.LEFT):  # its Server is yet to be read
        # A run reboots only a host whose Talos installation it has identified before the permit.
        reboots_by_hand = any(waiver.startswith("host-power") for waiver in poll.parameters.waive)
        return bool(host.installation_id) or reboots_by_hand
    return host.stage is HostStage.RELEASED


def _is_awaited(poll: Poll, host: FreedHost) -> bool:
    """Return whether the host is needed for a successor, and a Machine is waiting for a host."""
    return is_needed_for_successor(poll, host) and is_any_host_awaited(poll)


def _notification_key(poll: Poll, host: FreedHost) -> str:
    """Return the key that identifies the host's problem in notifications.

    It includes any risk to the data, so that an operator who was already asked to reboot the host is notified again.
    """
    key = f"{host.server_name} {host.machine_name} {host.stage}"
    risks = _blocking_data_risks(poll, host)
    if _awaits_only_a_read(poll, host):
        return f"{key} unread"
    return f"{key} last-copy/{risks[0].waiver_name}" if risks else key


def host_remedies(poll: Poll) -> list[Remedy]:
    """Return how to bring back the hosts that a Machine has awaited for longer than a reboot takes."""
    if not is_any_host_awaited(poll):
        return []
    remedies: list[Remedy] = []
    for host in vacated_hosts(poll):
        if _describe_problem(poll, host) or timestamp_age(host.stage_since, poll) >= poll.parameters.repair_after:
            remedies += _build_remedies(poll, host)
    return remedies


def _describe_problem(poll: Poll, host: FreedHost) -> str:
    """Return why the host needs an operator, as the end of a sentence about it. Empty if it does not, or not yet."""
    waited = timestamp_age(host.stage_since, poll)
    if host.stage is HostStage.RETURNED:
        return "has started its old installation again, instead of booting from the network"
    if host.stage is HostStage.WIPING:
        limit = poll.parameters.stuck_after
        return f"is not wiped after {format_duration(limit)}" if waited >= limit else ""
    if risks := _blocking_data_risks(poll, host):
        return _describe_risks(risks)
    if host.stage is HostStage.REBOOTED:
        return _describe_failed_reboot(poll, host, waited)
    return _describe_missing_reboot(poll, host, waited)


def _describe_missing_reboot(poll: Poll, host: FreedHost, waited: timedelta) -> str:
    """Return why the run has not asked the host to reboot. Empty if that needs no operator yet."""
    if host.stage is HostStage.RELEASED and (reason := manual_reboot_reason(poll, host)):
        is_storage_unread = needs_storage_read(poll, host) and host.storage_risks is None
        if is_storage_unread and waited < REBOOT_RESEND_DELAY:
            return ""  # nobody is asked to wipe it before the run has looked at the data
        return f"is free and has no BMC, so it must be rebooted by hand ({reason})"
    if host.reboot_blocked_reason and (waited >= REBOOT_RESEND_DELAY or _blocking_heartbeat_risks(poll, host)):
        return f"has no BMC, and the run cannot reboot it: {host.reboot_blocked_reason}"
    return ""


def _describe_failed_reboot(poll: Poll, host: FreedHost, waited: timedelta) -> str:
    """Return the problem of a host whose wipe has not begun after a reboot request. Empty while it still has time."""
    limit = poll.parameters.repair_after
    if waited < limit:
        return ""
    if host.reboot_blocked_reason:
        return f"still runs its old installation: {host.reboot_blocked_reason}"
    return f"has not reached Sidero's agent {format_duration(limit)} after the run asked it to reboot"


def _describe_risks(risks: tuple[DataRisk, ...]) -> str:
    causes = "; ".join(risk.message for risk in risks)
    if all(risk.is_failed_read for risk in risks):
        return f"must not be rebooted yet, because the other copies of its data cannot be verified: {causes}"
    return f"must not be rebooted yet, because its disks may hold the last copy of some data: {causes}"


def _awaits_only_a_read(poll: Poll, host: FreedHost) -> bool:
    """Return whether the host's reboot is withheld because a read fails, and no risk to its data is known."""
    risks = (*_blocking_data_risks(poll, host), *_blocking_heartbeat_risks(poll, host))
    return bool(risks) and all(risk.is_failed_read for risk in risks)


def _blocking_data_risks(poll: Poll, host: FreedHost) -> tuple[DataRisk, ...]:
    """Return the risks to the data, if they are what keeps the host from its successor."""
    is_retry_withheld = host.stage is HostStage.REBOOTED and bool(host.reboot_blocked_reason)
    needs_reboot = host.stage is HostStage.RELEASED or is_retry_withheld
    if needs_reboot and is_needed_for_successor(poll, host):
        return data_risks(poll, host)
    return ()


def _blocking_heartbeat_risks(poll: Poll, host: FreedHost) -> tuple[DataRisk, ...]:
    """Return the missing heartbeats, if they are what has withheld the run's reboot."""
    if host.stage is HostStage.RELEASED and host.reboot_blocked_reason:
        return heartbeat_risks(poll, host)
    return ()


def _build_remedies(poll: Poll, host: FreedHost) -> tuple[Remedy, ...]:
    """Return what an operator can do about the host at its current stage.

    Most remedies end in a reboot by hand. Sidero then erases the disks, so they say what must be verified first.
    """
    describe = f"kubectl describe {_SERVER_RESOURCE} {host.server_name}"
    if host.stage is HostStage.WIPING:
        text = f"read the errors of Sidero's agent on the console of {host}, and its events"
        return (inspection_remedy(text, describe),)
    if host.stage is HostStage.RETURNED:
        return (_old_installation_remedy(poll, host),)
    if host.stage is HostStage.REBOOTED and not host.reboot_blocked_reason:
        check = f"check the power, console and network link of {host}, and that it boots from the network first"
        return (safe_remedy(check, describe),)
    return (*_data_risk_remedies(poll, host), _manual_reboot_remedy(poll, host))


def _data_risk_remedies(poll: Poll, host: FreedHost) -> list[Remedy]:
    """Return how to end the risks to the data, and how to accept them."""
    risks = _blocking_data_risks(poll, host) or _blocking_heartbeat_risks(poll, host)
    if not risks:
        return []

    remedies = [remedy for risk in risks for remedy in risk.remedies]
    remedies.append(_rescue_remedy(host))
    can_waive_all = all(risk.waiver_name for risk in risks)  # a waiver refers to a risk by its name
    if can_waive_all and not manual_reboot_reason(poll, host):
        waivers = [Step(waiver_instructions("last-copy", risk.waiver_name)) for risk in risks]
        stop = commands.stop_step(poll)
        remedies.append(new_run_remedy(commands.submit(poll), *waivers, stop, loss=Risk.DATA))
    return remedies


def _rescue_remedy(host: FreedHost) -> Remedy:
    return safe_remedy(f"if no other copy returns, rescue the data from {host} (docs/hosts.md#a-withheld-reboot)")


def _old_installation_remedy(poll: Poll, host: FreedHost) -> Remedy:
    """Return the remedy for a host that has booted its old installation instead of booting from the network."""
    steps = [Step(f"make {host} boot from the network first, and check that Sidero's DHCP and iPXE answer it")]
    if host.scope is Scope.CONTROL_PLANE:
        steps.append(Step(f"if {host.node_name or 'it'} has joined etcd again, remove that member"))
    if host.node_name:
        steps.append(
            Step(f"if Node {host.node_name} has registered again in the workload cluster, drain and delete it")
        )
    return _manual_reboot_remedy(poll, host, *steps)


def _manual_reboot_remedy(poll: Poll, host: FreedHost, *earlier_steps: Step) -> Remedy:
    """Return the remedy that reboots the host by hand. Its text lists what the operator must verify first."""
    conditions = []
    loss = Risk.NOTHING
    if not is_safe_to_wipe(poll, host):
        loss = Risk.DATA
        conditions.append(f"the data of {host.machine_name} exists elsewhere")
    if host.scope is Scope.CONTROL_PLANE:  # it still votes if its member could not leave, and a peer can fail later
        conditions.append("etcd has its quorum without it")
        if host.reboot_blocked_reason or loss is Risk.DATA:
            loss = Risk.QUORUM
    if host.is_under_maintenance:  # its Machine was marked for maintenance
        conditions.append("the work on the host is done")
    if host.stage is HostStage.LEFT:
        conditions.append("its Server has no BMC and is not in use")

    text = f"reset or reboot {host}, which lets Sidero erase all its disks"
    if conditions:
        text = f"if {' and '.join(conditions)}, {text}"
    return Remedy(text, _reboot_command(host), loss, earlier_steps)


def _reboot_command(host: FreedHost) -> str:
    """Return a shell command that reboots the host, or "" if it has no known address.

    The command first checks that the Server is still free and still has this address. If an operator runs it
    late, it must not reboot the successor or another host.
    """
    if not host.addresses:
        return ""
    address = shlex.quote(host.addresses[0])
    talosctl = f"talosctl -e {address} -n {address}"
    is_free = f"kubectl get {_SERVER_RESOURCE} {host.server_name} -o jsonpath={{.status.inUse}} | grep -qx false"
    is_this_host = f"{talosctl} get systeminformation -o yaml | grep -qi {host.server_name}"
    return f"{is_free} && {is_this_host} && {talosctl} reboot --mode powercycle --wait=false"
