"""Say why a host needs an operator after its Machine was deleted.

Normally, Sidero releases the host (`RELEASED`), the run asks it to reboot (`REBOOTED`), and it boots from the network
into Sidero's agent, which erases the disks (`WIPING`). An operator is needed if one of these steps fails, if no run may
reboot the host, or if its disks may hold the last copy of some data.
"""

from datetime import timedelta

from guards.core.freed import DataRisk, FreedHost, HostStage
from guards.core.hosts.last_copies import data_risks, heartbeat_risks, needs_storage_read
from guards.core.hosts.reboots import REBOOT_RESEND_DELAY, manual_reboot_reason
from guards.core.hosts.tracking import is_needed_for_successor
from guards.core.poll import Poll, timestamp_age
from guards.shared.durations import format_duration


def describe_problem(poll: Poll, host: FreedHost) -> str:
    """Return why the host needs an operator, as the end of a sentence about it. Empty if it does not, or not yet."""
    waited = timestamp_age(host.stage_since, poll)
    if host.stage is HostStage.RETURNED:
        return "has started its old installation again, instead of booting from the network"
    if host.stage is HostStage.WIPING:
        limit = poll.parameters.stuck_after
        return f"is not wiped after {format_duration(limit)}" if waited >= limit else ""
    if risks := blocking_data_risks(poll, host):
        return describe_risks(risks)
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
    if host.reboot_blocked_reason and (waited >= REBOOT_RESEND_DELAY or blocking_heartbeat_risks(poll, host)):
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


def describe_risks(risks: tuple[DataRisk, ...]) -> str:
    causes = "; ".join(risk.message for risk in risks)
    if all(risk.is_failed_read for risk in risks):
        return f"must not be rebooted yet, because the other copies of its data cannot be verified: {causes}"
    return f"must not be rebooted yet, because its disks may hold the last copy of some data: {causes}"


def awaits_only_a_read(poll: Poll, host: FreedHost) -> bool:
    """Return whether the host's reboot is withheld because a read fails, and no risk to its data is known."""
    risks = (*blocking_data_risks(poll, host), *blocking_heartbeat_risks(poll, host))
    return bool(risks) and all(risk.is_failed_read for risk in risks)


def blocking_data_risks(poll: Poll, host: FreedHost) -> tuple[DataRisk, ...]:
    """Return the risks to the data, if they are what keeps the host from its successor."""
    is_retry_withheld = host.stage is HostStage.REBOOTED and bool(host.reboot_blocked_reason)
    needs_reboot = host.stage is HostStage.RELEASED or is_retry_withheld
    if needs_reboot and is_needed_for_successor(poll, host):
        return data_risks(poll, host)
    return ()


def blocking_heartbeat_risks(poll: Poll, host: FreedHost) -> tuple[DataRisk, ...]:
    """Return the missing heartbeats, if they are what has withheld the run's reboot."""
    if host.stage is HostStage.RELEASED and host.reboot_blocked_reason:
        return heartbeat_risks(poll, host)
    return ()
