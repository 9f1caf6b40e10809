"""Rendering of a Report as one HTML page, without external resources or scripts and with all external text escaped.

The page's timeline has a lane for each replica, and one for each kind of wait that cost time. A `Slot` is the history
of one replica: a machine and its successors. Each of its spans, a period in one state, is drawn as a bar. A
`DelayGroup` has the waits that one rule caused, which are also drawn as bars. Positions are percentages of the run, so
that the picture fits a page of any width without shrinking its text.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from html import escape
from itertools import groupby
from math import ceil
from statistics import median

from guards.core.history import MachineState
from workflows.live.output.screen import format_rough_duration
from workflows.report import summary
from workflows.report.record import Line, Mark, Report, Slot, Span
from workflows.report.style import STYLE
from workflows.report.summary import DelayGroup

_CONTENT_SECURITY_POLICY = "default-src 'none'; style-src 'unsafe-inline'"  # the browser may run or load nothing
_TICK_INTERVAL_MINUTES = (1, 2, 5, 10, 15, 30, 60, 120, 240, 480, 720)  # longer runs get whole days
_MAX_TICKS = 6  # as many labels as fit side by side on a phone
_MINUTES_PER_DAY = 1440
_CSS_CLASSES = {
    MachineState.READY: "ready",
    MachineState.DELETING: "deleting",
    MachineState.ABSENT: "absent",
    MachineState.STARTING: "starting",
    MachineState.DOWN: "down",
    MachineState.UNSEEN: "unseen",
}


def render_page(report: Report, *, everything: bool = False) -> str:
    """Return the HTML page. It always lists every event, but that list starts collapsed unless `everything` is true."""
    slots = summary.select_slots(report, everything=everything)
    body = [
        *_header_section(report, everything=everything),
        *_timeline_section(report, slots),
        *_notices_section(report),
        *_machines_section(slots),
        *_events_section(summary.select_events(report), expanded=everything),
        *_log_section(report.log),
    ]
    title = f"{report.namespace}/{report.cluster}: {report.run.name}"
    return (
        f'<!doctype html>\n<html lang="en">\n<head>\n<meta charset="utf-8">\n'
        f'<meta http-equiv="Content-Security-Policy" content="{_CONTENT_SECURITY_POLICY}">\n'
        f'<meta name="viewport" content="width=device-width, initial-scale=1">\n'
        f"<title>{escape(title)}</title>\n<style>{STYLE}</style>\n</head>\n<body>\n"
        + "\n".join(body)
        + "\n</body>\n</html>\n"
    )


def _header_section(report: Report, *, everything: bool) -> Iterator[str]:
    """Yield the title, the outcome, a failed hook's log, the advice and the key figures."""
    css_class = "outcome" if report.run.exit == 0 else "outcome bad"
    yield f"<h1>{escape(report.namespace)}/{escape(report.cluster)}</h1>"
    yield f'<p class="quiet">Run {escape(report.run.name)}, {escape(summary.format_origin(report))}</p>'
    yield f'<p class="{css_class}">{summary.outcome_symbol(report)} {escape(summary.format_outcome(report))}</p>'
    yield f"<p>{escape(summary.format_verdict(report))}</p>"

    if hook_log := summary.hook_log_lines(report):
        heading, *lines = hook_log
        yield f'<p class="advice">{escape(heading)}</p>'
        if lines:
            yield _render_preformatted(line.lstrip() for line in lines)

    for advice in summary.list_advice(report, everything=everything):
        yield f'<p class="advice">{escape(advice.message)}</p>'
        if advice.commands:
            yield _render_commands(advice.commands)
    if details := summary.list_details(report):
        yield f"<p>Details: {escape('; '.join(details))}</p>"

    figures = [f"<div><dt>{escape(name)}</dt><dd>{escape(value)}</dd></div>" for name, value in _key_figures(report)]
    yield f'<dl class="facts">{"".join(figures)}</dl>'


def _key_figures(report: Report) -> Iterator[tuple[str, str]]:
    yield "Started (UTC)", f"{report.began_at:%Y-%m-%d %H:%M}"
    yield "Took", format_rough_duration(report.ended_at - report.began_at)
    yield "Machines replaced", "unknown" if report.replaced is None else str(report.replaced)
    if report.run.updated:
        yield "Updated in place", str(report.run.updated)
    downtime_seconds = [slot.downtime.total_seconds() for slot in report.slots if slot.is_replaced]
    if downtime_seconds:
        yield "Median downtime", format_rough_duration(timedelta(seconds=median(downtime_seconds)))


def _timeline_section(report: Report, slots: Sequence[Slot]) -> Iterator[str]:
    delay_groups = summary.group_delays(report)
    if slots:
        yield "<h2>Timeline</h2>"
        yield _render_timeline(report, slots, delay_groups)
    if delay_groups:
        yield "<h2>Waits that cost time</h2>"
        yield _render_list((format_rough_duration(group.duration), group.summary) for group in delay_groups)


def _notices_section(report: Report) -> Iterator[str]:
    notices = summary.select_notices(report)
    if notices or report.missing:
        yield "<h2>Notices</h2>"
        yield _render_list((summary.format_time(notice.at), notice.what) for notice in notices)
        for description in report.missing:
            yield f'<p class="quiet">Missing data: {escape(description)}</p>'


def _machines_section(slots: Sequence[Slot]) -> Iterator[str]:
    if not slots:
        return
    headings = [name.capitalize() for name in summary.TABLE_HEADINGS]
    header_cells = "".join(f"<th>{name}</th>" for name in headings)
    yield "<h2>Machines</h2>"
    yield f"<table><thead><tr>{header_cells}</tr></thead>"
    for slot in slots:
        yield _render_table_row(headings, summary.table_cells(slot))
    yield "</table>"


def _render_table_row(headings: Sequence[str], texts: Sequence[str]) -> str:
    """Return a row whose cells carry their headings, which the stylesheet shows beside them on a narrow screen."""
    cells = []
    for heading, text in zip(headings, texts, strict=True):
        cells.append(f'<td data-heading="{heading}">{escape(text)}</td>')
    return f"<tr>{''.join(cells)}</tr>"


def _events_section(events: Sequence[Mark], *, expanded: bool) -> Iterator[str]:
    if events:
        opening_tag = "<details open>" if expanded else "<details>"
        rows = [(summary.format_time(event.at), event.what) for event in events]
        yield f"{opening_tag}<summary>All events ({len(events)})</summary>"
        yield _render_list(rows) + "</details>"


def _log_section(lines: tuple[Line, ...]) -> Iterator[str]:
    rows = []
    for line in lines:
        if line.at:
            rows.append(f"{line.at:%H:%M:%S}  {line.text}")
        else:
            rows.append(line.text)
    yield f"<details><summary>Step messages</summary>{_render_preformatted(rows)}</details>"


def _render_list(items: Iterable[tuple[str, str]]) -> str:
    """Return a list with two columns: a time or duration, and a text."""
    rows = (f'<li><span class="quiet">{time}</span><span>{escape(text)}</span></li>' for time, text in items)
    return f"<ul>{''.join(rows)}</ul>"


def _render_commands(commands: Iterable[str]) -> str:
    """Return commands that a narrow page wraps between their words, and not after the hyphens of a flag."""
    rows = []
    for command in commands:
        words = [f"<span>{escape(word)}</span>" for word in command.split(" ")]
        rows.append(" ".join(words))
    return "<pre>" + "\n".join(rows) + "</pre>"


def _render_preformatted(lines: Iterable[str]) -> str:
    return "<pre>" + escape("\n".join(lines)) + "</pre>"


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
        label_format = "%H:%M" if minutes < _MINUTES_PER_DAY else "%m-%d"
        interval_seconds = minutes * 60
        timestamp = ceil(self.since.timestamp() / interval_seconds) * interval_seconds
        while timestamp <= self.until.timestamp():
            tick = datetime.fromtimestamp(timestamp, UTC)
            yield self.percent_at(tick), tick.strftime(label_format)
            timestamp += interval_seconds

    def _minutes_per_tick(self) -> int:
        minimum = (self.until - self.since).total_seconds() / 60 / _MAX_TICKS
        for minutes in _TICK_INTERVAL_MINUTES:
            if minutes >= minimum:
                return minutes
        return ceil(minimum / _MINUTES_PER_DAY) * _MINUTES_PER_DAY


def _render_timeline(report: Report, slots: Sequence[Slot], delay_groups: Sequence[DelayGroup]) -> str:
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
    for state, css_class in _CSS_CLASSES.items():
        if state in drawn_states:
            entries.append(f'<span><i class="{css_class}"></i>{state}</span>')
    if delay_groups:
        entries.append('<span><i class="waiting"></i>no machine is being replaced</span>')
    return "".join(entries) + "<span>Times are UTC</span>"


def _render_lane(axis: _Axis, name: str, bars: Iterable[str], duration: timedelta, problem: str = "") -> str:
    """Return one row of the timeline: its label, its bars over the grid lines, and its total duration."""
    grid = "".join(f'<hr style="left:{percent}%">' for percent, _ in axis.ticks())
    track = f'<div class="track">{grid}{"".join(bars)}</div>'
    label = escape(name)
    if problem:
        label += f" <b>✖ {problem}</b>"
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
    """Return "OLD MACHINE → SUFFIX". The new machine appears only by its suffix, because it shares the prefix."""
    old_name = slot.original_machine
    if not old_name or old_name == slot.latest_machine:
        return slot.latest_machine
    new_suffix = slot.latest_machine.rsplit("-", 1)[-1]
    return f"{old_name} → {new_suffix}"


def _render_span_bar(axis: _Axis, span: Span) -> str:
    description = f"{span.machine} {span.state}"
    if span.waits_for:
        description += f": {span.waits_for}"
    return _render_bar(axis, _CSS_CLASSES[span.state], span.since, span.until, description)


def _render_bar(axis: _Axis, css_class: str, since: datetime, until: datetime, description: str) -> str:
    tooltip = f"{description}, {format_rough_duration(until - since)} from {since:%H:%M:%S}"
    left = axis.percent_at(since)
    width = axis.percent_at(until) - left
    box = f"left:{left}%;width:{width:.2f}%"
    return f'<i class="{css_class}" style="{box}" title="{escape(tooltip)}"></i>'
