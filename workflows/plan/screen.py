"""Rendering of a plan as text, for a terminal of any width or a pipe.

The document is one cluster's `Plan`, or `Commits`, which holds the plans for a range of git commits. This module lays
out the paragraphs, and `summaries` words their headings.
"""

from collections.abc import Iterable, Iterator
from textwrap import wrap

from guards.core.wording.phrases import format_count
from guards.shared.messages.text import printable
from workflows.live.output.screen import StyledLine, render_finding
from workflows.plan.model import Commits, Plan, PoolAddition, PoolPlan, PoolRemoval
from workflows.plan.repeats import collapse_repeated_notices, truncate_reasons
from workflows.plan.summaries import (
    describe_addition,
    describe_pool_rollout,
    describe_removal,
    format_estimate,
    format_headline,
    format_title,
    format_versions,
    headline_without_plans,
)

MAX_TEXT_CHARACTERS = 2_000  # the length at which a single text of the plan is cut off
_PLAIN_STYLE = ""
_BLANK_LINE: StyledLine = ("", _PLAIN_STYLE)


def render_plan(document: Plan | Commits, width: int, *, files: bool = False) -> Iterator[StyledLine]:
    """Yield the plan's lines, wrapped to `width`. Commands are never wrapped, so that they can be copied.

    With `files`, the output ends with the status of each changed file.
    """
    paragraphs = list(_paragraphs(document, width))
    if files:
        paragraphs.append(_file_lines(document, width))
    for index, paragraph in enumerate(paragraphs):
        if index > 0:
            yield _BLANK_LINE
        yield from paragraph


def _paragraphs(document: Plan | Commits, width: int) -> Iterator[Iterator[StyledLine]]:
    """Yield the paragraphs of the output: each cluster's header and pools, and then the notices."""
    plans = list_cluster_plans(document)
    if not plans:
        yield _wrap(headline_without_plans(document), width)
    for plan in plans:
        yield _header_lines(plan, width)
        for pool in plan.pools:
            yield _pool_lines(pool, width)
        for removal in plan.removals:
            yield _resizing_lines(removal, describe_removal(removal), width)
        for addition in plan.additions:
            yield _resizing_lines(addition, describe_addition(addition), width)

    now = document.looked_at if isinstance(document, Plan) else None
    for notice in collapse_repeated_notices(document):
        yield render_finding(notice, now, width)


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
    facts = format_title(plan), format_versions(plan), format_estimate(plan)
    yield from _wrap("   ".join(filter(None, facts)), width, "bold")
    yield from _wrap(format_headline(plan), width)


def _resizing_lines(pool: PoolRemoval | PoolAddition, description: str, width: int) -> Iterator[StyledLine]:
    yield from _wrap(f"{pool.kind} {pool.name}: {description}", width, "bold")
    yield from _reason_lines([pool.why], width)


def _pool_lines(pool: PoolPlan, width: int) -> Iterator[StyledLine]:
    """Yield the pool's summary and its machines. Consecutive machines with the same reasons share those lines."""
    yield from _wrap(f"{pool.kind} {pool.name}: {describe_pool_rollout(pool)}", width, "bold")
    if not pool.machines:
        yield from _reason_lines(truncate_reasons(pool.why), width)

    last_reasons = None
    for number, machine in enumerate(pool.machines, 1):
        if machine.why != last_reasons:
            yield from _reason_lines(machine.why, width)
            last_reasons = machine.why
        position = number if pool.in_order else "-"
        yield f"  {position:>4}  {machine.name}", _PLAIN_STYLE


def _reason_lines(reasons: Iterable[str], width: int) -> Iterator[StyledLine]:
    for text in reasons:
        yield from _wrap(f"  {text}", width, "yellow")


def _wrap(text: str, width: int, style: str = _PLAIN_STYLE) -> Iterator[StyledLine]:
    indent = " " * (len(text) - len(text.lstrip()))
    safe_text = printable(text, MAX_TEXT_CHARACTERS)
    for line in wrap(safe_text, width, subsequent_indent=f"{indent}  ", break_on_hyphens=False):
        yield line, style
