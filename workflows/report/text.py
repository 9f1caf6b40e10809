"""Rendering of a Report as terminal text.

A report has a line budget, so that it stays about one screen long. The essentials come first: the verdict, a hook's
log, the advice, and a table with one row for each *slot*, which is an old machine together with its successors. If they
are too long, the table is narrowed and the log is shortened. Notices, and then waits, fill the lines that are left.
"""

import sys
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from guards.core.wording.phrases import format_count
from guards.shared.messages.text import printable
from workflows.live.output.screen import format_rough_duration
from workflows.report import summary
from workflows.report.record import Mark, Report, Slot
from workflows.terminal.layout import format_table, wrap_text

MAX_WIDTH = 100
_BASE_LINE_BUDGET = 24  # besides one line for each machine
_MIN_MACHINE_LINES = 6  # the budget always allows for this many machines, even if the report has fewer
_INDENT = "  "
_EVENT_INDENT = " " * len("12:34  ")  # aligns the later lines of an event with the text after its time


def render_text(report: Report, width: int = sys.maxsize, *, everything: bool = False) -> Iterator[str]:
    """Yield the report, wrapped to `width`. Commands are never wrapped, so that they can be copied.

    Unless `everything` is true, the waits and notices that exceed the line budget are left out. The verdict, the advice
    and the machines are always shown.
    """
    slots = summary.select_slots(report, everything=everything)
    max_lines = _BASE_LINE_BUDGET + max(len(slots), _MIN_MACHINE_LINES)
    essentials = _essential_lines(report, slots, width, max_lines, everything=everything)
    yield from essentials

    wait_entries = []
    for wait in summary.group_delays(report):
        wait_entries.append(_wrap(f"Waited {format_rough_duration(wait.duration)} {wait.summary}", width))
    missing_data_lines = []
    for description in report.missing:
        missing_data_lines += _wrap(f"Missing data: {description}", width)
    if everything:
        event_lines = _flatten(_event_lines(event, width) for event in summary.select_events(report))
        yield from _paragraph(_flatten(wait_entries))
        yield from _paragraph(event_lines + missing_data_lines)
        return

    notice_entries = [_event_lines(notice, width) for notice in summary.select_notices(report)]
    free_lines = max_lines - len(essentials) - len(missing_data_lines) - 1  # one line separates the paragraphs
    details = _truncate(notice_entries + wait_entries, free_lines) + missing_data_lines
    if details and free_lines > 0:
        yield ""
    yield from details


def _essential_lines(
    report: Report, slots: Sequence[Slot], width: int, max_lines: int, *, everything: bool
) -> list[str]:
    """Return the verdict, the hook's log, the advice and the machines, in fewer than `max_lines` if possible."""
    header = list(_header_lines(report, width))
    log = _paragraph(summary.hook_log_lines(report))
    advice = _paragraph(list(_advice_lines(report, width, everything=everything)))
    table = _table_lines([summary.table_cells(slot) for slot in slots], width)

    free_lines = max_lines - len(header) - len(advice)
    if not everything and len(log) + len(table) >= free_lines:
        # A row can take several lines in a narrow terminal.
        narrow_table = _table_lines([_narrow_cells(slot) for slot in slots], width)
        table = min(table, narrow_table, key=len)
        log = _shorten_log(log, free_lines - len(table))
    return header + log + advice + table


def _shorten_log(paragraph: list[str], free_lines: int) -> list[str]:
    """Drop the oldest log lines until the paragraph is shorter than `free_lines`. The newest line always stays."""
    heading = paragraph[:2]  # with the blank line above it
    log_lines = paragraph[2:]
    while len(log_lines) > 1 and len(heading) + len(log_lines) >= free_lines:
        del log_lines[0]
    return heading + log_lines


def _header_lines(report: Report, width: int) -> Iterator[str]:
    run = f"run {report.run.name}, {summary.format_origin(report)}"
    yield from _wrap(f"{report.namespace}/{report.cluster}   {run}", width)
    outcome = f"{summary.outcome_symbol(report)} {summary.format_outcome(report)}"
    verdict = f"{outcome}: {summary.format_verdict(report)}"
    yield from wrap_text(verdict, min(width, MAX_WIDTH), _INDENT)
    yield from _wrap(f"  {summary.format_overview(report)}", width)


def _advice_lines(report: Report, width: int, *, everything: bool) -> Iterator[str]:
    for advice in summary.list_advice(report, everything=everything):
        yield from _wrap(advice.message, width)
        for command in advice.commands:
            yield f"    {command}"
    if details := summary.list_details(report):
        yield from _wrap(f"Details: {'; '.join(details)}", width)


def _table_lines(rows: list[tuple[str, ...]], width: int) -> list[str]:
    if not rows:
        return []
    return _paragraph(format_table([summary.TABLE_HEADINGS, *rows], width))


def _narrow_cells(slot: Slot) -> tuple[str, ...]:
    """Return a row without the longest wait, and without the prefix that the new machine shares with the old one."""
    old_name, new_name, down_at, ready_at, down_for, _longest_wait = summary.table_cells(slot)
    if new_name:
        new_name = "…-" + new_name.rpartition("-")[2]
    return old_name, new_name, down_at, ready_at, down_for, ""


def _event_lines(event: Mark, width: int) -> list[str]:
    return _wrap(f"{summary.format_time(event.at)}  {event.what}", width, indent=_EVENT_INDENT)


def _truncate(entries: list[list[str]], free_lines: int) -> list[str]:
    """Return the lines of as many of the first entries as fit, and a line that counts the others."""
    if not entries or _count_lines(entries) <= free_lines:
        return _flatten(entries)
    kept = list(entries)
    while kept and _count_lines(kept) >= free_lines:  # leave one line for the count
        kept.pop()
    omitted = format_count(len(entries) - len(kept), "more event")
    return [*_flatten(kept), f"{omitted}: add --all"]


def _count_lines(entries: list[list[str]]) -> int:
    return sum(len(entry) for entry in entries)


def _flatten(blocks: Iterable[Iterable[str]]) -> list[str]:
    return list(chain.from_iterable(blocks))


def _paragraph(block: list[str]) -> list[str]:
    """Put a blank line above the lines, if there are any."""
    return ["", *block] if block else []


def _wrap(text: str, width: int, indent: str = _INDENT) -> list[str]:
    return wrap_text(printable(text, summary.MAX_MESSAGE_CHARS), min(width, MAX_WIDTH), indent)
