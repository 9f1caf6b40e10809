"""Rendering of a Report as Markdown, for a ticket or wiki."""

import re
import sys
from collections.abc import Iterator, Sequence

from guards.shared.messages.text import printable
from workflows.live.output.screen import format_rough_duration
from workflows.report import summary
from workflows.report.record import Report, Slot

_SPECIAL_CHARACTERS = re.compile(r"([\\`*_\[\]<>|#])")


def render_markdown(report: Report, *, everything: bool = False) -> Iterator[str]:
    cluster = f"{_escape(report.namespace)}/{_escape(report.cluster)}"
    yield f"## {cluster}: {summary.outcome_symbol(report)} {summary.format_outcome(report)}"
    for block in _blocks(report, everything=everything):
        yield ""
        yield from block


def _blocks(report: Report, *, everything: bool) -> Iterator[list[str]]:
    """Yield the lines of each paragraph, code block, table and list. `everything` is the flag `--all`."""
    yield [_escape(summary.format_verdict(report))]
    yield [f"Run `{report.run.name}`, {summary.format_origin(report)}. {summary.format_overview(report)}."]

    log = summary.hook_log_lines(report)
    if log:
        heading, *lines = log
        yield [_escape(heading)]
        yield [f"    {line}" for line in lines]  # an indented code block

    for advice in summary.list_advice(report, everything=everything):
        yield [_escape(advice.message)]
        if advice.commands:
            yield ["```sh", *advice.commands, "```"]
    if details := summary.list_details(report):
        yield [_escape(f"Details: {'; '.join(details)}")]

    slots = summary.select_slots(report, everything=everything)
    if slots:
        yield _table(slots)

    bullets = [f"- {_escape(text)}" for text in _bullet_texts(report, everything=everything)]
    if bullets:
        yield bullets


def _bullet_texts(report: Report, *, everything: bool) -> Iterator[str]:
    for wait in summary.group_delays(report):
        yield f"Waited {format_rough_duration(wait.duration)} {wait.summary}"
    events = summary.select_events(report) if everything else summary.select_notices(report)
    for event in events:
        yield f"{summary.format_time(event.at)} {event.what}"
    for gap in report.missing:
        yield f"Missing data: {gap}"


def _table(slots: Sequence[Slot]) -> list[str]:
    heading = _row([name.capitalize() for name in summary.TABLE_HEADINGS])
    separator = "|" + "---|" * len(summary.TABLE_HEADINGS)
    rows = [_row(summary.table_cells(slot)) for slot in slots]
    return [heading, separator, *rows]


def _row(cells: Sequence[str]) -> str:
    return "| " + " | ".join(_escape(cell) for cell in cells) + " |"


def _escape(text: str) -> str:
    return _SPECIAL_CHARACTERS.sub(r"\\\1", printable(text, sys.maxsize))
