"""Rendering of a Report as one HTML page, without external resources or scripts and with all external text escaped."""

from collections.abc import Iterator
from datetime import timedelta
from html import escape
from statistics import median

from workflows.live.screen import about
from workflows.report.drawing import CLASSES, drawing
from workflows.report.record import Line, Mark, Report
from workflows.report.style import STYLE
from workflows.report.text import HEADING, cells, clock, mark, outcome, sentence_and_brake, started

POLICY = "default-src 'none'; style-src 'unsafe-inline'"
"""The page's Content-Security-Policy, which stops the browser from running or loading anything."""


def page(report: Report) -> str:
    title = f"{report.namespace}/{report.cluster}: {report.run.name}"
    return (
        f'<!doctype html>\n<html lang="en">\n<head>\n<meta charset="utf-8">\n'
        f'<meta http-equiv="Content-Security-Policy" content="{POLICY}">\n'
        f'<meta name="viewport" content="width=device-width, initial-scale=1">\n'
        f"<title>{escape(title)}</title>\n<style>{STYLE}</style>\n</head>\n<body>\n"
        + "\n".join([*_head(report), *_timeline(report), *_marks(report), *_machines(report), *_log(report.log)])
        + "\n</body>\n</html>\n"
    )


def _head(report: Report) -> Iterator[str]:
    sentence, brake = sentence_and_brake(report)
    yield f"<h1>{escape(report.namespace)}/{escape(report.cluster)}</h1>"
    yield f'<p class="quiet">Run {escape(report.run.name)}, {escape(started(report))}</p>'
    yield f'<p class="outcome{" bad" * (report.run.exit != 0)}">{mark(report)} {escape(outcome(report))}</p>'
    yield f"<p>{escape(sentence)}</p>"
    if brake:
        yield f"<pre>{escape(chr(10).join(brake))}</pre>"
    yield f'<dl class="facts">{"".join(_fact(*fact) for fact in _facts(report))}</dl>'


def _fact(name: str, value: str) -> str:
    return f"<div><dt>{escape(name)}</dt><dd>{escape(value)}</dd></div>"


def _facts(report: Report) -> Iterator[tuple[str, str]]:
    yield "Started (UTC)", f"{report.began_at:%Y-%m-%d %H:%M}"
    yield "Took", about(report.ended_at - report.began_at)
    yield "Machines replaced", "unknown" if report.replaced is None else str(report.replaced)
    if report.run.updated:
        yield "Updated in place", str(report.run.updated)
    down = [slot.down.total_seconds() for slot in report.slots if slot.is_replaced]
    if down:
        yield "Median downtime", about(timedelta(seconds=median(down)))


def _timeline(report: Report) -> Iterator[str]:
    if not report.slots:
        return
    legend = "".join(f'<span><i class="{kind}"></i>{escape(state)}</span>' for state, kind in CLASSES.items())
    yield "<h2>Timeline</h2>"
    yield f"<figure>{drawing(report)}<figcaption>{legend}<span>Times are UTC</span></figcaption></figure>"


def _marks(report: Report) -> Iterator[str]:
    if report.marks or report.missing:
        yield "<h2>Events</h2>"
        yield f"<ol>{''.join(_mark(*each) for each in enumerate(report.marks, 1))}</ol>"
        yield from (f'<p class="quiet">Missing data: {escape(each)}</p>' for each in report.missing)


def _mark(number: int, each: Mark) -> str:
    kind = ' class="bad"' if each.grave else ""
    return f'<li{kind}><b>{number}</b><span class="quiet">{clock(each.at)}</span><span>{escape(each.what)}</span></li>'


def _machines(report: Report) -> Iterator[str]:
    if report.slots:
        heading = _row("th", tuple(map(str.capitalize, HEADING)))
        rows = "".join(_row("td", cells(report, slot)) for slot in report.slots)
        yield f'<h2>Machines</h2>\n<div class="scroll"><table><thead>{heading}</thead>{rows}</table></div>'


def _row(cell: str, texts: tuple[str, ...]) -> str:
    return f"<tr>{''.join(f'<{cell}>{escape(text)}</{cell}>' for text in texts)}</tr>"


def _log(lines: tuple[Line, ...]) -> Iterator[str]:
    rows = (f"{line.at:%H:%M:%S}  {line.text}" if line.at else line.text for line in lines)
    yield f"<details><summary>Step messages</summary><pre>{escape(chr(10).join(rows))}</pre></details>"
