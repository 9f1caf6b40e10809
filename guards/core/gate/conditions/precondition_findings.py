"""Describe an unmet precondition to the operator, with the ways to fix or waive it."""

from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.verdict import Finding
from guards.shared.preconditions import PER_MACHINE_RULES, waiver_instructions
from guards.shared.remedies import Remedy, Risk, safe_remedy
from guards.shared.rules import look_up_rule


def outcome_to_finding(outcome: PreconditionOutcome) -> Finding:
    """Return the finding for an unmet precondition. Its key, `RULE/NAME`, is what a user lists to waive it."""
    text = outcome.message if outcome.status is Status.FAILED else f"not checked: {outcome.message}"
    remedies = (*fix_remedies(outcome), waiver_remedy(outcome))
    key = f"{outcome.rule}/{outcome.object_name}"
    return Finding(outcome.rule, text, outcome.pool_reference, remedies=remedies, key=key)


def fix_remedies(outcome: PreconditionOutcome) -> tuple[Remedy, ...]:
    """Return the remedies that remove the cause, so that a waiver is never the only one."""
    if outcome.remedies:
        return outcome.remedies
    if look_up_rule(outcome.rule).needs_spec_change and outcome.status is Status.FAILED:
        return (safe_remedy("correct or revert the change in git"),)
    return (safe_remedy("fix the cause"),)


def waiver_remedy(outcome: PreconditionOutcome) -> Remedy:
    """Return the remedy that waives this precondition in the config file."""
    loss = Risk.DATA if outcome.rule in PER_MACHINE_RULES else Risk.SAFEGUARDS
    return Remedy(waiver_instructions(outcome.rule, outcome.object_name), loss=loss)
