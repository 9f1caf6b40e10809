"""Detect pools and Clusters that a commit removes from Argo CD or Flux, so that they may be pruned.

This includes renaming a pool, which is not a rolling update.

An object's *applier* is the Argo CD Application, Flux object or plain folder that applies it.
`applier.manifest` is that Application or Flux object, and None for a folder. Its *destination* is the cluster to which
it applies objects. `before` is the repository at the git revision `since`, and `tree` is the one with the change.
"""

from collections.abc import Iterator

from guards.kube.access import CLUSTER
from workflows.verify.appliers.model import Applier
from workflows.verify.appliers.pruning import PRUNE_FIELDS, PruneOutcome, predict_pruning
from workflows.verify.findings import Severity, VerifyFinding, make_warning
from workflows.verify.objects import Object, may_be_same_namespace
from workflows.verify.rules.changes import git_diff_command
from workflows.verify.tree import Tree, name_of

_RULE_ID = "parallel-deployments"
"""Like a parallel rollout, pruning takes several machines down at once."""
PRUNED_CLAUSE = "and prunes: that deletes all its machines at once"
OWNED_CLAUSE = "but Argo CD prunes nothing that has an owner: it keeps its machines until you delete it"
PRUNING_UNKNOWN_CLAUSE = "which this tree does not show"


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
    new_manifests = {
        applier.identity: applier.manifest
        for applier in tree.appliers
        if applier.manifest and applier.manifest.kind in PRUNE_FIELDS
    }
    broken_applier_ids = find_broken_applier_ids(tree)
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


def find_broken_applier_ids(tree: Tree) -> set[str]:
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
    """Return whether a Cluster or pool that is no longer applied is deleted without a person's request.

    An unknown applier counts as pruning.
    """
    if _is_kept_by_argo_cd(resource, new_manifest):
        return False
    return predict_pruning(resource, applier.manifest, new_manifest) is PruneOutcome.DELETED


def _is_kept_by_argo_cd(resource: Object, new_manifest: Object | None) -> bool:
    """Return whether this is an Application's pool. Argo CD does not prune it, because its Cluster owns it."""
    return new_manifest is not None and new_manifest.kind == "Application" and not resource.is_kind(CLUSTER)
