"""Draw the report's timeline as SVG.

It has a row for the Workflow's steps, a row for each replica, and a numbered marker for each event.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from html import escape
from itertools import groupby

from guards.core.history import State
from workflows.live.screen import about
from workflows.report.record import Report, Slot, Span

WIDTH, LEFT, RIGHT = 1040, 250, 66
"""Widths in pixels of the picture, the name column left of the bars, and the duration column right of them."""
TOP, ROW, BAR = 86, 26, 12
STEPS = 32
"""The y coordinate, in pixels, of the timeline's row of Workflow steps, below the numbered event markers."""
PIN = 17
"""Minimum distance in pixels between two numbered event markers on the timeline."""
LETTER = 7
"""Maximum width of one character in pixels, used to truncate long names."""
TICKS = (1, 2, 5, 10, 15, 30, 60, 120, 240, 480, 720, 1440)
"""Candidate intervals between axis ticks, in minutes."""
CLASSES = {
    State.READY: "ready",
    State.DELETING: "deleting",
    State.ABSENT: "absent",
    State.STARTING: "starting",
    State.DOWN: "down",
    State.UNSEEN: "unseen",
}


@dataclass(frozen=True, slots=True)
class _Axis:
    since: datetime
    until: datetime

    def x(self, instant: datetime) -> float:
        whole = max(self.until - self.since, timedelta(seconds=1))
        share = min(1.0, max(0.0, (instant - self.since) / whole))
        return round(LEFT + share * (WIDTH - LEFT - RIGHT), 1)

    def ticks(self) -> Iterator[datetime]:
        """Yield the axis ticks at round clock times, at the shortest interval that gives about seven or fewer."""
        minutes = (self.until - self.since).total_seconds() / 60
        every = next((tick for tick in TICKS if minutes / tick <= 7), TICKS[-1]) * 60
        first = -(-self.since.timestamp() // every) * every
        while first <= self.until.timestamp():
            yield datetime.fromtimestamp(first, UTC)
            first += every


def drawing(report: Report) -> str:
    """Return the timeline as one `svg` element, whose colours come from the page's stylesheet."""
    axis = _Axis(report.began_at, report.ended_at)
    rows, height = [], TOP
    for scope, places in groupby(report.slots, key=lambda slot: slot.scope):
        rows.append(f'<text class="quiet" x="0" y="{height + 16}">{escape(scope)}</text>')
        height += ROW
        for place in places:
            rows.append(_row(axis, place, height))
            height += ROW
        height += ROW // 3
    parts = [*_pins(axis, report, height), *_grid(axis, height), *_steps(axis, report), *rows]
    label = f"Machine downtime from {axis.since:%H:%M} to {axis.until:%H:%M} UTC"
    return f'<svg viewBox="0 0 {WIDTH} {height}" role="img" aria-label="{label}">{"".join(parts)}</svg>'


def _grid(axis: _Axis, height: int) -> Iterator[str]:
    for tick in axis.ticks():
        x = axis.x(tick)
        yield f'<line class="grid" x1="{x}" x2="{x}" y1="{TOP - 6}" y2="{height}"/>'
        yield f'<text class="quiet middle tick" x="{x}" y="{TOP - 12}">{tick:%H:%M}</text>'


def _steps(axis: _Axis, report: Report) -> Iterator[str]:
    for step in report.steps:
        x, width = axis.x(step.began_at), max(2.0, axis.x(step.ended_at) - axis.x(step.began_at))
        name = f"{step.name}, {about(step.ended_at - step.began_at)}"
        yield f"<g><title>{escape(name)}</title>"
        yield f'<rect class="step" x="{x}" y="{STEPS}" width="{width:.1f}" height="22" rx="4"/>'
        if len(name) * LETTER < width:
            yield f'<text class="quiet" x="{x + 8}" y="{STEPS + 15}">{escape(name)}</text>'
        yield "</g>"


def _row(axis: _Axis, place: Slot, y: int) -> str:
    names = " → ".join(dict.fromkeys((place.was or "unknown", place.now)))
    label = f'<text x="0" y="{y + 16}"><title>{escape(names)}</title>{escape(_short(place))}</text>'
    took = f'<text class="quiet end" x="{WIDTH}" y="{y + 16}">{about(place.down)}</text>'
    return "".join([label, *(_bar(axis, span, y) for span in place.spans), took])


def _short(place: Slot) -> str:
    """Return a timeline row's label, "OLD MACHINE → SUFFIX".

    The new machine appears only by its suffix, because it shares the old one's prefix.
    """
    first = place.was or place.now
    new = "" if place.now == first else f" → {place.now.rsplit('-', 1)[-1]}"
    room = LEFT // LETTER - len(new)
    return (first if len(first) <= room else f"…{first[1 - room :]}") + new


def _bar(axis: _Axis, span: Span, y: int) -> str:
    least = 8 if span.state is State.DOWN else 1.5  # keep even a zero-length outage visible: it may have ended the run
    x, width = axis.x(span.since), max(least, axis.x(span.until) - axis.x(span.since) - 1)
    why = f": {span.waits_for}" if span.waits_for else ""
    tooltip = f"{span.machine} {span.state}{why}, {about(span.time)} from {span.since:%H:%M:%S}"
    high = 3 if span.state is State.READY else BAR
    top = y + 12 - high / 2
    box = f'x="{x}" y="{top}" width="{width:.1f}" height="{high}" rx="1.5"'
    return f'<rect class="{CLASSES[span.state]}" {box}><title>{escape(tooltip)}</title></rect>'


def _pins(axis: _Axis, report: Report, height: int) -> Iterator[str]:
    """Yield the SVG for the timeline's event markers, numbered as in the list of events below the picture."""
    free = 0.0
    for number, mark in enumerate(report.marks, 1):
        x, kind = axis.x(mark.at), "grave" if mark.grave else "note"
        pin = max(x, free)
        free = pin + PIN
        yield f'<path class="{kind}" fill="none" d="M{pin} 14 L{x} {STEPS - 4} V{height}"/>'
        yield f'<g><title>{escape(mark.what)}</title><circle class="pin {kind}" cx="{pin}" cy="10" r="8"/>'
        yield f'<text class="number middle" x="{pin}" y="14">{number}</text></g>'
