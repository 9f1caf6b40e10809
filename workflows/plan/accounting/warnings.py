"""Turn doubts into findings."""

from collections.abc import Iterable, Iterator

from guards.core.wording import few
from workflows.plan.accounting.model import Doubt
from workflows.verify.findings import Finding, warning
from workflows.verify.objects import grouped
from workflows.verify.rules.changes import diff
from workflows.verify.rules.pruned import has_machines
from workflows.yamls.located import Place


def warnings(doubts: Iterable[Doubt], since: str) -> Iterator[Finding]:
    """Yield one warning for each cause, which names the objects that it may affect. Machines come first."""
    doubts = sorted(doubts, key=lambda each: (not (each.affects and has_machines(each.affects)), not each.is_firm))
    for several in grouped(((each.name, each.text), each) for each in doubts).values():
        first = several[0]
        affected = dict.fromkeys(
            str(each.affects) for each in several if each.affects and str(each.affects) != first.name
        )
        text = f"{first.text}; this may affect {few(affected)}" if affected else first.text
        file = first.at.path if first.at.path in first.files else min(first.files, default=first.at.path)
        yield first.finding or warning("unread", first.name, first.at, text, next=diff(since, Place(file, 1)))
