"""Draw the report's timeline: a lane for each replica, and one for each kind of wait that cost time.

A `Slot` is the history of one replica: a machine and its successors. Each of its spans, a period in one state, is drawn
as a bar. A `DelayGroup` has the waits that one rule caused, which are also drawn as bars.

Positions are percentages of the run, so that the picture fits a page of any width without shrinking its text.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from html import escape
from itertools import groupby
from math import ceil

from guards.core.history import MachineState
from workflows.live.screen import format_rough_duration
from workflows.report.record import Report, Slot, Span
from workflows.report.summary import DelayGroup

TICK_INTERVAL_MINUTES = (1, 2, 5, 10, 15, 30, 60, 120, 240, 480, 720)
"""Candidate intervals between axis ticks, in minutes. Longer runs get whole days."""
MAX_TICKS = 6
"""As many labels as fit side by side on a phone."""
MINUTES_PER_DAY = 1440
CSS_CLASSES = {
    MachineState.READY: "ready",
    MachineState.DELETING: "deleting",
    MachineState.ABSENT: "absent",
    MachineState.STARTING: "starting",
    MachineState.DOWN: "down",
    MachineState.UNSEEN: "unseen",
}


@dataclass(frozen=True, slots=True)
class _Axis:
    """The time axis, from the start of the run to its end."""

    since: datetime
    until: datetime

    def percent_at(self, instant: datetime) -> float:
        """Return the position of `instant`, from 0 to 100."""
        # The minimum avoids a division by zero for a run that ended at once.
        duration = max(self.until - self.since, timedelta(seconds=1))
        fraction = (instant - self.since) / duration
        return round(100 * min(1.0, max(0.0, fraction)), 2)

    def ticks(self) -> Iterator[tuple[float, str]]:
        """Yield the position and the label of each axis tick, at round clock times."""
        minutes = self._minutes_per_tick()
        label_format = "%H:%M" if minutes < MINUTES_PER_DAY else "%m-%d"
        interval_seconds = minutes * 60
        timestamp = ceil(self.since.timestamp() / interval_seconds) * interval_seconds
        while timestamp <= self.until.timestamp():
            tick = datetime.fromtimestamp(timestamp, UTC)
            yield self.percent_at(tick), tick.strftime(label_format)
            timestamp += interval_seconds

    def _minutes_per_tick(self) -> int:
        minimum = (self.until - self.since).total_seconds() / 60 / MAX_TICKS
        for minutes in TICK_INTERVAL_MINUTES:
            if minutes >= minimum:
                return minutes
        return ceil(minimum / MINUTES_PER_DAY) * MINUTES_PER_DAY


def render_timeline(report: Report, slots: Sequence[Slot], delay_groups: Sequence[DelayGroup]) -> str:
    """Return the timeline as one `figure` element, whose colours and layout come from the page's stylesheet."""
    axis = _Axis(report.began_at, report.ended_at)
    labels = "".join(f'<time style="left:{percent}%">{label}</time>' for percent, label in axis.ticks())
    parts = [f'<div class="lane"><span></span><div class="track">{labels}</div><span></span></div>']

    for scope, slots_in_scope in groupby(slots, key=lambda slot: slot.scope):
        parts.append(f'<div class="group">{escape(scope)}</div>')
        for slot in slots_in_scope:
            bars = [_render_span_bar(axis, span) for span in slot.spans]
            problem = _describe_problem(report, slot)
            parts.append(_render_lane(axis, _lane_label(slot), bars, duration=slot.downtime, problem=problem))

    if delay_groups:
        parts.append('<div class="group">waits</div>')
    for group in delay_groups:
        bars = [_render_bar(axis, "waiting", delay.since, delay.until, delay.what) for delay in group.delays]
        first_delay = group.delays[0]
        label = first_delay.rule or first_delay.what
        parts.append(_render_lane(axis, label, bars, duration=group.duration))

    return f"<figure>{''.join(parts)}<figcaption>{_render_legend(slots, delay_groups)}</figcaption></figure>"


def _render_legend(slots: Sequence[Slot], delay_groups: Sequence[DelayGroup]) -> str:
    drawn_states: set[MachineState] = set()
    for slot in slots:
        drawn_states.update(span.state for span in slot.spans)

    entries = []
    for state, css_class in CSS_CLASSES.items():
        if state in drawn_states:
            entries.append(_render_legend_entry(css_class, str(state)))
    if delay_groups:
        entries.append(_render_legend_entry("waiting", "no machine is being replaced"))
    return "".join(entries) + "<span>Times are UTC</span>"


def _render_legend_entry(css_class: str, label: str) -> str:
    return f'<span><i class="{css_class}"></i>{label}</span>'


def _render_lane(axis: _Axis, name: str, bars: Iterable[str], duration: timedelta, problem: str = "") -> str:
    """Return one row of the timeline: its label, its bars over the grid lines, and its total duration."""
    grid = "".join(f'<hr style="left:{percent}%">' for percent, _ in axis.ticks())
    track = f'<div class="track">{grid}{"".join(bars)}</div>'
    label = f"{escape(name)} <b>✖ {problem}</b>" if problem else escape(name)
    return f'<div class="lane"><span>{label}</span>{track}<span>{format_rough_duration(duration)}</span></div>'


def _describe_problem(report: Report, slot: Slot) -> str:
    """Return what was wrong with the replica when the run failed, or ""."""
    if report.run.exit and not slot.is_ready:
        return str(slot.spans[-1].state)
    for replacement in report.replacements:
        if replacement.left_open and replacement.name == slot.original_machine:
            return "left open"
    return ""


def _lane_label(slot: Slot) -> str:
    """Return a lane's label, "OLD MACHINE → SUFFIX".

    The new machine appears only by its suffix, because it shares the old one's prefix.
    """
    old_name = slot.original_machine
    if not old_name or old_name == slot.latest_machine:
        return slot.latest_machine
    new_suffix = slot.latest_machine.rsplit("-", 1)[-1]
    return f"{old_name} → {new_suffix}"


def _render_span_bar(axis: _Axis, span: Span) -> str:
    description = f"{span.machine} {span.state}"
    if span.waits_for:
        description += f": {span.waits_for}"
    return _render_bar(axis, CSS_CLASSES[span.state], span.since, span.until, description)


def _render_bar(axis: _Axis, css_class: str, since: datetime, until: datetime, description: str) -> str:
    tooltip = f"{description}, {format_rough_duration(until - since)} from {since:%H:%M:%S}"
    left = axis.percent_at(since)
    width = axis.percent_at(until) - left
    box = f"left:{left}%;width:{width:.2f}%"
    return f'<i class="{css_class}" style="{box}" title="{escape(tooltip)}"></i>'
