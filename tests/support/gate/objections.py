"""A helper that lists the objections to a remediation in enforce mode."""

from guards.core.evidence import TalosAnswers
from guards.core.lease_state import Action, LeaseState
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.remediation.ladder import EscalationStep
from guards.core.remediation.objections import RemediationCase, find_action_objections

RULES = ("R-data", "R-successor")


def against(stuck: Machine, poll: Poll, action: Action = Action.DELETE, rules: tuple[str, ...] = RULES) -> list[str]:
    case = RemediationCase(stuck, EscalationStep(action, ""), poll, LeaseState(), TalosAnswers(poll.now, {}, {}))
    return [f"[{each.rule}] {each.text_with_remedies}" for each in find_action_objections(case) if each.rule in rules]
