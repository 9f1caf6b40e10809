"""Decide whether and how to remediate a stuck machine: reboot first, and delete only if that did not help.

A machine is stuck once it has been down for `stuckAfter` without reaching a further stage of its lifecycle.

The decision has three steps: find the stuck machine, choose between reboot and delete, and check that no rule forbids
the action. If any data is missing, old or ambiguous, the run waits and takes no action.

The Remediator queries the machines that `list_talos_targets` names, and passes their answers to `decide_remediation`.
"""

from dataclasses import dataclass
from datetime import UTC, datetime

from guards.core.evidence import FailedQuery, TalosAnswer, TalosAnswers, TalosTarget
from guards.core.lease_state import LeaseState, find_budgeted_remediations, find_unconfirmed_remediation
from guards.core.model import Machine, Snapshot
from guards.core.poll import Poll, is_state_unknown, timestamp_age
from guards.core.remediation.ladder import EscalationStep, choose_escalation_step
from guards.core.remediation.objections import (
    RemediationCase,
    find_action_objections,
    may_still_be_booting,
    required_healthy_scopes,
)
from guards.core.verdict import Finding
from guards.parameters import Scope
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import safe_remedy
from guards.shared.values import Ready

_MAX_ACTIONS_IN_MESSAGE = 3


@dataclass(frozen=True, slots=True)
class RemediationOrder:
    """A remediation action that no rule forbids, with its target machine."""

    step: EscalationStep
    machine: Machine
    evidence: str
    """A one-line summary of the evidence that justifies the reboot or delete (invariant `named-evidence`)."""


@dataclass(frozen=True, slots=True)
class RemediationAdvice:
    """The decision, at one poll, on whether to reboot or delete a stuck machine of the control plane or the workers."""

    order: RemediationOrder | None = None
    findings: tuple[Finding, ...] = ()
    is_exhausted: bool = False
    """Whether the run has no reboot or delete left that could help. The run then ends and reports `findings`."""


_NO_ADVICE = RemediationAdvice()


def list_talos_targets(poll: Poll, scope: Scope) -> tuple[TalosTarget, ...]:
    """Return the machines whose Talos API must be queried before a remediation action in `scope`."""
    to_query = []
    for peer_scope in required_healthy_scopes(poll, scope):
        for machine in poll.snapshot.machines_in_scope(peer_scope):
            to_query.append(
                TalosTarget(
                    uid=machine.uid,
                    name=machine.name,
                    node_name=machine.node_name,
                    addresses=machine.addresses,
                    is_control_plane=machine.scope is Scope.CONTROL_PLANE,
                )
            )
    return tuple(to_query)


def decide_remediation(poll: Poll, lease_state: LeaseState, scope: Scope, answers: TalosAnswers) -> RemediationAdvice:
    """Decide whether to reboot or delete a stuck machine, given a poll and the machines' Talos API responses.

    The caller must first update the run state with this poll and these responses.
    """
    pending = find_unconfirmed_remediation(lease_state)
    if pending is not None:
        return RemediationAdvice(findings=(Finding("act", f"{pending}: waiting for confirmation"),))
    stuck = find_stuck_machine(poll, lease_state, scope)
    if stuck is None:
        return _NO_ADVICE

    step = choose_escalation_step(stuck, poll, lease_state, answers)
    if isinstance(step, Finding):  # no action is left for this machine
        return _give_up(stuck, poll, lease_state, step)

    case = RemediationCase(machine=stuck, step=step, poll=poll, lease_state=lease_state, talos_answers=answers)
    if limit_reached := _check_action_limit(poll, lease_state):
        return _advise_at_limit(case, limit_reached)
    if objections := list(find_action_objections(case)):
        return RemediationAdvice(findings=_explain_inaction(stuck, poll, lease_state, objections))
    return RemediationAdvice(order=RemediationOrder(step, stuck, describe_evidence(case)))


def _advise_at_limit(case: RemediationCase, limit_reached: Finding) -> RemediationAdvice:
    """Give up, unless the machine is still booting and so may come up unaided."""
    if may_still_be_booting(case):
        reasons = list(find_action_objections(case)) or [limit_reached]
        return RemediationAdvice(findings=_explain_inaction(case.machine, case.poll, case.lease_state, reasons))
    return _give_up(case.machine, case.poll, case.lease_state, limit_reached)


def _give_up(machine: Machine, poll: Poll, lease_state: LeaseState, reason: Finding) -> RemediationAdvice:
    """End the run, unless the machine was down before it started and the other machines are still being replaced."""
    is_tolerated = machine.uid in poll.run_state.failures.initially_down_uids and _makes_progress(poll, machine.scope)
    findings = _explain_inaction(machine, poll, lease_state, [reason])
    return RemediationAdvice(findings=findings, is_exhausted=not is_tolerated)


def _makes_progress(poll: Poll, scope: Scope) -> bool:
    """Return whether the rollout of `scope` has made progress within `stuckAfter`.

    One stuck machine need not stop a rollout: if the budget allows two to be down, the others can still be replaced.
    """
    return poll.now - poll.run_state.progress.last_progress_by_scope[scope].at < poll.parameters.stuck_after


def _check_action_limit(poll: Poll, lease_state: LeaseState) -> Finding | None:
    """Return a finding if `maxRemediations` is used up."""
    done = find_budgeted_remediations(lease_state, poll.snapshot)
    allowed = poll.parameters.max_remediations
    if len(done) >= allowed:
        latest = "; ".join(str(record) for record in done[-_MAX_ACTIONS_IN_MESSAGE:])
        text = f"maxRemediations is {allowed} per generation and in 24 h, {len(done)} done ({latest})"
        return Finding("R-budget", text, remedies=(safe_remedy("repair the stuck machine manually"),))
    return None


def find_stuck_machine(poll: Poll, lease_state: LeaseState, scope: Scope) -> Machine | None:
    """Return the scope's first machine that has been down for `stuckAfter` without any progress, or None."""
    for machine in find_down_machines(poll.snapshot, scope):
        if poll.now - stuck_since(machine, poll, lease_state) >= poll.parameters.stuck_after:
            return machine
    return None


def find_down_machines(snapshot: Snapshot, scope: Scope) -> tuple[Machine, ...]:
    """Return the scope's machines that are confirmed not Ready and are neither deleting nor updating."""
    return tuple(machine for machine in snapshot.machines_in_scope(scope) if _is_unexpectedly_down(machine))


def _is_unexpectedly_down(machine: Machine) -> bool:
    if machine.deleting_since is not None or machine.in_place_update_message:
        return False  # it is expected to be down
    return machine.ready_status is not Ready.TRUE and not is_state_unknown(machine)


def stuck_since(machine: Machine, poll: Poll, lease_state: LeaseState) -> datetime:
    """Return the time since which a down machine counts as stuck.

    That is the latest of four events: the machine reached a new milestone, the run saw it go down, it was last
    remediated, or its Ready condition last changed.

    The Ready condition reveals a machine that recovered and failed again between two polls. If the condition has no
    timestamp, the current time is used.
    """
    progressed_at = poll.run_state.progress.milestones[machine.uid].reached_at
    seen_down_at = poll.run_state.failures.down_since[machine.uid]
    ready_since = machine.ready_since or poll.snapshot.server_time
    ready_changed_at = poll.now - timestamp_age(ready_since, poll)  # by the pod's clock, like the other times
    actions = [record for record in lease_state.remediations if record.machine_uid == machine.uid]
    remediated_at = [record.recorded_at for record in actions if not record.is_refused_reboot]
    return max(progressed_at, seen_down_at, ready_changed_at, *remediated_at)


def _explain_inaction(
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
    return str(poll.run_state.progress.milestones[machine.uid].stage)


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
