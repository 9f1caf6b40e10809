"""Report the preconditions that a run does not enforce, because they are waived, skipped or disabled."""

from collections.abc import Iterator

from guards.core.gate.preconditions.unmet import precondition_outcomes
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.shared.preconditions import Probe

WARNING_KEY = "warning"


def unchecked_preconditions(poll: Poll) -> Iterator[Finding]:
    """Yield a finding for each precondition that was waived or skipped.

    Such a precondition has not passed, but does not block any permit. If its probe suspects a problem without being
    certain, the finding has the key `WARNING_KEY`.
    """
    for outcome in precondition_outcomes(poll):
        if finding := unchecked_finding(poll, outcome):
            yield finding


def unchecked_finding(poll: Poll, outcome: PreconditionOutcome) -> Finding | None:
    """Return the finding for an outcome that is waived or skipped, or None if the outcome blocks permits."""
    if outcome.is_waived(poll.parameters.waive):
        return Finding(outcome.rule, f"waived: {outcome.message}", subject=outcome.pool_reference)
    if outcome.status is not Status.SKIPPED:
        return None
    key = WARNING_KEY if outcome.is_warning else "not checked"
    text = f"{key}: {outcome.message}"
    return Finding(outcome.rule, text, subject=outcome.pool_reference, remedies=outcome.remedies, key=key)


def disabled_probes(poll: Poll) -> list[Probe]:
    """Return the precondition probes that are not enabled for this run and have no results."""
    enabled = poll.parameters.preconditions.probes
    evaluated = poll.snapshot.probe_results.outcomes_by_probe
    # The storage probe has no switch under `preconditions`: any entry under `storage` enables it.
    excluded = {*enabled, *evaluated, Probe.STORAGE}
    return [probe for probe in Probe if probe not in excluded]
