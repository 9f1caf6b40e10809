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
NAME_WIDTH = max(len(check.name) for check in CHECKS)
MARGIN = " " * (NAME_WIDTH + 4)
MAX_CLUSTERS = 6
MAX_MESSAGE = 500
"""Maximum characters shown of a row's message, much of which is external text."""

Findings = Iterable[tuple[Check, Row]]
Line = tuple[str, str]
"""One output line and its colour."""


def lines(results: Findings, width: int) -> Iterator[Line]:
    """Yield the table's lines, wrapped to `width`. Commands are never wrapped, so that they can be copied."""
    previous_name = ""
    for check, row in distinct(results):
        name = "" if check.name == previous_name else check.name
        previous_name = check.name

        colour = COLOURS[row.mark]
        first, *rest = _wrap(row.seen, width)
        yield f"{SIGNS[row.mark]} {name:<{NAME_WIDTH}}  {first}", colour
        for line in rest:
            yield MARGIN + line, colour
        if row.mark is not Mark.GOOD:
            yield from _advice_lines(check, row, width)


def _advice_lines(check: Check, row: Row, width: int) -> Iterator[Line]:
    """Yield the lines below a failure or warning: the requirement, and the command to run next."""
    for line in _wrap(f"expected: {check.expected}", width):
        yield MARGIN + line, ""

    commands = program.as_typed(next_command(check, row)).split("\n")
    # A long command moves to the left, so that the terminal need not wrap it.
    spare_columns = width - max(map(len, commands))
    margin = MARGIN[: max(4, spare_columns)]
    for command in commands:
        yield margin + command, "cyan"


def distinct(results: Findings) -> Iterator[tuple[Check, Row]]:
    """Yield each row once, with the names of the clusters that it applies to."""
    clusters_by_row: dict[tuple[Check, Row], list[str]] = {}
    for check, row in results:
        clusters = clusters_by_row.setdefault((check, row.without_cluster()), [])
        if row.cluster:
            clusters.append(row.cluster)

    for (check, row), clusters in clusters_by_row.items():
        yield check, row.about(few(clusters, MAX_CLUSTERS)) if clusters else row


def _wrap(text: str, width: int) -> list[str]:
    columns = max(width - len(MARGIN), 20)
    return wrap(printable(text, MAX_MESSAGE), columns, break_long_words=False, break_on_hyphens=False)


def marked(results: Findings, mark: Mark) -> list[str]:
    """Return the names of the checks that have a row with this mark."""
    return list(dict.fromkeys(check.name for check, row in results if row.mark is mark))


def summary(results: list[tuple[Check, Row]]) -> str:
    """Return the closing line, which counts the checks that failed or were not verified."""
    names = {check.name for check, _ in results}
    failed = marked(results, Mark.BAD)
    unverified = marked(results, Mark.UNKNOWN)
    return f"{len(names)} checks: {len(failed)} failed, {len(unverified)} not verified"


def next_command(check: Check, row: Row) -> str:
    """Return the row's own command, or else the check's command for manual inspection."""
    return row.next or check.look


def document(results: Findings) -> list[dict[str, Any]]:
    """Return one entry per row, for JSON and YAML output."""
    return [
        {
            "check": check.name,
            "result": row.mark.value,
            "seen": row.seen,
            "expected": check.expected,
            "next": "" if row.mark is Mark.GOOD else next_command(check, row),
        }
        for check, row in results
    ]
