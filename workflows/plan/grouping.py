"""Arrange a plan's findings so that those with a common way out stand together above it."""

from collections.abc import Iterable
from dataclasses import replace

from guards.core.verdict import Finding
from workflows.live.diagnosis import ways_out


def group_by_way_out(findings: Iterable[Finding]) -> list[list[Finding]]:
    """Return the findings in groups that share no way out. The last finding of a group has all its remedies."""
    groups: list[list[Finding]] = []
    for finding in findings:
        related = [group for group in groups if _share_a_way_out(group, finding)]
        if not related:
            groups.append([finding])
            continue
        first, *others = related
        for group in others:
            first += group
            groups.remove(group)
        first.append(finding)
    return [_with_remedies_last(group) for group in groups]


def _share_a_way_out(group: list[Finding], finding: Finding) -> bool:
    """Return whether they have fewer ways out together than apart. Advice without a command stays with its cause."""
    if not any(remedy.run or remedy.commands for remedy in finding.remedies):
        return False
    return len(ways_out([*group, finding])) < len(ways_out(group)) + len(ways_out([finding]))


def _with_remedies_last(group: list[Finding]) -> list[Finding]:
    *earlier, last = group
    return [*(replace(finding, remedies=()) for finding in earlier), replace(last, remedies=ways_out(group))]
