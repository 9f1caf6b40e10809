"""How findings and remedies appear in `-o json`. The models hold the rules' own types until they are written."""

from datetime import datetime
from typing import Annotated

from pydantic import InstanceOf, PlainSerializer

from guards.core.verdict import Finding, Level, collect_remedies
from guards.shared.messages.remedies import Remedy, Risk, remedy_to_json
from workflows.live.base_document import Document


class StepDocument(Document):
    """An instruction that comes before a remedy's own."""

    text: str
    command: str
    """Empty if the step is done by hand or in git."""


class RemedyDocument(Document):
    """One thing that an operator can do."""

    text: str
    command: str
    """Empty if it is done by hand or in git."""
    loss: Risk
    first: tuple[StepDocument, ...]
    """The steps that must come before it, in order."""


class FindingDocument(Document):
    """A condition that may need an operator's attention."""

    level: Level
    what: str
    rule: str
    """ID of the rule that has found it; empty if there is none."""
    machine: str
    """Name of the affected Machine, if any."""
    since: datetime | None
    impact: str
    """The consequence for the rollout."""
    commands: tuple[str, ...]
    """The commands of the remedies, in their order."""
    remedies: tuple[RemedyDocument, ...]
    """What an operator can do, the least destructive first. A run that completes a revert precedes them all."""


def _remedy_documents(remedies: tuple[Remedy, ...]) -> tuple[RemedyDocument, ...]:
    return tuple(RemedyDocument.model_validate(remedy_to_json(remedy)) for remedy in remedies)


def _finding_document(finding: Finding) -> FindingDocument:
    return FindingDocument(
        level=finding.level,
        what=finding.cause,
        rule=finding.rule,
        machine=finding.machine,
        since=finding.since,
        impact=finding.impact,
        commands=finding.commands,
        remedies=_remedy_documents(collect_remedies([finding])),
    )


Remedies = Annotated[tuple[Remedy, ...], PlainSerializer(_remedy_documents)]
Findings = tuple[Annotated[InstanceOf[Finding], PlainSerializer(_finding_document)], ...]
