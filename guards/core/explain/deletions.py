"""Report a Machine deletion that does not end: its stage, what blocks it, and what an operator can do.

The Machine's Deleting condition names the stage. Some control-plane providers know more, for example that they hold
the deletion to protect etcd's quorum. Their finding is preferred if it has remedies.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime, timedelta
from operator import itemgetter

from guards.core.explain.deletion_stages import explain_stage
from guards.core.explain.etcd_hook import provider_deletion_findings
from guards.core.model import Machine, Teardown
from guards.core.poll import Poll, find_unavailable_machines, timestamp_age
from guards.core.verdict import Finding
from guards.shared.remedies import Risk

MAX_REPORTED_DELETIONS = 3
"""How many stuck deletions are reported at a time, the oldest first."""


def find_stuck_deletions(poll: Poll) -> Iterator[Finding]:
    """Yield a finding for each Machine that has been deleting for too long."""
    overdue = []
    for machine in find_unavailable_machines(poll.snapshot):
        if machine.deleting_since and timestamp_age(machine.deleting_since, poll) >= _stuck_threshold(poll, machine):
            overdue.append((machine.deleting_since, machine))
    overdue.sort(key=itemgetter(0))

    provider_findings = {finding.machine: finding for finding in provider_deletion_findings(poll)}
    for since, machine in overdue[:MAX_REPORTED_DELETIONS]:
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
    awaited, remedies = explain_stage(poll, machine, teardown)

    # If an earlier stage took most of the time, this one may still end by itself, so it is too soon to skip it.
    if teardown.stage_since and timestamp_age(teardown.stage_since, poll) < _stuck_threshold(poll, machine) / 2:
        remedies = [remedy for remedy in remedies if remedy.loss is Risk.NOTHING]

    gist = f"has been deleting since {since:%Y-%m-%d %H:%M} UTC, and waits for {awaited}"
    text = f"{gist} ({machine.deletion_message})" if machine.deletion_message else gist
    return Finding("stuck-deletion", text, subject=f"Machine {machine.name}", remedies=tuple(remedies), gist=gist)


def _stuck_threshold(poll: Poll, machine: Machine) -> timedelta:
    """Return `stuckAfter`, or the timeout if that is shorter, so that a run which times out has the remedies."""
    return min(poll.parameters.stuck_after, poll.progress_timeout(machine.scope))
