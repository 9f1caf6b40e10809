"""Shorten a long list of findings for a reader: a rule that many objects break is shown once."""

from collections.abc import Iterator, Sequence

from guards.core.wording import format_count
from workflows.live.insight import Insight
from workflows.plan.model import Commits, Plan
from workflows.verify.findings import RULES
from workflows.verify.objects import group_pairs

MAX_FINDINGS = 4
"""The number of findings up to which all are shown."""
MAX_REASONS = 8
"""The number of a pool's changed fields up to which all are shown."""


def truncate_reasons(fields: Sequence[str]) -> Sequence[str]:
    """Return the first changed fields, and the number of the others."""
    if len(fields) <= MAX_REASONS:
        return fields
    listed = fields[: MAX_REASONS - 1]
    return (*listed, f"and {len(fields) - len(listed)} more")


def collapse_repeated_notices(document: Plan | Commits) -> Iterator[Insight]:
    """Yield the notices to print. In a long offline plan, only the first of each rule and level is kept.

    This applies to text and Markdown. JSON and YAML have every notice.
    """
    findings = [insight for insight in document.insights if insight.rule in RULES]
    if not isinstance(document, Commits) or len(findings) <= MAX_FINDINGS:
        yield from document.insights
        return

    groups = group_pairs(((finding.level, finding.rule), finding) for finding in findings)
    for insight in document.insights:
        group = groups.get((insight.level, insight.rule), [])
        if len(group) < 2:
            yield insight
        elif insight is group[0]:
            note = f"This rule has {format_count(len(group) - 1, 'more finding')}; `-o yaml` lists all."
            yield insight.model_copy(update={"impact": f"{insight.impact} {note}".lstrip()})
