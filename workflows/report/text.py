"""Rendering of a Report as terminal text and as Markdown."""

import re
import sys
from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta

from guards.core.wording import plural
from guards.shared.durations import format_duration
from guards.shared.text import printable
from workflows.live.screen import about, starter
from workflows.report.record import Mark, Report, Slot
from workflows.terminal.layout import table, wrapped

WIDTH = 100
"""Maximum width of wrapped text, in columns."""
HEADING = ("MACHINE", "REPLACED BY", "DOWN AT", "READY AT", "DOWN FOR", "WAITED LONGEST FOR")
SIGNS = re.compile(r"([\\`*_\[\]<>|#])")
"""The characters that must be escaped in Markdown."""


def lines(report: Report, width: int = sys.maxsize) -> Iterator[str]:
    """Yield the report without its log, wrapped to `width`. Commands are never wrapped, so that they can be copied."""
    sentence, brake = sentence_and_brake(report)
    yield from _wrapped(f"{report.namespace}/{report.cluster}   run {report.run.name}, {started(report)}", "  ", width)
    yield from _wrapped(f"{mark(report)} {outcome(report)}: {printable(sentence, 2_000)}", "  ", width)
    yield from (f"    {command}" for command in brake)
    yield from _wrapped(f"  {when(report)}", "  ", width)
    if report.slots:
        yield ""
        for row in table([HEADING, *(cells(report, slot) for slot in report.slots)], width):
            yield from row
    if remarks(report) or report.missing:
        yield ""
    for each in remarks(report):
        yield from _wrapped(f"{clock(each.at)}  {printable(each.what, 2_000)}", "       ", width)
    yield from (
        line for each in report.missing for line in _wrapped(f"Missing data: {printable(each, 500)}", "  ", width)
    )


def markdown(report: Report) -> Iterator[str]:
    """Yield the report as Markdown lines, for a ticket or wiki."""
    sentence, brake = sentence_and_brake(report)
    yield f"## {_escaped(report.namespace)}/{_escaped(report.cluster)}: {mark(report)} {outcome(report)}"
    yield from ("", _escaped(sentence), "")
    yield f"Run `{report.run.name}`, {started(report)}. {when(report)}."
    if brake:
        yield from ("", "```sh", *brake, "```")
    if report.slots:
        yield from ("", *_rows([tuple(map(str.capitalize, HEADING)), *(cells(report, slot) for slot in report.slots)]))
    if remarks(report) or report.missing:
        yield ""
    yield from (f"- {clock(each.at)} {_escaped(each.what)}" for each in remarks(report))
    yield from (f"- Missing data: {_escaped(each)}" for each in report.missing)


def _rows(rows: Sequence[tuple[str, ...]]) -> Iterator[str]:
    heading, *rest = (f"| {' | '.join(map(_escaped, row))} |" for row in rows)
    yield from (heading, f"|{'---|' * len(rows[0])}", *rest)


def _escaped(text: str) -> str:
    return SIGNS.sub(r"\\\1", printable(text, 2_000))


def _wrapped(text: str, indent: str, width: int) -> list[str]:
    return wrapped(text, min(width, WIDTH), indent)


def mark(report: Report) -> str:
    return "✔" if report.run.exit == 0 else "✖"


def outcome(report: Report) -> str:
    return f"exit code {report.run.exit} after {about(report.ended_at - report.began_at)}"


def sentence_and_brake(report: Report) -> tuple[str, tuple[str, ...]]:
    """Return the run's final status message, and its commands to pause the rollout, if any."""
    sentence, commands = report.run.reason, report.run.commands
    return sentence + ("." if commands and not sentence.endswith(".") else ""), tuple(
        printable(command, 500) for command in commands
    )


def remarks(report: Report) -> tuple[Mark, ...]:
    """Return the report's events, except the failure events.

    A failure is already shown in the report's final status message.
    """
    return tuple(each for each in report.marks if not each.grave)


def started(report: Report) -> str:
    return f"scope {report.run.scope}, started by {starter(report.run)}"


def when(report: Report) -> str:
    """Return a line with the run's start and end, its time in the queue and its machine counts."""
    queued = report.began_at - report.run.created_at
    count, updated = report.replaced, report.run.updated
    parts = [
        f"{report.began_at:%Y-%m-%d %H:%M} to {clock(report.ended_at)} UTC",
        f"queued for {about(queued)}" if queued > timedelta(minutes=1) else "",
        "" if count is None else f"{plural(count, 'machine')} replaced",
        f"{updated} updated in place" if updated else "",
    ]
    return ", ".join(filter(None, parts))


def clock(instant: datetime) -> str:
    return f"{instant:%H:%M}"


def cells(report: Report, slot: Slot) -> tuple[str, ...]:
    longest = max(slot.away, key=lambda span: span.time)
    return (
        slot.was or "unknown",
        slot.now if slot.now != slot.was else "",
        clock(slot.away[0].since),
        clock(slot.spans[-1].since) if slot.is_ready else f"{slot.spans[-1].state} at the end",
        about(slot.down),
        f"{printable(longest.waits_for or longest.state, 50)}, {format_duration(longest.time)}",
    )
