"""Rendering of a plan as Markdown, for a pull request comment."""

import re
from collections.abc import Iterator

from guards.shared.text import printable
from workflows.live.insight import Insight, Level
from workflows.live.screen import MARKS
from workflows.plan.document import Commits, Plan, PoolPlan, PoolRemoval
from workflows.plan.repeats import reasons, shown
from workflows.plan.screen import about, about_removal, headline, nothing, plans_of, time_of, title, versions_of

MARKUP = re.compile(r"([\\`*_\[\]<>|~])")


def markdown(found: Plan | Commits, *, files: bool = False) -> Iterator[str]:
    if not plans_of(found):
        yield from (_plain(nothing(found)), "")
    for plan in plans_of(found):
        yield from (f"### {_plain(title(plan))}", "", _plain(headline(plan)), "")
        if facts := ", ".join(filter(None, (versions_of(plan), time_of(plan)))):
            yield from (_plain(facts), "")
        if rows := (*map(_row, plan.pools), *map(_removal, plan.removals)):
            yield from ("| pool | machines | because |", "|---|---|---|", *rows, "")
    for insight in shown(found):
        yield from _insight(insight)
    if files and found.files:
        yield from ("", "| file | status | because |", "|---|---|---|")
        yield from (f"| {_plain(each.path)} | {each.status} | {_plain(each.why)} |" for each in found.files)


def _row(pool: PoolPlan) -> str:
    machines = (f"{turn if pool.in_order else '-'} {_plain(each.name)}" for turn, each in enumerate(pool.machines, 1))
    cells = (
        f"{pool.kind} {_plain(pool.name)}",
        "<br>".join((_plain(about(pool)), *machines)),
        "<br>".join(map(_plain, reasons(pool.why))),
    )
    return f"| {' | '.join(cells)} |"


def _removal(removal: PoolRemoval) -> str:
    return f"| {_plain(f'{removal.kind} {removal.name}')} | {about_removal(removal)} | {_plain(removal.why)} |"


def _insight(insight: Insight) -> Iterator[str]:
    mark = "" if insight.level is Level.INFO else f"{MARKS[insight.level][0]} "
    what = f"{insight.what} [{insight.rule}]" if insight.rule else insight.what
    yield f"- {mark}{_plain('. '.join(filter(None, (what, insight.impact))))}"
    if insight.commands:
        yield from ("", "  ```sh", *(f"  {command}" for command in insight.commands), "  ```")


def _plain(text: str) -> str:
    """Return the text on one line with Markdown escaped, because names may contain any character."""
    return MARKUP.sub(r"\\\1", printable(text, 2_000))
