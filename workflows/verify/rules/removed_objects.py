"""Find the objects that an applier applied before a change, and no longer applies after it.

An *applier* is the Argo CD Application, Flux object or plain folder that applies an object. `before` is the repository
before the change, and `tree` is the repository after it. Each old applier is first matched by name with its new
versions, so that moving an Application's manifest does not look like removing all its objects. An object is removed
unless one of those new versions applies it.

A plain folder has no `manifest`. Its objects count as applied as long as anything sends them to the same cluster.
"""

from collections import Counter
from collections.abc import Callable, Iterator

from guards.kube.access import SIDERO_GROUP
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import Object, group_pairs
from workflows.verify.rules.pruned import find_broken_applier_ids
from workflows.verify.tree import Tree

NAMESPACE_KIND = ("", "Namespace")
CRD_KIND = ("apiextensions.k8s.io", "CustomResourceDefinition")


def find_removed_objects(
    tree: Tree, before: Tree, is_relevant: Callable[[Object], bool]
) -> Iterator[tuple[Applier, Object, Object | None]]:
    """Yield (old applier, object, the applier's new manifest) for each object that its applier no longer applies.

    An object that moves to another applier counts too, because the old applier prunes it unless the new one happens to
    sync first.
    """
    appliers_by_name = group_pairs((_applier_name(applier), applier) for applier in tree.appliers)
    old_counts = Counter(_applier_name(applier) for applier in before.appliers)
    appliers_by_object = group_pairs(
        (_object_identity(applier, item), applier) for applier, item in tree.applied_objects if is_relevant(item)
    )

    for applier, item in _objects_to_compare(tree, before, is_relevant):
        name = _applier_name(applier)
        new_versions = _find_new_versions(applier, appliers_by_name.get(name, []), old_count=old_counts[name])
        current_appliers = appliers_by_object.get(_object_identity(applier, item), [])
        if item.file_path in tree.document_cache.findings_by_path:
            continue  # the file could not be read, so it may still hold the object
        if not _is_still_applied(applier, new_versions, current_appliers):
            new_manifest = new_versions[0].manifest if new_versions else None
            yield applier, item, new_manifest


def _objects_to_compare(
    tree: Tree, before: Tree, is_relevant: Callable[[Object], bool]
) -> Iterator[tuple[Applier, Object]]:
    """Yield the old objects whose removal would be reported, each with its old applier."""
    broken_applier_ids = find_broken_applier_ids(tree)
    for applier, item in before.applied_objects:
        if not is_relevant(item):
            continue
        if applier.is_deployed != tree.is_checking_deployed:
            continue  # the rules run twice: for the deployed manifests, and for the others
        if applier.identity in broken_applier_ids:
            continue  # a failed build prunes nothing
        yield applier, item


def _is_still_applied(old: Applier, new_versions: list[Applier], current_appliers: list[Applier]) -> bool:
    """Return whether one of `current_appliers`, which apply the object now, takes the place of its old applier."""
    if old.manifest:
        return any(applier in new_versions for applier in current_appliers)
    return any(is_same_cluster(old, applier) for applier in current_appliers)


def _applier_name(applier: Applier) -> tuple[str, str]:
    """Return a name that, unlike `identity`, stays the same when the applier's manifest moves."""
    return applier.display_name, applier.generated_app_id


def _find_new_versions(old: Applier, same_name: list[Applier], *, old_count: int) -> list[Applier]:
    """Return what an applier has become after the change. The result is empty if it was removed.

    `same_name` are the appliers that now have its name, and `old_count` is how many had that name before.
    """
    in_same_place = [candidate for candidate in same_name if candidate.identity == old.identity]
    if not in_same_place and len(same_name) >= old_count:
        return same_name  # no applier of this name was removed, so its manifest has only moved
    return in_same_place


def _object_identity(applier: Applier, item: Object) -> tuple[str, ...]:
    """Return the key that matches an object across commits. It has no namespace if the kind is cluster-scoped."""
    is_cluster_scoped = (item.group, item.kind) in (NAMESPACE_KIND, CRD_KIND, (SIDERO_GROUP, "Server"))
    return (item.kind, item.name) if is_cluster_scoped else applier.object_key(item)


def is_same_cluster(applier: Applier, other: Applier) -> bool:
    """Return whether two appliers send their objects to the same cluster.

    A plain folder is taken to be applied where Argo CD or Flux runs.
    """
    if applier.destination_cluster_id == other.destination_cluster_id:
        return True
    if applier.manifest and other.manifest:
        return False
    return _applies_locally(applier) and _applies_locally(other)


def _applies_locally(applier: Applier) -> bool:
    return applier.destination_cluster_id == applier.controller_cluster_id
