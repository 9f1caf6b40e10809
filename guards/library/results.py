"""What the public functions return and raise.

These classes mirror the internal ones in `guards.core.verdict`, so that those can change without breaking users' code.
Their fields match the CLI's JSON output.
"""

from dataclasses import dataclass
from typing import Literal

from guards.core import verdict
from guards.exits import Exit
from guards.shared.messages import remedies
from guards.shared.messages.rules import RuleId

DecisionName = Literal["", "roll", "converged", "scaling", "bootstrapping", "unhealthy", "refused", "superseded"]


class GuardError(Exception):
    """The cluster could not be read, an argument is invalid, or `raise_if_failed` was called on a failed result.

    `exit_code` is the code that a run would exit with: 2 for invalid input, 3 for a failed rule or a missing Cluster, 4
    for a timeout, 69 if the server is unreachable, and 77 if a permission is missing.
    """

    def __init__(self, message: str, exit_code: int = Exit.USAGE) -> None:
        super().__init__(message)
        self.exit_code = int(exit_code)


@dataclass(frozen=True)
class Remedy:
    """One thing that an operator can do about a finding."""

    text: str
    """The instruction."""
    command: str
    """The shell command that carries it out. Empty if it is done by hand or in git."""
    loss: Literal["nothing", "safeguards", "data", "quorum"]
    """What it can lose."""
    first: tuple[Remedy, ...] = ()
    """The steps that must come before it, in order."""


@dataclass(frozen=True)
class Finding:
    """One cause of a failure."""

    rule: RuleId | Literal[""]
    """The ID of the [rule](rules.md), such as `G2`. Empty for a cause without one, such as a timeout."""
    subject: str
    """The object that it concerns, as `Kind name`. Empty if only the text names it."""
    text: str
    """The cause, for people. Its wording can change between releases."""
    remedies: tuple[Remedy, ...] = ()
    """What an operator can do, the least destructive first. A run that completes a revert precedes them all."""


@dataclass(frozen=True)
class Result:
    """The answer of a guard. In a boolean context it is true only if the guard passed."""

    exit_code: int
    """0 if the guard passed, 3 if a rule failed, 4 after a timeout."""
    message: str
    """The answer, for people."""
    findings: tuple[Finding, ...] = ()
    """The causes of a failure. Empty if the guard passed."""
    decision: DecisionName = ""
    """From `preflight` only: `roll`, `converged`, `scaling`, `bootstrapping`, `unhealthy` or `refused`."""
    not_checked: tuple[str, ...] = ()
    """What a run evaluates for this cluster and the guard did not, such as `heartbeats`."""

    def __bool__(self) -> bool:
        return self.exit_code == Exit.DONE

    def raise_if_failed(self) -> None:
        """Raise `GuardError` with the message and the exit code, unless the guard passed."""
        if not self:
            raise GuardError(self.message, self.exit_code)


def to_public_result(result: verdict.Result, not_checked: tuple[str, ...] = ()) -> Result:
    """Convert an internal result. `not_checked` names the checks that only a run can evaluate."""
    decision: DecisionName = result.decision.value if result.decision else ""
    return Result(
        exit_code=int(result.exit),
        message=result.text,
        findings=to_public_findings(result),
        decision=decision,
        not_checked=not_checked,
    )


def to_public_findings(result: verdict.Result) -> tuple[Finding, ...]:
    """Convert the findings of an internal result, with each finding's remedies sorted by risk."""
    findings = []
    for finding in result.findings:
        ordered = tuple(_to_public_remedy(remedy) for remedy in remedies.sort_by_risk(finding.remedies))
        findings.append(Finding(rule=finding.rule, subject=finding.subject, text=finding.text, remedies=ordered))
    return tuple(findings)


def _to_public_remedy(remedy: remedies.Remedy) -> Remedy:
    """Convert a remedy. The steps that must come before it inherit its `loss`."""
    earlier_steps = tuple(Remedy(step.text, step.command, remedy.loss.value) for step in remedy.first)
    return Remedy(remedy.last_step.text, remedy.last_step.command, loss=remedy.loss.value, first=earlier_steps)
