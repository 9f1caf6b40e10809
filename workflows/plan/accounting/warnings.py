"""Turn doubts, the changes whose effect on machines is unknown, into the `unread` warnings that `plan` prints."""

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
    by_cause = grouped(((doubt.name, doubt.text), doubt) for doubt in sorted(doubts, key=_rank))
    for same_cause in by_cause.values():
        yield same_cause[0].finding or _warning(same_cause, since)


def _rank(doubt: Doubt) -> tuple[bool, bool]:
    affects_machines = doubt.affects is not None and has_machines(doubt.affects)
    return not affects_machines, not doubt.is_firm


def _warning(same_cause: list[Doubt], since: str) -> Finding:
    first = same_cause[0]
    affected = dict.fromkeys(str(doubt.affects) for doubt in same_cause if doubt.affects)
    affected.pop(first.name, None)
    text = first.text
    if affected:
        text += f"; this may affect {few(affected)}"
    file = first.at.path
    if first.files and file not in first.files:  # its diff would be empty
        file = min(first.files)
    return warning("unread", first.name, first.at, text, next=diff(since, Place(file, 1)))
