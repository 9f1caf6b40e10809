"""Rendering of a Report as one HTML page, without external resources or scripts and with all external text escaped."""

from collections.abc import Iterable, Iterator, Sequence
from datetime import timedelta
from html import escape
from statistics import median

from workflows.live.screen import format_rough_duration
from workflows.report import summary
from workflows.report.drawing import render_timeline
from workflows.report.record import Line, Mark, Report, Slot
from workflows.report.style import STYLE

CONTENT_SECURITY_POLICY = "default-src 'none'; style-src 'unsafe-inline'"
"""The page's Content-Security-Policy, which stops the browser from running or loading anything."""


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
        f'<meta http-equiv="Content-Security-Policy" content="{CONTENT_SECURITY_POLICY}">\n'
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

    key_figures = "".join(_render_key_figure(name, value) for name, value in _key_figures(report))
    yield f'<dl class="facts">{key_figures}</dl>'


def _render_key_figure(name: str, value: str) -> str:
    return f"<div><dt>{escape(name)}</dt><dd>{escape(value)}</dd></div>"


def _key_figures(report: Report) -> Iterator[tuple[str, str]]:
    """Yield the label and the value of each figure in the header."""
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
        yield render_timeline(report, slots, delay_groups)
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
    rows = (f"{line.at:%H:%M:%S}  {line.text}" if line.at else line.text for line in lines)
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
