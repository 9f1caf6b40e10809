"""Shorten a long list of findings for a reader: a rule that many objects break is shown once."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from guards.core.verdict import Finding, Level, sort_by_severity
from guards.core.wording.phrases import format_count, join_truncated
from workflows.gitops.range_analysis import RULES
from workflows.plan.model import Commits, Plan

UNCHECKED_KEY = "unchecked "  # followed by the object that could not be looked up
_MAX_FINDINGS = 4  # the number of findings up to which all are shown


def collapse_repeated_notices(document: Plan | Commits) -> Iterator[Finding]:
    """Yield the notices to print. In a long offline plan, only the first of each rule and level is kept.

    This applies to text and Markdown. JSON and YAML have every notice.
    """
    notices = _merge_unchecked_references(document.insights)
    findings = [insight for insight in notices if insight.rule in RULES and not insight.key.startswith(UNCHECKED_KEY)]
    if not isinstance(document, Commits) or len(findings) <= _MAX_FINDINGS:
        yield from notices
        return

    groups: dict[tuple[Level, str], list[Finding]] = {}
    for finding in findings:
        groups.setdefault((finding.level, finding.rule), []).append(finding)

    for insight in notices:
        group = groups.get((insight.level, insight.rule), [])
        if len(group) < 2 or insight.key.startswith(UNCHECKED_KEY):
            yield insight
        elif insight is group[0]:
            note = f"This rule has {format_count(len(group) - 1, 'more finding')}; `-o yaml` lists all."
            yield replace(insight, impact=f"{insight.impact} {note}".lstrip())


def _merge_unchecked_references(notices: Sequence[Finding]) -> Sequence[Finding]:
    """Return the notices, with a single one for all the referenced objects that may be applied from elsewhere."""
    unchecked = []
    others = []
    for notice in notices:
        if notice.key.startswith(UNCHECKED_KEY):
            unchecked.append(notice)
        else:
            others.append(notice)
    if len(unchecked) < 2:
        return notices

    names = join_truncated(dict.fromkeys(notice.key.removeprefix(UNCHECKED_KEY) for notice in unchecked), _MAX_FINDINGS)
    text = f"not checked, because they may be applied from outside this tree: {names}"
    merged = replace(unchecked[0], text=text, impact="`-o yaml` lists each reference.", remedies=())
    return sort_by_severity((*others, merged))
