"""A helper that lists the objections to a remediation in enforce mode."""

from guards.core.evidence import Round
from guards.core.lease_state import Action, LeaseState
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.remediation.case import Case
from guards.core.remediation.ladder import Rung
from guards.core.remediation.objections import objections

RULES = ("R-data", "R-successor")


def against(stuck: Machine, poll: Poll, action: Action = Action.DELETE, rules: tuple[str, ...] = RULES) -> list[str]:
    case = Case(stuck, Rung(action, ""), poll, LeaseState(), Round(poll.now, {}, {}))
    return [f"[{each.rule}] {each.advised}" for each in objections(case) if each.rule in rules]
