"""Shorten a long list of findings for a reader: a rule that many objects break is shown once."""

from collections.abc import Iterator, Sequence

from guards.core.wording import plural
from workflows.live.insight import Insight
from workflows.plan.document import Commits, Plan
from workflows.verify.findings import RULES
from workflows.verify.objects import grouped

MOST = 4
"""The number of findings up to which all are shown."""
REASONS = 8
"""The number of a pool's changed fields up to which all are shown."""


def reasons(why: Sequence[str]) -> Sequence[str]:
    """Return the first changed fields, and the number of the others."""
    return why if len(why) <= REASONS else (*why[: REASONS - 1], f"and {len(why) - REASONS + 1} more")


def shown(found: Plan | Commits) -> Iterator[Insight]:
    """Yield the insights for the text and Markdown output. JSON and YAML have them all."""
    alike = grouped(((each.level, each.rule), each) for each in found.insights if each.rule in RULES)
    is_long = isinstance(found, Commits) and sum(map(len, alike.values())) > MOST
    for insight in found.insights:
        several = alike.get((insight.level, insight.rule), []) if is_long else []
        if len(several) < 2:
            yield insight
        elif insight is several[0]:
            more = f"This rule has {plural(len(several) - 1, 'more finding')}; `-o yaml` lists all."
            yield insight.model_copy(update={"impact": f"{insight.impact} {more}".lstrip()})
