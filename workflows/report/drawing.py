"""Draw the report's timeline: a lane for each replica, and one for each kind of wait that cost time.

Positions are percentages of the run, so that the picture fits a page of any width without shrinking its text.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from html import escape
from itertools import groupby

from guards.core.history import State
from workflows.live.screen import about
from workflows.report.record import Report, Slot, Span
from workflows.report.summary import Wait

TICKS = (1, 2, 5, 10, 15, 30, 60, 120, 240, 480, 720)
"""Candidate intervals between axis ticks, in minutes. Longer runs get whole days."""
MOST_TICKS = 6
"""As many labels as fit side by side on a phone."""
DAY = 1440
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
        return round(100 * min(1.0, max(0.0, (instant - self.since) / whole)), 2)

    def ticks(self) -> Iterator[tuple[float, str]]:
        """Yield the position and the label of each axis tick, at round clock times."""
        least = (self.until - self.since).total_seconds() / 60 / MOST_TICKS
        every = next((tick for tick in TICKS if tick >= least), -(-least // DAY) * DAY)
        second = -(-self.since.timestamp() // (every * 60)) * every * 60
        while second <= self.until.timestamp():
            tick = datetime.fromtimestamp(second, UTC)
            yield self.x(tick), f"{tick:%H:%M}" if every < DAY else f"{tick:%m-%d}"
            second += every * 60


def drawing(report: Report, slots: Sequence[Slot], waits: Sequence[Wait]) -> str:
    """Return the timeline as one `figure` element, whose colours and layout come from the page's stylesheet."""
    axis = _Axis(report.began_at, report.ended_at)
    labels = "".join(f'<time style="left:{x}%">{label}</time>' for x, label in axis.ticks())
    parts = [f'<div class="lane"><span></span><div class="track">{labels}</div><span></span></div>']
    for scope, places in groupby(slots, key=lambda slot: slot.scope):
        parts.append(f'<div class="group">{escape(scope)}</div>')
        for place in places:
            bars = [_span(axis, span) for span in place.spans]
            parts.append(_lane(axis, _names(place), bars, place.down, _trouble(report, place)))
    if waits:
        parts.append('<div class="group">waits</div>')
    for wait in waits:
        bars = [_bar(axis, "waiting", each.since, each.until, each.what) for each in wait.delays]
        parts.append(_lane(axis, wait.delays[0].rule or wait.delays[0].what, bars, wait.time))
    return f"<figure>{''.join(parts)}<figcaption>{_legend(slots, waits)}</figcaption></figure>"


def _legend(slots: Sequence[Slot], waits: Sequence[Wait]) -> str:
    drawn = {span.state for slot in slots for span in slot.spans}
    kinds = [(kind, str(state)) for state, kind in CLASSES.items() if state in drawn]
    if waits:
        kinds.append(("waiting", "no machine is being replaced"))
    return "".join(f'<span><i class="{kind}"></i>{name}</span>' for kind, name in kinds) + "<span>Times are UTC</span>"


def _lane(axis: _Axis, name: str, bars: Iterable[str], time: timedelta, trouble: str = "") -> str:
    grid = "".join(f'<hr style="left:{x}%">' for x, _ in axis.ticks())
    track = f'<div class="track">{grid}{"".join(bars)}</div>'
    label = f"{escape(name)} <b>✖ {trouble}</b>" if trouble else escape(name)
    return f'<div class="lane"><span>{label}</span>{track}<span>{about(time)}</span></div>'


def _trouble(report: Report, place: Slot) -> str:
    """Return what was wrong with the replica when the run failed, or ""."""
    if report.run.exit and not place.is_ready:
        return str(place.spans[-1].state)
    return "left open" if any(each.left_open and each.name == place.was for each in report.replacements) else ""


def _names(place: Slot) -> str:
    """Return a lane's label, "OLD MACHINE → SUFFIX".

    The new machine appears only by its suffix, because it shares the old one's prefix.
    """
    first = place.was or place.now
    return first if place.now == first else f"{first} → {place.now.rsplit('-', 1)[-1]}"


def _span(axis: _Axis, span: Span) -> str:
    why = f": {span.waits_for}" if span.waits_for else ""
    return _bar(axis, CLASSES[span.state], span.since, span.until, f"{span.machine} {span.state}{why}")


def _bar(axis: _Axis, kind: str, since: datetime, until: datetime, what: str) -> str:
    tooltip = f"{what}, {about(until - since)} from {since:%H:%M:%S}"
    box = f"left:{axis.x(since)}%;width:{axis.x(until) - axis.x(since):.2f}%"
    return f'<i class="{kind}" style="{box}" title="{escape(tooltip)}"></i>'
