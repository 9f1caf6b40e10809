"""Rendering of a plan as text, for a terminal of any width or a pipe.

The document is one cluster's `Plan`, or `Commits`, which holds the plans for a range of git commits. This module lays
out the paragraphs, and `summaries` words their headings.
"""

from collections.abc import Iterable, Iterator
from itertools import chain, groupby
from operator import itemgetter
from textwrap import wrap

from guards.core.wording.phrases import format_count
from guards.shared.messages.text import printable
from workflows.live.output.screen import COMMAND_STYLE, StyledLine, render_finding
from workflows.plan.grouping import group_by_way_out
from workflows.plan.model import Commits, Plan, PoolAddition, PoolPlan, PoolRemoval
from workflows.plan.summaries import (
    describe_addition,
    describe_machines,
    describe_pool_rollout,
    describe_removal,
    format_estimate,
    format_headline,
    format_title,
    format_versions,
    headline_without_plans,
    list_course,
    list_reasons,
)
from workflows.terminal.layout import wrap_text
from workflows.terminal.program import with_invoked_name

MAX_TEXT_CHARACTERS = 2_000  # the length at which a single text of the plan is cut off
_LABEL_WIDTH = len("Settings: ")
_PLAIN_STYLE = ""
_BLANK_LINE: StyledLine = ("", _PLAIN_STYLE)


def render_plan(document: Plan | Commits, width: int, *, files: bool = False) -> Iterator[StyledLine]:
    """Yield the plan's lines, wrapped to `width`. Commands are never wrapped, so that they can be copied.

    With `files`, the output ends with the status of each changed file.
    """
    paragraphs = [list(paragraph) for paragraph in _paragraphs(document, width)]
    if files:
        paragraphs.append(list(_file_lines(document, width)))
    for index, paragraph in enumerate(filter(None, paragraphs)):
        if index > 0:
            yield _BLANK_LINE
        yield from paragraph


def _paragraphs(document: Plan | Commits, width: int) -> Iterator[Iterator[StyledLine]]:
    """Yield the paragraphs of the output: each cluster's header, pools and course, and then the notices."""
    plans = list_cluster_plans(document)
    if not plans:
        yield _wrap(headline_without_plans(document), width)
    for plan in plans:
        yield _header_lines(plan, width)
        yield _pools_lines(plan, width)
        yield _course_lines(plan, width)

    now = document.looked_at if isinstance(document, Plan) else None
    for group in group_by_way_out(document.insights):
        yield chain.from_iterable(render_finding(finding, now, width) for finding in group)


def _file_lines(document: Plan | Commits, width: int) -> Iterator[StyledLine]:
    yield format_count(len(document.files), "changed file"), "bold"
    for file in document.files:
        style = "yellow" if file.status == "unread" else _PLAIN_STYLE
        yield from _wrap(f"  {file.status:<10}  {file.path}: {file.why}", width, style)


def list_cluster_plans(document: Plan | Commits) -> tuple[Plan, ...]:
    return document.clusters if isinstance(document, Commits) else (document,)


def format_replacement_order(document: Plan | Commits) -> str:
    """Return the machine names in replacement order, one per line, or the pool names if no cluster was queried."""
    replaced = []
    shrunk = []
    for plan in list_cluster_plans(document):
        for pool in plan.pools:
            if pool.machines:
                replaced += [machine.name for machine in pool.machines]
            else:
                replaced.append(pool.name)
        # `deleted` is None if a pool of unknown size is deleted, so only 0 means that every machine stays.
        shrunk += [removal.name for removal in plan.removals if removal.deleted != 0]
    return "\n".join(dict.fromkeys(replaced + shrunk))


def _header_lines(plan: Plan, width: int) -> Iterator[StyledLine]:
    facts = filter(None, (format_title(plan), *format_versions(plan), format_estimate(plan)))
    for line in _fill(facts, "   ", width):
        yield from _wrap(line, width, "bold")
    yield from _wrap(format_headline(plan), width)


def _pools_lines(plan: Plan, width: int) -> Iterator[StyledLine]:
    for pool in plan.pools:
        yield from _pool_lines(pool, describe_pool_rollout(pool), list_reasons(pool), width)
        yield from _wrap(f"  {describe_machines(pool)}", width)
    for removal in plan.removals:
        yield from _pool_lines(removal, describe_removal(removal), [removal.why], width)
    for addition in plan.additions:
        yield from _pool_lines(addition, describe_addition(addition), [addition.why], width)


def _pool_lines(
    pool: PoolPlan | PoolRemoval | PoolAddition, description: str, reasons: Iterable[str], width: int
) -> Iterator[StyledLine]:
    yield from _wrap(f"{pool.kind} {pool.name}: {description}", width, "bold")
    for line in _fill(reasons, "; ", width - 2):
        yield from _wrap(f"  {line}", width, "yellow")


def _course_lines(plan: Plan, width: int) -> Iterator[StyledLine]:
    """Yield the steps beside their labels. A command has a line of its own, which is never wrapped."""
    margin = " " * _LABEL_WIDTH
    for label, steps in groupby(list_course(plan), key=itemgetter(0)):
        for index, (_, step) in enumerate(steps):
            text = printable(step.text, MAX_TEXT_CHARACTERS)
            first = margin if index else f"{label}:".ljust(_LABEL_WIDTH)
            for line in wrap_text(first + text, width, f"{margin}  "):
                yield line, _PLAIN_STYLE
            if step.command:
                yield f"{margin}  {with_invoked_name(printable(step.command, MAX_TEXT_CHARACTERS))}", COMMAND_STYLE


def _fill(phrases: Iterable[str], separator: str, width: int) -> list[str]:
    """Put as many whole phrases on each line as fit."""
    lines: list[str] = []
    for phrase in phrases:
        if lines and len(lines[-1] + separator + phrase) <= width:
            lines[-1] += separator + phrase
        else:
            lines.append(phrase)
    return lines


def _wrap(text: str, width: int, style: str = _PLAIN_STYLE) -> Iterator[StyledLine]:
    indent = " " * (len(text) - len(text.lstrip()))
    safe_text = printable(text, MAX_TEXT_CHARACTERS)
    for line in wrap(safe_text, width, subsequent_indent=f"{indent}  ", break_on_hyphens=False):
        yield line, style
