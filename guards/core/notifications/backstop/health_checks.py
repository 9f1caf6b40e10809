"""Announce the machines that a MachineHealthCheck has marked, and for which the backstop has started no run."""

from dataclasses import replace

from guards.core.advice.remedies.held_workers import rejected_remediation_findings
from guards.core.advice.remedies.stopped_pools import with_stop_warnings
from guards.core.poll import Poll
from guards.core.requests.reminders import BackstopNotice


def held_machines_notice(poll: Poll) -> BackstopNotice | None:
    """Return one notice for them all. It is sent again at once if it is about other machines."""
    findings = tuple(
        replace(finding, remedies=with_stop_warnings(poll, finding.remedies))
        for finding in rejected_remediation_findings(poll)
    )
    topic = " ".join(("health-check", *(finding.key for finding in findings)))
    return BackstopNotice(topic, findings) if findings else None
