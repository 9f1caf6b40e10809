"""Rendering of a Report as Markdown, for a ticket or wiki."""

import re
import sys
from collections.abc import Iterator, Sequence

from guards.shared.text import printable
from workflows.live.screen import about
from workflows.report import summary
from workflows.report.record import Report

SIGNS = re.compile(r"([\\`*_\[\]<>|#])")
"""The characters that must be escaped in Markdown."""


def markdown(report: Report, *, everything: bool = False) -> Iterator[str]:
    cluster = f"{_escaped(report.namespace)}/{_escaped(report.cluster)}"
    yield f"## {cluster}: {summary.mark(report)} {summary.outcome(report)}"
    yield from ("", _escaped(summary.verdict(report)), "")
    yield f"Run `{report.run.name}`, {summary.started(report)}. {summary.when(report)}."
    if log := summary.log(report):
        yield from ("", _escaped(log[0]), "", *(f"    {line}" for line in log[1:]))  # an indented code block
    for advice in summary.advice(report, everything=everything):
        yield from ("", _escaped(advice.sentence))
        if advice.commands:
            yield from ("", "```sh", *advice.commands, "```")
    if slots := summary.machines(report, everything=everything):
        yield from ("", *_rows([tuple(map(str.capitalize, summary.HEADING)), *map(summary.cells, slots)]))
    events = summary.events(report) if everything else summary.notices(report)
    items = [f"Waited {about(each.time)} {each.text}" for each in summary.waits(report)]
    items += [f"{summary.clock(each.at)} {each.what}" for each in events]
    items += [f"Missing data: {each}" for each in report.missing]
    if items:
        yield from ("", *(f"- {_escaped(each)}" for each in items))


def _rows(rows: Sequence[tuple[str, ...]]) -> Iterator[str]:
    heading, *rest = (f"| {' | '.join(map(_escaped, row))} |" for row in rows)
    yield from (heading, f"|{'---|' * len(rows[0])}", *rest)


def _escaped(text: str) -> str:
    return SIGNS.sub(r"\\\1", printable(text, sys.maxsize))
