"""Rendering of a Report as Markdown, for a ticket or wiki."""

import re
import sys
from collections.abc import Iterator, Sequence

from guards.shared.text import printable
from workflows.live.screen import about
from workflows.report import summary
from workflows.report.record import Report, Slot

SPECIAL_CHARACTERS = re.compile(r"([\\`*_\[\]<>|#])")
"""The characters that must be escaped in Markdown."""


def markdown(report: Report, *, everything: bool = False) -> Iterator[str]:
    """Yield the lines of the report."""
    cluster = f"{_escape(report.namespace)}/{_escape(report.cluster)}"
    yield f"## {cluster}: {summary.mark(report)} {summary.outcome(report)}"
    for block in _blocks(report, everything=everything):
        yield ""
        yield from block


def _blocks(report: Report, *, everything: bool) -> Iterator[list[str]]:
    """Yield the lines of each paragraph, code block, table and list. `everything` is the flag `--all`."""
    yield [_escape(summary.verdict(report))]
    yield [f"Run `{report.run.name}`, {summary.started(report)}. {summary.when(report)}."]

    log = summary.log(report)
    if log:
        heading, *lines = log
        yield [_escape(heading)]
        yield [f"    {line}" for line in lines]  # an indented code block

    for advice in summary.advice(report, everything=everything):
        yield [_escape(advice.sentence)]
        if advice.commands:
            yield ["```sh", *advice.commands, "```"]

    slots = summary.machines(report, everything=everything)
    if slots:
        yield _table(slots)

    events = summary.events(report) if everything else summary.notices(report)
    bullets = [f"Waited {about(wait.time)} {wait.text}" for wait in summary.waits(report)]
    bullets += [f"{summary.clock(event.at)} {event.what}" for event in events]
    bullets += [f"Missing data: {gap}" for gap in report.missing]
    if bullets:
        yield [f"- {_escape(bullet)}" for bullet in bullets]


def _table(slots: Sequence[Slot]) -> list[str]:
    heading = _row([name.capitalize() for name in summary.HEADING])
    separator = "|" + "---|" * len(summary.HEADING)
    rows = [_row(summary.cells(slot)) for slot in slots]
    return [heading, separator, *rows]


def _row(cells: Sequence[str]) -> str:
    return "| " + " | ".join(_escape(cell) for cell in cells) + " |"


def _escape(text: str) -> str:
    return SPECIAL_CHARACTERS.sub(r"\\\1", printable(text, sys.maxsize))
