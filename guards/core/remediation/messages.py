"""The messages that tell an operator why a stuck machine is rebooted or deleted, or why it is left alone."""

from datetime import UTC, datetime

from guards.core.evidence import FailedQuery, TalosAnswer
from guards.core.lease_state import LeaseState
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.remediation.case import RemediationCase
from guards.core.remediation.stuck import stuck_since
from guards.core.verdict import Finding
from guards.shared.durations import format_duration


def explain_inaction(
    machine: Machine, poll: Poll, lease_state: LeaseState, reasons: list[Finding]
) -> tuple[Finding, ...]:
    """Return the reasons, each introduced by which machine is stuck and since when."""
    since = stuck_since(machine, poll, lease_state)
    milestone = _last_milestone(machine, poll)
    opening = f"Machine {machine.name} has been stuck since {since:%H:%M:%S} UTC (last: {milestone}), not remediated"
    return tuple(Finding(reason.rule, f"{opening}: {reason.text}", remedies=reason.remedies) for reason in reasons)


def describe_evidence(case: RemediationCase) -> str:
    """Return one line with the evidence that justifies a reboot or delete.

    It gives how long the machine has been stuck, how it and its peers responded, its UID and resourceVersion, and the
    time of the poll.
    """
    machine = case.machine
    poll = case.poll

    facts = []
    if case.step.delete_reason:
        facts.append(case.step.delete_reason)
    if case.deletion_forecast and case.deletion_forecast.drain_can_block_forever:
        facts.append("its drain has no timeout (nodeDrainTimeoutSeconds)")

    stuck_for = format_duration(poll.now - stuck_since(machine, poll, case.lease_state))
    milestone = _last_milestone(machine, poll)
    facts.append(f"no progress for {stuck_for} (last: {milestone}), Talos: {_describe_talos_status(case)}")
    facts.append(_describe_peers(case))
    facts.append(f"UID {machine.uid}, resourceVersion {machine.resource_version}, seen at {poll.now:%H:%M:%S} UTC")
    return "; ".join(facts)


def _last_milestone(machine: Machine, poll: Poll) -> str:
    """Return the name of the latest milestone that the machine has reached in its lifecycle."""
    return str(poll.run_state.milestones[machine.uid].stage)


def _describe_talos_status(case: RemediationCase) -> str:
    if not isinstance(case.target_answer, TalosAnswer):
        return "no answer"
    booted_at = datetime.fromtimestamp(case.target_answer.boot_time, UTC)
    return f"stage {case.target_answer.stage}, booted at {booted_at:%Y-%m-%d %H:%M:%S} UTC"


def _describe_peers(case: RemediationCase) -> str:
    """Say how many other machines and etcd members have answered."""
    stuck_uid = case.machine.uid
    answers = case.talos_answers
    peers = sum(isinstance(answer, TalosAnswer) for uid, answer in answers.machines.items() if uid != stuck_uid)
    members = sum(not isinstance(view, FailedQuery) for uid, view in answers.etcd.items() if uid != stuck_uid)
    status = f"{peers} others available and answering"
    if members:
        status += f", etcd confirmed by {members} members"
    return status
