"""The `verify` rule against a commit that removes machines through their Namespace, a CRD or a lost protection."""

from collections.abc import Iterator

from guards.core.wording import few
from workflows.verify.appliers.pruning import MARKS, PRUNES, Fate
from workflows.verify.findings import Finding, finding, warning
from workflows.verify.rules.changes import diff
from workflows.verify.rules.losses import Teardown, teardowns
from workflows.verify.rules.pairs import cluster_name
from workflows.verify.rules.pruned import has_machines
from workflows.verify.tree import Tree

RULE = "teardown"


def teardown(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Yield an error for each teardown, or a warning if Argo CD waits for a person before it deletes."""
    reported: set[tuple[str, ...]] = set()
    found = list(teardowns(tree, before))
    for each in sorted(found, key=lambda one: (one.fate is not Fate.DELETED, one.item.is_control_plane)):
        names = sorted({cluster_name(before, lost) or lost[1].name for lost in each.losses})
        if has_machines(each.item):  # a Cluster and its control plane are one teardown
            if (cluster := (each.applier.realm, each.applier.key(each.item)[2], *names)) in reported:
                continue
            reported.add(cluster)
        place = each.by.place(*PRUNES.get(each.by.kind, ())) if each.by else each.item.place()
        text = f"{_cause(each)} would delete the machines of Cluster {few(names)} at once. {_way_out(each)}"
        level = finding if each.fate is Fate.DELETED else warning
        yield level(RULE, each.item, place, text, next=diff(since, each.item.place()))


def _cause(each: Teardown) -> str:
    along = " together with its protection" if has_machines(each.item) else ""
    if each.applier.by is None:
        return f"leaves git{along}, and pruning it"
    if each.by is None:
        return f"loses {each.applier.label}{along}, and deleting that"
    how = "pruning it" if each.fate is Fate.DELETED else "a sync with pruning"
    return f"leaves {each.applier.label}{along}, and {how}"


def _way_out(each: Teardown) -> str:
    kinds = [each.applier.by.kind] if each.applier.by else ["Application", "Kustomization"]
    marks = " or ".join(f"`{MARKS[kind]}`" for kind in kinds)
    later = "its protection" if has_machines(each.item) else f"the {each.item.kind}"
    return (
        f"To keep them, restore it, or give it the annotation {marks} in an earlier commit. "
        f"To tear down, delete the Cluster first, and remove {later} in a later commit"
    )
