"""Rendering of a plan as Markdown, for a pull request comment."""

import re
from collections.abc import Iterator, Sequence
from itertools import chain

from guards.core.verdict import Finding, Level
from guards.shared.messages.sentences import rule_tag
from guards.shared.messages.text import printable
from workflows.live.output.screen import LEVEL_MARKS, instructions
from workflows.plan.grouping import group_by_way_out
from workflows.plan.model import Commits, Plan, PoolAddition, PoolPlan, PoolRemoval
from workflows.plan.screen import MAX_TEXT_CHARACTERS, list_cluster_plans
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

_MARKUP_CHARACTERS = re.compile(r"([\\`*_\[\]<>|~])")


def render_markdown(document: Plan | Commits, *, files: bool = False) -> Iterator[str]:
    """Yield the lines of the comment. With `files`, it ends with a table of the changed files."""
    plans = list_cluster_plans(document)
    if not plans:
        yield _escape(headline_without_plans(document))
        yield ""
    for plan in plans:
        for block in _cluster_blocks(plan):
            yield from block
            yield ""

    for notice in chain.from_iterable(group_by_way_out(document.insights)):
        yield from _notice_lines(notice)

    if files and document.files:
        rows = [_row(_escape(file.path), file.status, _escape(file.why)) for file in document.files]
        yield ""
        yield from _table(("file", "status", "because"), rows)


def _cluster_blocks(plan: Plan) -> Iterator[list[str]]:
    """Yield the heading, the summary, the table and the course of one cluster, each as a list of lines."""
    yield [f"### {_escape(format_title(plan))}"]
    yield [_escape(format_headline(plan))]
    facts = [fact for fact in (*format_versions(plan), format_estimate(plan)) if fact]
    if facts:
        yield [_escape("; ".join(facts))]

    rows = [_pool_row(pool) for pool in plan.pools]
    rows += [_resizing_row(removal, describe_removal(removal)) for removal in plan.removals]
    rows += [_resizing_row(addition, describe_addition(addition)) for addition in plan.additions]
    if rows:
        yield _table(("pool", "machines", "because"), rows)

    course = []
    for label, step in list_course(plan):
        course.append(f"- **{label}:** {_escape(step.text)}")
        course += _code_block([printable(step.command, MAX_TEXT_CHARACTERS)] if step.command else [])
    if course:
        yield course


def _pool_row(pool: PoolPlan) -> str:
    machines = [_escape(text) for text in (describe_pool_rollout(pool), describe_machines(pool)) if text]
    reasons = [_escape(reason) for reason in list_reasons(pool)]
    return _row(f"{pool.kind} {_escape(pool.name)}", "<br>".join(machines), "<br>".join(reasons))


def _resizing_row(pool: PoolRemoval | PoolAddition, description: str) -> str:
    return _row(_escape(f"{pool.kind} {pool.name}"), description, _escape(pool.why))


def _notice_lines(notice: Finding) -> Iterator[str]:
    """Yield a notice as a list item, with its commands in a code block below it."""
    symbol, _style = LEVEL_MARKS[notice.level]
    mark = "" if notice.level is Level.INFO else f"{symbol} "
    cause = notice.cause + rule_tag(notice)
    text = ". ".join(sentence for sentence in (cause, notice.impact) if sentence)
    yield f"- {mark}{_escape(text)}"
    for instruction, commands in instructions(notice.remedies):
        yield f"  {_escape(instruction)}"
        yield from _code_block(commands)


def _code_block(commands: Sequence[str]) -> list[str]:
    """Return the lines that put the commands below a list item."""
    return [f"  {line}" for line in ("```sh", *commands, "```")] if commands else []


def _table(heading: tuple[str, ...], rows: list[str]) -> list[str]:
    return [_row(*heading), "|" + "---|" * len(heading), *rows]


def _row(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


def _escape(text: str) -> str:
    """Return the text on one line with Markdown escaped, because names may contain any character."""
    return _MARKUP_CHARACTERS.sub(r"\\\1", printable(text, MAX_TEXT_CHARACTERS))
