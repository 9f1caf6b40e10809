"""Turn an unmet precondition into a finding, with its fix and its waiver as the remedies."""

from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.verdict import Finding
from guards.shared.messages.remedies import Remedy, Risk, safe_remedy
from guards.shared.preconditions import (
    PER_MACHINE_RULES,
    waiver_instructions,
)


def outcome_to_finding(outcome: PreconditionOutcome) -> Finding:
    """Return the finding for an unmet precondition."""
    remedies = (*fix_remedies(outcome), waiver_remedy(outcome))
    return Finding(outcome.rule, describe_outcome(outcome), outcome.pool_reference, remedies=remedies, key=outcome.key)


def describe_outcome(outcome: PreconditionOutcome) -> str:
    return outcome.message if outcome.status is Status.FAILED else f"not checked: {outcome.message}"


def fix_remedies(outcome: PreconditionOutcome) -> tuple[Remedy, ...]:
    """Return the remedies that remove the cause, so that a waiver is never the only one."""
    if outcome.remedies:
        return outcome.remedies
    if outcome.needs_commit:
        return (safe_remedy(f"correct the spec of {outcome.pool_reference} in git"),)
    return (safe_remedy("fix the cause"),)


def waiver_remedy(outcome: PreconditionOutcome) -> Remedy:
    """Return the remedy that waives this precondition in the config file."""
    loss = Risk.DATA if outcome.rule in PER_MACHINE_RULES else Risk.SAFEGUARDS
    return Remedy(waiver_instructions(outcome.rule, outcome.object_name), loss=loss)
