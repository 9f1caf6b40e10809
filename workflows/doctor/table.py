"""Rendering of `doctor`'s rows as text for a terminal or pipe, or as a JSON-ready document."""

from collections.abc import Iterable, Iterator
from textwrap import wrap
from typing import Any

from guards.core.wording import few
from guards.shared.text import printable
from workflows.doctor.catalogue import CHECKS, Check
from workflows.doctor.rows import Mark, Row
from workflows.terminal import program

SIGNS = {Mark.GOOD: "✔", Mark.BAD: "✖", Mark.UNKNOWN: "⚠"}
COLOURS = {Mark.GOOD: "green", Mark.BAD: "red", Mark.UNKNOWN: "yellow"}
NAMES = max(len(check.name) for check in CHECKS)
MARGIN = " " * (NAMES + 4)
NAMED = 6
LONGEST = 500
"""Maximum characters shown of a row's message, much of which is external text."""

Findings = Iterable[tuple[Check, Row]]
Line = tuple[str, str]
"""One output line and its colour."""


def lines(findings: Findings, width: int) -> Iterator[Line]:
    """Yield the table's lines, wrapped to `width`. Commands are never wrapped, so that they can be copied."""
    before = ""
    for check, row in distinct(findings):
        name = "" if check.name == before else check.name
        before = check.name
        first, *more = _wrapped(row.seen, width)
        yield f"{SIGNS[row.mark]} {name:<{NAMES}}  {first}", COLOURS[row.mark]
        yield from ((MARGIN + line, COLOURS[row.mark]) for line in more)
        if row.mark is not Mark.GOOD:
            yield from ((MARGIN + line, "") for line in _wrapped(f"expected: {check.expected}", width))
            steps = program.as_typed(next_command(check, row)).split("\n")
            margin = MARGIN[: max(4, width - max(map(len, steps)))]
            yield from ((margin + step, "cyan") for step in steps)


def distinct(findings: Findings) -> Iterator[tuple[Check, Row]]:
    """Yield each row once, with the names of the clusters that it applies to."""
    clusters_by_row: dict[tuple[Check, Row], list[str]] = {}
    for check, row in findings:
        clusters = clusters_by_row.setdefault((check, row.without_cluster()), [])
        if row.cluster:
            clusters.append(row.cluster)
    for (check, row), clusters in clusters_by_row.items():
        yield check, row.about(few(clusters, NAMED)) if clusters else row


def _wrapped(text: str, width: int) -> list[str]:
    return wrap(printable(text, LONGEST), max(width - len(MARGIN), 20), break_long_words=False, break_on_hyphens=False)


def marked(findings: Findings, mark: Mark) -> list[str]:
    """Return the names of the checks that have a row with this mark."""
    return list(dict.fromkeys(check.name for check, row in findings if row.mark is mark))


def summary(findings: list[tuple[Check, Row]]) -> str:
    failed, unseen = marked(findings, Mark.BAD), marked(findings, Mark.UNKNOWN)
    return f"{len({check.name for check, _ in findings})} checks: {len(failed)} failed, {len(unseen)} not verified"


def next_command(check: Check, row: Row) -> str:
    return row.next or check.look


def document(findings: Findings) -> list[dict[str, Any]]:
    return [
        {
            "check": check.name,
            "result": row.mark.value,
            "seen": row.seen,
            "expected": check.expected,
            "next": "" if row.mark is Mark.GOOD else next_command(check, row),
        }
        for check, row in findings
    ]
