"""Detect pools and Clusters that a commit removes from Argo CD or Flux, so that they may be pruned.

This includes renaming a pool, which is not a rolling update.
"""

from collections.abc import Iterator

from guards.kube.access import CLUSTER
from workflows.verify.appliers.model import Applier
from workflows.verify.appliers.pruning import PRUNES, Fate, fate
from workflows.verify.findings import Finding, Level, warning
from workflows.verify.objects import Object, same_namespace
from workflows.verify.rules.changes import diff
from workflows.verify.tree import Tree, name_of

DELETED = "and prunes: that deletes all its machines at once"
OWNED = "but Argo CD prunes nothing that has an owner: it keeps its machines until you delete it"
UNKNOWN = "which this tree does not show"


def pruned(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    for applier, item, by in dropped(tree, before):
        if applier.reached is not tree.reached or fate(item, applier.by, by) is not Fate.DELETED:
            continue
        command = diff(since, item.place())
        if by:
            text = f"no longer applies {item}, {DELETED if deletes(applier, item, by) else OWNED}"
            yield warning("parallel-deployments", by, by.place(*PRUNES[by.kind]), text, next=command)
        else:
            yield warning("parallel-deployments", item, item.place(), without_applier(applier, item), next=command)


def without_applier(applier: Applier, item: Object) -> str:
    """Describe the removal of a pool whose applier is deleted with it, is a HelmRelease, or is not in the tree."""
    if applier.by:
        return f"{item} leaves {applier.label}, which deletes all its machines at once"
    return f"{item} is no longer applied: all its machines are deleted at once if it is pruned, {UNKNOWN}"


def dropped(tree: Tree, before: Tree) -> Iterator[tuple[Applier, Object, Object | None]]:
    """Yield each Cluster or pool that Argo CD or Flux applied before the change, but no longer applies.

    `before` is the old repository and `tree` the new one. Each item has three parts: the Application or Kustomization
    that used to apply the object, the object itself, and the new manifest of that Application or Kustomization.
    """
    by = {each.identity: each.by for each in tree.appliers if each.by and each.by.kind in PRUNES}
    broken = {each.identity for each in tree.appliers if any(one.level is Level.ERROR for one in each.problems)}
    for applier, item in before.applied:
        if applier.reached and has_machines(item) and applier.identity not in broken:
            now, was = (_realms(each, applier, item) for each in (tree, before))
            if len(now) < len(was) and applier.realm not in now and item.path not in tree.sources.problems:
                yield applier, item, by.get(applier.identity)


def _realms(tree: Tree, applier: Applier, item: Object) -> list[str]:
    """Return identifiers of the clusters to which the GitOps repository deploys this object.

    A leftover copy of its manifest that no Application or Kustomization refers to is not counted.
    """
    named = (each for each in tree.around(applier, name_of).get(item.name, []) if each[1].key[:2] == item.key[:2])
    same = (other for other, each in named if same_namespace(other.key(each)[2], applier.key(item)[2]))
    return [other.realm for other in same if other.by or not applier.by]


def has_machines(item: Object) -> bool:
    return item.is_a(CLUSTER) or item.is_machine_kind or item.is_control_plane


def deletes(applier: Applier, item: Object, by: Object | None) -> bool:
    """Return whether an item of `dropped` is deleted without a person's request. An unknown applier counts as pruning.

    Argo CD prunes only Clusters. It does not prune a pool, because the pool is owned by its Cluster.
    """
    is_owned = by is not None and by.kind == "Application" and not item.is_a(CLUSTER)
    return not is_owned and fate(item, applier.by, by) is Fate.DELETED
