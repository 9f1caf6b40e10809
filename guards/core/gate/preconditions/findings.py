"""Turn an unmet precondition into a finding, with its fix and its waiver as the remedies."""

from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.verdict import Finding
from guards.shared.messages.remedies import Remedy, Risk, safe_remedy
from guards.shared.preconditions import (
    PER_MACHINE_RULES,
    waiver_instructions,
)


def outcome_to_finding(outcome: PreconditionOutcome, *others: PreconditionOutcome) -> Finding:
    """Return the finding for an unmet precondition. `others` have the same cause, and its waiver covers them too."""
    is_in_one_pool = all(other.pool_reference == outcome.pool_reference for other in others)
    subject = outcome.pool_reference if is_in_one_pool else ""
    remedies = (*fix_remedies(outcome), waiver_remedy(outcome, *others))
    return Finding(outcome.rule, describe_outcome(outcome), subject, remedies=remedies, key=outcome.key)


def describe_outcome(outcome: PreconditionOutcome) -> str:
    return outcome.message if outcome.status is Status.FAILED else f"not checked: {outcome.message}"


def fix_remedies(outcome: PreconditionOutcome) -> tuple[Remedy, ...]:
    """Return the remedies that remove the cause, so that a waiver is never the only one."""
    if outcome.remedies:
        return outcome.remedies
    if outcome.needs_commit:
        return (safe_remedy(f"correct the spec of {outcome.pool_reference} in git"),)
    return (safe_remedy("fix the cause"),)


def waiver_remedy(outcome: PreconditionOutcome, *others: PreconditionOutcome) -> Remedy:
    """Return the remedy that waives this precondition in the config file."""
    loss = Risk.DATA if outcome.rule in PER_MACHINE_RULES else Risk.SAFEGUARDS
    names = dict.fromkeys(each.object_name for each in (outcome, *others))
    return Remedy(waiver_instructions(outcome.rule, *names), loss=loss)
