"""Detect pools and Clusters that a commit removes from Argo CD or Flux, so that they may be pruned.

This includes renaming a pool, which is not a rolling update.

`find_removed_objects` first matches each old applier by name with its new versions, so that moving an Application's
manifest does not look like removing all its objects. An object is removed unless one of those new versions applies it.
The objects of a plain folder count as applied as long as anything sends them to the same cluster.
"""

from collections import Counter
from collections.abc import Callable, Iterator

from guards.kube.access import CLUSTER, SIDERO_GROUP
from guards.shared.groups import group_pairs
from workflows.gitops.appliers.model import Applier
from workflows.gitops.appliers.pruning import PRUNE_FIELDS, PruneOutcome, predict_pruning
from workflows.gitops.clusters.comparison import git_diff_command
from workflows.gitops.findings import Severity, VerifyFinding, make_warning
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.gitops.tree import Tree, name_of

_RULE_ID = "parallel-deployments"  # like a parallel rollout, pruning takes several machines down at once
PRUNED_CLAUSE = "and prunes: that deletes all its machines at once"
OWNED_CLAUSE = "but Argo CD prunes nothing that has an owner: it keeps its machines until you delete it"
PRUNING_UNKNOWN_CLAUSE = "which this tree does not show"

NAMESPACE_KIND = ("", "Namespace")
CRD_KIND = ("apiextensions.k8s.io", "CustomResourceDefinition")


def check_pruned_pools(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Warn about each Cluster or pool that the change drops from an applier that prunes automatically."""
    for applier, resource, new_manifest in find_dropped_pools(tree, before):
        # The rules run twice: for the deployed manifests, and for the others.
        if applier.is_deployed != tree.is_checking_deployed:
            continue
        if predict_pruning(resource, applier.manifest, new_manifest) is PruneOutcome.DELETED:
            yield _report_dropped_pool(applier, resource, new_manifest, since)


def _report_dropped_pool(applier: Applier, resource: Object, new_manifest: Object | None, since: str) -> VerifyFinding:
    """Return a warning at the applier's prune setting, or at the object if the applier has no new manifest."""
    command = git_diff_command(since, resource.place())
    if not new_manifest:
        return make_warning(_RULE_ID, resource, resource.place(), describe_removal(applier, resource), next=command)

    consequence = OWNED_CLAUSE if _is_kept_by_argo_cd(resource, new_manifest) else PRUNED_CLAUSE
    place = new_manifest.place(*PRUNE_FIELDS[new_manifest.kind])
    return make_warning(_RULE_ID, new_manifest, place, f"no longer applies {resource}, {consequence}", next=command)


def describe_removal(applier: Applier, resource: Object) -> str:
    """Describe the removal of a pool whose applier is deleted with it, is a HelmRelease, or is not in the tree."""
    if applier.manifest:
        return f"{resource} leaves {applier.display_name}, which deletes all its machines at once"
    consequence = "all its machines are deleted at once if it is pruned"
    return f"{resource} is no longer applied: {consequence}, {PRUNING_UNKNOWN_CLAUSE}"


def find_dropped_pools(tree: Tree, before: Tree) -> Iterator[tuple[Applier, Object, Object | None]]:
    """Yield each Cluster or pool that Argo CD or Flux applied before the change, but no longer applies.

    Each item is (old applier, object, the applier's new manifest). The last is None unless the applier is an
    Application or Kustomization that still exists.
    """
    new_manifests = {}
    for applier in tree.appliers:
        if applier.manifest and applier.manifest.kind in PRUNE_FIELDS:
            new_manifests[applier.identity] = applier.manifest
    broken_applier_ids = _find_broken_applier_ids(tree)
    for applier, resource in before.applied_objects:
        if not applier.is_deployed or not has_machines(resource):
            continue
        is_unreadable = resource.file_path in tree.document_cache.findings_by_path
        if applier.identity in broken_applier_ids or is_unreadable:
            continue  # a failed build prunes nothing

        if _has_left_destination(tree, before, applier, resource):
            yield applier, resource, new_manifests.get(applier.identity)


def _has_left_destination(tree: Tree, before: Tree, applier: Applier, resource: Object) -> bool:
    destinations = _find_destinations(tree, applier, resource)
    if applier.destination_cluster_id in destinations:
        return False
    # A cluster's identifier can change between commits, so the object must also reach fewer clusters than before.
    return len(destinations) < len(_find_destinations(before, applier, resource))


def _find_broken_applier_ids(tree: Tree) -> set[str]:
    """Return the identities of the appliers whose build has an error."""
    identities = set()
    for applier in tree.appliers:
        if any(finding.severity is Severity.ERROR for finding in applier.findings):
            identities.add(applier.identity)
    return identities


def _find_destinations(tree: Tree, applier: Applier, resource: Object) -> list[str]:
    """Return identifiers of the clusters to which the GitOps repository deploys this object.

    A leftover copy of its manifest that no Application or Kustomization refers to is not counted.
    """
    namespace = resource.namespace or applier.default_namespace
    destinations = []
    for other_applier, other in tree.index_visible_objects(applier, name_of).get(resource.name, []):
        is_leftover = applier.manifest and not other_applier.manifest
        if is_leftover or (other.group, other.kind) != (resource.group, resource.kind):
            continue
        if may_be_same_namespace(other.namespace or other_applier.default_namespace, namespace):
            destinations.append(other_applier.destination_cluster_id)
    return destinations


def has_machines(resource: Object) -> bool:
    return resource.is_kind(CLUSTER) or resource.is_machine_kind or resource.is_control_plane


def is_deleted_automatically(applier: Applier, resource: Object, new_manifest: Object | None) -> bool:
    """Return whether a dropped Cluster or pool is deleted without a person's request. An unknown applier prunes."""
    if _is_kept_by_argo_cd(resource, new_manifest):
        return False
    return predict_pruning(resource, applier.manifest, new_manifest) is PruneOutcome.DELETED


def _is_kept_by_argo_cd(resource: Object, new_manifest: Object | None) -> bool:
    """Return whether this is an Application's pool. Argo CD does not prune it, because its Cluster owns it."""
    return new_manifest is not None and new_manifest.kind == "Application" and not resource.is_kind(CLUSTER)


def find_removed_objects(
    tree: Tree, before: Tree, is_relevant: Callable[[Object], bool]
) -> Iterator[tuple[Applier, Object, Object | None]]:
    """Yield (old applier, object, the applier's new manifest) for each object that its applier no longer applies.

    An object that moves to another applier counts too, because the old applier prunes it unless the new one happens to
    sync first.
    """
    appliers_by_name = group_pairs((_applier_name(applier), applier) for applier in tree.appliers)
    old_counts = Counter(_applier_name(applier) for applier in before.appliers)
    appliers_by_object: dict[tuple[str, ...], list[Applier]] = {}
    for applier, item in tree.applied_objects:
        if is_relevant(item):
            appliers_by_object.setdefault(_object_identity(applier, item), []).append(applier)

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
    broken_applier_ids = _find_broken_applier_ids(tree)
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
