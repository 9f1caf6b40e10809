"""Tell an operator which freed host needs them, and why.

A host is freed when its Machine is deleted. Without a BMC, it must be rebooted before Sidero can wipe and reuse it.
If that needs an operator and a new Machine is waiting for the host, the run reports an urgent wait. If none is waiting,
the host is spare, and the run normally only logs a note.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.freed import FreedHost, HostStage
from guards.core.hosts.last_copies import data_risks
from guards.core.hosts.problems import awaits_only_a_read, blocking_data_risks, describe_problem, describe_risks
from guards.core.hosts.remedies import build_remedies, rescue_remedy
from guards.core.hosts.tracking import is_any_host_awaited, is_needed_for_successor, vacated_hosts
from guards.core.poll import Poll, timestamp_age
from guards.core.verdict import Finding, Wait
from guards.shared.remedies import Remedy


def host_waits(poll: Poll) -> list[Wait]:
    """Return a wait for each awaited host that may need an operator. It is urgent, unless only a read has failed."""
    waits = []
    for host in vacated_hosts(poll):
        if not _is_awaited(poll, host):
            continue
        problem = describe_problem(poll, host)
        if problem:
            remedies = build_remedies(poll, host)
            key = _notification_key(poll, host)
            wait = Wait("freed-host", f"{host} {problem}", key=key, remedies=remedies, urgent=True)
            waits.append(replace(wait, urgent=False, is_failed_read=True) if awaits_only_a_read(poll, host) else wait)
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
        if awaits_only_a_read(poll, host) and timestamp_age(host.stage_since, poll) < poll.parameters.stuck_after:
            continue
        is_urgent = host.stage is HostStage.RETURNED or blocking_data_risks(poll, host)
        if is_urgent and (finding := _spare_host_finding(poll, host)):
            findings.append(finding)
    return findings


def _spare_host_finding(poll: Poll, host: FreedHost) -> Finding | None:
    if _is_awaited(poll, host):
        return None
    problem = describe_problem(poll, host)
    if not problem:
        return None
    remedies = build_remedies(poll, host)
    return Finding("freed-host", f"{host} {problem}", remedies=remedies, key=_notification_key(poll, host))


def last_copy_host_findings(poll: Poll) -> Iterator[Finding]:
    """Yield a warning for each host that may have a last copy, for the final message of a run that fails.

    Without the warning, the operator would see a Machine that waits for a host, and might reset the host and so wipe
    it.
    """
    for host in poll.run_state.freed_hosts.values():
        if not _awaits_reboot(poll, host) or not is_needed_for_successor(poll, host):
            continue
        risks = data_risks(poll, host)
        if risks:
            yield Finding("freed-host", f"{host} {describe_risks(risks)}", remedies=(rescue_remedy(host),))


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
    risks = blocking_data_risks(poll, host)
    if awaits_only_a_read(poll, host):
        return f"{key} unread"
    return f"{key} last-copy/{risks[0].waiver_name}" if risks else key


def host_remedies(poll: Poll) -> list[Remedy]:
    """Return how to bring back the hosts that a Machine has awaited for longer than a reboot takes."""
    if not is_any_host_awaited(poll):
        return []
    remedies: list[Remedy] = []
    for host in vacated_hosts(poll):
        if describe_problem(poll, host) or timestamp_age(host.stage_since, poll) >= poll.parameters.repair_after:
            remedies += build_remedies(poll, host)
    return remedies
