"""Rendering of a Report as terminal text."""

import sys
from collections.abc import Iterable, Iterator

from guards.core.wording import plural
from guards.shared.text import printable
from workflows.live.screen import about
from workflows.report import summary
from workflows.report.record import Mark, Report, Slot
from workflows.terminal.layout import table, wrapped

WIDTH = 100
"""Maximum width of wrapped text, in columns."""
ROOM = 24
"""The lines that a report may take besides one for each machine, counting at least six machines."""


def lines(report: Report, width: int = sys.maxsize, *, everything: bool = False) -> Iterator[str]:
    """Yield the report, wrapped to `width`. Commands are never wrapped, so that they can be copied.

    Without `everything`, the waits and notices that exceed `ROOM` are left out. The verdict, the advice and the
    machines never are.
    """
    slots = summary.machines(report, everything=everything)
    limit = ROOM + max(len(slots), 6)
    head, log = list(_head(report, width)), _paragraph(summary.log(report))
    advice = _paragraph(list(_advice(summary.advice(report, everything=everything), width)))
    missing = [line for each in report.missing for line in _wrapped(f"Missing data: {each}", "  ", width)]
    machines = _table(list(map(summary.cells, slots)), width)
    if not everything and len(head + log + advice + machines) >= limit:
        # A row can take several lines in a narrow terminal.
        machines = min(machines, _table(list(map(_short_cells, slots)), width), key=len)
        while len(head + log + advice + machines) >= limit and log[3:]:
            del log[2]  # the oldest line, after the blank one and the heading
    essential = [*head, *log, *advice, *machines]
    yield from essential

    items = [_wrapped(f"Waited {about(each.time)} {each.text}", "  ", width) for each in summary.waits(report)]
    if everything:
        yield from _paragraph([line for item in items for line in item])
        yield from _paragraph([line for each in summary.events(report) for line in _event(each, width)] + missing)
        return
    items = [*(_event(each, width) for each in summary.notices(report)), *items]
    room = limit - len(essential) - len(missing) - 1
    rest = [*_within(items, room), *missing]
    yield from _paragraph(rest) if room > 0 else rest


def _head(report: Report, width: int) -> Iterator[str]:
    run = f"run {report.run.name}, {summary.started(report)}"
    yield from _wrapped(f"{report.namespace}/{report.cluster}   {run}", "  ", width)
    verdict = f"{summary.mark(report)} {summary.outcome(report)}: {summary.verdict(report)}"
    yield from wrapped(verdict, min(width, WIDTH), "  ")
    yield from _wrapped(f"  {summary.when(report)}", "  ", width)


def _advice(advice: Iterable[summary.Advice], width: int) -> Iterator[str]:
    for each in advice:
        yield from _wrapped(each.sentence, "  ", width)
        yield from (f"    {command}" for command in each.commands)


def _table(rows: list[tuple[str, ...]], width: int) -> list[str]:
    return _paragraph([line for row in table([summary.HEADING, *rows], width) for line in row] if rows else [])


def _short_cells(slot: Slot) -> tuple[str, ...]:
    """Return a row without the longest wait, and without the prefix that the new machine shares with the old one."""
    was, now, *times, _ = summary.cells(slot)
    return was, now and f"…-{now.rpartition('-')[2]}", *times, ""


def _event(event: Mark, width: int) -> list[str]:
    return _wrapped(f"{summary.clock(event.at)}  {event.what}", "       ", width)


def _within(items: list[list[str]], room: int) -> list[str]:
    """Return the lines of as many of the first items as fit, and a line that counts the others."""
    if sum(map(len, items)) <= room:
        return [line for item in items for line in item]
    kept = list(items)
    while kept and sum(map(len, kept)) >= room:
        kept.pop()
    more = f"{plural(len(items) - len(kept), 'more event')}: add --all"
    return [*(line for item in kept for line in item), more] if items else []


def _paragraph(found: list[str]) -> list[str]:
    return ["", *found] if found else []


def _wrapped(text: str, indent: str, width: int) -> list[str]:
    return wrapped(printable(text, summary.LIMIT), min(width, WIDTH), indent)
