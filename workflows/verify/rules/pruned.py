"""A pool that a commit takes out of what is applied: a new name is not a rolling update."""

from collections.abc import Iterator

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, TALOS_CONTROL_PLANE
from workflows.verify.findings import Finding, warning
from workflows.verify.objects import Object
from workflows.verify.rules.changes import diff
from workflows.verify.tree import Tree

PRUNES = {
    "Application": ("spec", "syncPolicy", "automated", "prune"),
    "ApplicationSet": ("spec", "template", "spec", "syncPolicy", "automated", "prune"),
    "Kustomization": ("spec", "prune"),
}
"""Kind of an applier -> where it says that it deletes what is no longer there."""
KEPT = {"argocd.argoproj.io/sync-options": "Prune=false", "kustomize.toolkit.fluxcd.io/prune": "disabled"}
"""Annotation -> what in it keeps an object all the same."""


def pruned(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """The old object is deleted, and takes all its machines with it at once."""
    here = {applier.key(item) for applier, item in tree.applied}
    by = {applier.identity: applier.by for applier in tree.appliers if applier.by is not None}
    for applier, item in before.applied:
        if applier.key(item) not in here and _has_machines(item) and _deletes(by.get(applier.identity), item):
            owner = by[applier.identity]
            text = f"no longer applies {item}, and prunes: that deletes all its machines at once"
            yield warning(
                "parallel-deployments",
                owner,
                owner.place(*PRUNES[owner.kind]),
                text,
                next=diff(since, item.root.place),
            )


def _has_machines(item: Object) -> bool:
    return any(map(item.is_a, (CLUSTER, TALOS_CONTROL_PLANE, MACHINE_DEPLOYMENT)))


def _deletes(by: Object | None, item: Object) -> bool:
    prunes = by is not None and by.kind in PRUNES and by.root.text(*PRUNES[by.kind]) == "True"
    marks = ((item.annotation(key), says) for key, says in KEPT.items())
    return prunes and not any(mark and says in str(mark.value) for mark, says in marks)
