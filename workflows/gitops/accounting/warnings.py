"""Turn doubts, the changes whose effect on machines is unknown, into the `unread` warnings that `plan` prints."""

from collections.abc import Iterable, Iterator

from guards.core.wording.phrases import join_truncated
from guards.shared.groups import group_pairs
from guards.shared.located import SourceLocation
from workflows.gitops.accounting.model import Doubt
from workflows.gitops.clusters.comparison import git_diff_command
from workflows.gitops.findings import VerifyFinding, make_warning
from workflows.gitops.rules.pruned import has_machines


def doubts_to_warnings(doubts: Iterable[Doubt], base_revision: str) -> Iterator[VerifyFinding]:
    """Yield one warning for each cause, which names the objects that it may affect. Machines come first."""
    by_cause = group_pairs(((doubt.subject_name, doubt.message), doubt) for doubt in sorted(doubts, key=_sort_key))
    for same_cause in by_cause.values():
        yield same_cause[0].finding or _build_warning(same_cause, base_revision)


def _sort_key(doubt: Doubt) -> tuple[bool, bool]:
    """Sort the doubts that affect a pool or a Cluster first, and then those that cannot be silenced."""
    affects_machines = doubt.affected_object is not None and has_machines(doubt.affected_object)
    return not affects_machines, not doubt.is_always_reported


def _build_warning(same_cause: list[Doubt], base_revision: str) -> VerifyFinding:
    """Merge doubts with the same cause into one warning, whose next command shows the diff of that cause."""
    first = same_cause[0]
    affected = dict.fromkeys(str(doubt.affected_object) for doubt in same_cause if doubt.affected_object)
    affected.pop(first.subject_name, None)
    text = first.message
    if affected:
        text += f"; this may affect {join_truncated(affected)}"

    file = first.location.path
    # The doubt may point at a file that has not changed, whose diff would be empty.
    if first.changed_files and file not in first.changed_files:
        file = min(first.changed_files)
    diff_command = git_diff_command(base_revision, SourceLocation(file, 1))
    return make_warning("unread", first.subject_name, first.location, text, next=diff_command)
