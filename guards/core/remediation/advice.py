"""Decide whether and how to remediate a stuck machine: reboot first, and delete only if that did not help.

The decision has three steps: find the stuck machine, choose between reboot and delete, and check that no rule
forbids the action. If any data is missing, old or ambiguous, the run waits and takes no action.

The Remediator queries the machines that `list_talos_targets` names, and passes their answers to `decide_remediation`.
"""

from dataclasses import dataclass

from guards.core.evidence import TalosAnswers, TalosTarget
from guards.core.lease_state import LeaseState
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.remediation.case import RemediationCase, required_healthy_scopes
from guards.core.remediation.ladder import EscalationStep, choose_escalation_step
from guards.core.remediation.messages import describe_evidence, explain_inaction
from guards.core.remediation.objections import find_action_objections
from guards.core.remediation.stuck import find_stuck_machine
from guards.core.remediation.talos_objections import may_still_be_booting
from guards.core.remediation_log import find_budgeted_remediations, find_unconfirmed_remediation
from guards.core.verdict import Finding
from guards.parameters import Scope
from guards.shared.remedies import safe_remedy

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


NO_ADVICE = RemediationAdvice()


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
        return NO_ADVICE

    step = choose_escalation_step(stuck, poll, lease_state, answers)
    if isinstance(step, Finding):  # no action is left for this machine
        return _give_up(stuck, poll, lease_state, step)

    case = RemediationCase(machine=stuck, step=step, poll=poll, lease_state=lease_state, talos_answers=answers)
    if limit_reached := _check_action_limit(poll, lease_state):
        return _advise_at_limit(case, limit_reached)
    if objections := list(find_action_objections(case)):
        return RemediationAdvice(findings=explain_inaction(stuck, poll, lease_state, objections))
    return RemediationAdvice(order=RemediationOrder(step, stuck, describe_evidence(case)))


def _advise_at_limit(case: RemediationCase, limit_reached: Finding) -> RemediationAdvice:
    """Give up, unless the machine is still booting and so may come up unaided."""
    if may_still_be_booting(case):
        reasons = list(find_action_objections(case)) or [limit_reached]
        return RemediationAdvice(findings=explain_inaction(case.machine, case.poll, case.lease_state, reasons))
    return _give_up(case.machine, case.poll, case.lease_state, limit_reached)


def _give_up(machine: Machine, poll: Poll, lease_state: LeaseState, reason: Finding) -> RemediationAdvice:
    """End the run, unless the machine was down before it started and the other machines are still being replaced."""
    is_tolerated = machine.uid in poll.run_state.initially_down_uids and _makes_progress(poll, machine.scope)
    findings = explain_inaction(machine, poll, lease_state, [reason])
    return RemediationAdvice(findings=findings, is_exhausted=not is_tolerated)


def _makes_progress(poll: Poll, scope: Scope) -> bool:
    """Return whether the rollout of `scope` has made progress within `stuckAfter`.

    One stuck machine need not stop a rollout: if the budget allows two to be down, the others can still be replaced.
    """
    return poll.now - poll.run_state.last_progress_by_scope[scope].at < poll.parameters.stuck_after


def _check_action_limit(poll: Poll, lease_state: LeaseState) -> Finding | None:
    """Return a finding if `maxRemediations` is used up."""
    done = find_budgeted_remediations(lease_state, poll.snapshot)
    allowed = poll.parameters.max_remediations
    if len(done) >= allowed:
        latest = "; ".join(str(record) for record in done[-_MAX_ACTIONS_IN_MESSAGE:])
        text = f"maxRemediations is {allowed} per generation and in 24 h, {len(done)} done ({latest})"
        return Finding("R-budget", text, remedies=(safe_remedy("repair the stuck machine manually"),))
    return None
