"""Arrange a plan's findings so that those with a common way out stand together above it."""

from collections.abc import Iterable
from dataclasses import replace

from guards.core.verdict import Finding
from workflows.live.diagnosis import ways_out

_NEXT_RUN = "the next run"  # a cluster has only one, whatever flags a finding gives it


def group_by_way_out(findings: Iterable[Finding]) -> list[list[Finding]]:
    """Return the findings in groups that share no command. The last finding of a group has all its remedies."""
    groups: list[list[Finding]] = []
    for finding in findings:
        related = [group for group in groups if _commands_of(group) & _commands_of([finding])]
        if not related:
            groups.append([finding])
            continue
        first, *others = related
        for group in others:
            first += group
            groups.remove(group)
        first.append(finding)
    return [_with_remedies_last(group) for group in groups]


def _commands_of(findings: Iterable[Finding]) -> set[str]:
    commands: set[str] = set()
    for finding in findings:
        commands.update(finding.commands)
        if any(remedy.only_starts_a_run for remedy in finding.remedies):
            commands.add(_NEXT_RUN)
    return commands


def _with_remedies_last(group: list[Finding]) -> list[Finding]:
    *earlier, last = group
    return [*(replace(finding, remedies=()) for finding in earlier), replace(last, remedies=ways_out(group))]
