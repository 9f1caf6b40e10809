"""Turn doubts, the changes whose effect on machines is unknown, into the `unread` warnings that `plan` prints."""

from collections.abc import Iterable, Iterator

from guards.core.wording import few
from workflows.plan.accounting.model import Doubt
from workflows.verify.findings import Finding, warning
from workflows.verify.objects import grouped
from workflows.verify.rules.changes import diff
from workflows.verify.rules.pruned import has_machines
from workflows.yamls.located import Place


def warnings(doubts: Iterable[Doubt], base_revision: str) -> Iterator[Finding]:
    """Yield one warning for each cause, which names the objects that it may affect. Machines come first."""
    by_cause = grouped(((doubt.name, doubt.text), doubt) for doubt in sorted(doubts, key=_sort_key))
    for same_cause in by_cause.values():
        yield same_cause[0].finding or _build_warning(same_cause, base_revision)


def _sort_key(doubt: Doubt) -> tuple[bool, bool]:
    """Sort the doubts that affect a pool or a Cluster first, and then those that cannot be silenced."""
    affects_machines = doubt.affects is not None and has_machines(doubt.affects)
    return not affects_machines, not doubt.is_firm


def _build_warning(same_cause: list[Doubt], base_revision: str) -> Finding:
    """Merge doubts with the same cause into one warning, whose next command shows the diff of that cause."""
    first = same_cause[0]
    affected = dict.fromkeys(str(doubt.affects) for doubt in same_cause if doubt.affects)
    affected.pop(first.name, None)
    text = first.text
    if affected:
        text += f"; this may affect {few(affected)}"

    file = first.at.path
    # The doubt may point at a file that has not changed, whose diff would be empty.
    if first.files and file not in first.files:
        file = min(first.files)
    return warning("unread", first.name, first.at, text, next=diff(base_revision, Place(file, 1)))
