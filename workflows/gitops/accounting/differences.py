"""Find the objects that differ between the two commits, or that may.

Objects are paired across the commits, and an object without a partner is added or removed. A pair with equal manifests
still counts if its build was incomplete, or if it moves to another Application or Kustomization, because the former
owner may prune it. Such a difference carries a `BlindSpot` with the reason.
"""

from collections.abc import Iterator
from dataclasses import replace

from workflows.gitops.accounting.builds import find_blind_spots
from workflows.gitops.accounting.fields import has_same_content
from workflows.gitops.accounting.model import BlindSpot, GitRange, ObjectDiff, Paths
from workflows.gitops.accounting.readers import ApplierChange, tracking_key
from workflows.gitops.appliers.model import Applier
from workflows.gitops.appliers.pruning import PruneOutcome, predict_pruning
from workflows.gitops.clusters.comparison import pair_all_objects
from workflows.gitops.kustomize.generators import encrypted_files
from workflows.gitops.objects import Object
from workflows.gitops.tree import AppliedObject, ObjectChange, Tree

_AppliedId = tuple[int, int]
"""The `id()` of an applier and of one of its objects. A name would not tell the two commits' versions apart."""


class _CauseIndex:
    """Looks up the changed files and the blind spot that may make an object differ.

    Each method takes both versions of the object, or its only one if it is added or removed.
    """

    def __init__(
        self,
        git_range: GitRange,
        applier_changes: list[ApplierChange],
        blind_spots_by_change: dict[ApplierChange, BlindSpot],
    ) -> None:
        self._git_range = git_range
        self._blind_spots_by_change = blind_spots_by_change
        self._change_by_applier: dict[Applier, ApplierChange] = {}
        self._blind_spots_by_object: dict[_AppliedId, BlindSpot] = {}
        for change in applier_changes:
            for _, applier in change.applier_versions:
                self._change_by_applier[applier] = change
            for applied, blind_spot in find_blind_spots(git_range, change):
                self._blind_spots_by_object.setdefault(_identity(applied), blind_spot)

    def find_changed_files(self, *versions: AppliedObject) -> Paths:
        """Return the changed files that may affect the object: its own, and its applier's patches and settings."""
        files = self._git_range.filter_changed_paths(resource.file_path for _, resource in versions)
        for applier, _ in versions:
            files |= self._change_by_applier[applier].changed_shared_files
        return files

    def find_blind_spot(self, *versions: AppliedObject) -> BlindSpot | None:
        """Return why the object may differ in more than its manifests show, or None."""
        for applied in versions:
            applier, _ = applied
            blind_spot = self._blind_spots_by_object.get(_identity(applied))
            if blind_spot is None:
                blind_spot = self._blind_spots_by_change.get(self._change_by_applier[applier])
            if blind_spot:
                return blind_spot
        return None


def find_differences(
    git_range: GitRange, applier_changes: list[ApplierChange], blind_spots_by_change: dict[ApplierChange, BlindSpot]
) -> Iterator[ObjectDiff]:
    """Yield each object that is added, removed or edited, or that may be.

    `blind_spots_by_change` has the appliers with an edit that `plan` does not evaluate. Their objects may all differ.
    """
    causes = _CauseIndex(git_range, applier_changes, blind_spots_by_change)
    new_appliers_by_key = {tracking_key(applier): applier for applier in git_range.after.appliers}

    paired_ids = set[_AppliedId]()
    for pair in pair_all_objects(git_range.after, git_range.before):
        paired_ids.update((_identity(pair.after), _identity(pair.before)))
        yield from _compare_pair(pair, causes, new_appliers_by_key)

    for applied in git_range.after.applied_objects:
        if _identity(applied) not in paired_ids:
            blind_spot = causes.find_blind_spot(applied)
            yield ObjectDiff(
                after=applied, before=None, changed_files=causes.find_changed_files(applied), blind_spot=blind_spot
            )
    for applied in git_range.before.applied_objects:
        if _identity(applied) not in paired_ids:
            blind_spot = causes.find_blind_spot(applied)
            yield ObjectDiff(
                after=None, before=applied, changed_files=causes.find_changed_files(applied), blind_spot=blind_spot
            )
    for change in applier_changes:
        if change.changed_files:
            yield from _encrypted_differences(git_range, change)


def _compare_pair(
    pair: ObjectChange, causes: _CauseIndex, new_appliers_by_key: dict[tuple[str, str], Applier]
) -> Iterator[ObjectDiff]:
    """Yield a difference if an object that exists in both commits has changed, or may have."""
    new_applier, new_object = pair.after
    old_applier, old_object = pair.before
    blind_spot = causes.find_blind_spot(pair.after, pair.before)
    if not blind_spot and tracking_key(new_applier) != tracking_key(old_applier):
        # The object moves to another applier, so the former one may prune it.
        blind_spot = _handover_risk(pair, new_appliers_by_key, causes.find_changed_files(pair.after, pair.before))
    if blind_spot:
        files = causes.find_changed_files(pair.after, pair.before) | blind_spot.changed_files
        yield ObjectDiff(after=pair.after, before=pair.before, changed_files=files, blind_spot=blind_spot)
    elif not has_same_content(new_object.root, old_object.root):
        yield ObjectDiff(
            after=pair.after, before=pair.before, changed_files=causes.find_changed_files(pair.after, pair.before)
        )


def _identity(applied: AppliedObject) -> _AppliedId:
    applier, resource = applied
    return id(applier), id(resource)


def _encrypted_differences(git_range: GitRange, change: ApplierChange) -> Iterator[ObjectDiff]:
    """Yield the differences of the objects that the kustomize plugin ksops decrypts. No build contains them."""
    after = _encrypted_objects(git_range.after, change.after)
    before = _encrypted_objects(git_range.before, change.before)
    for difference in diff_raw_objects(git_range, after, before):
        # If the encrypted file itself is unchanged, the cause is an edit of the ksops generator's file list.
        yield replace(difference, changed_files=difference.changed_files or change.changed_shared_files)


def _encrypted_objects(tree: Tree, applier: Applier | None) -> list[AppliedObject]:
    if applier is None:
        return []
    objects = []
    for generator in applier.ksops_generators:
        for _, path in encrypted_files(generator):
            objects += [(applier, resource) for resource in tree.document_cache.read_objects(path)]
    return objects


def diff_raw_objects(
    git_range: GitRange, after: list[AppliedObject], before: list[AppliedObject]
) -> Iterator[ObjectDiff]:
    """Yield the differences between two lists of objects that no build has changed."""
    new_by_key = {resource.key: (applier, resource) for applier, resource in after}
    old_by_key = {resource.key: (applier, resource) for applier, resource in before}
    for key in new_by_key | old_by_key:
        new = new_by_key.get(key)
        old = old_by_key.get(key)
        if new and old and _is_unchanged(new, old):
            continue
        versions = [version for version in (new, old) if version]
        paths = [resource.file_path for _, resource in versions]
        yield ObjectDiff(after=new, before=old, changed_files=git_range.filter_changed_paths(paths))


def _is_unchanged(new: AppliedObject, old: AppliedObject) -> bool:
    _, new_object = new
    _, old_object = old
    return has_same_content(new_object.root, old_object.root)


def _handover_risk(
    pair: ObjectChange, later_appliers: dict[tuple[str, str], Applier], files: Paths
) -> BlindSpot | None:
    """Describe the move of an object to another applier, if that may delete it or apply it for the first time.

    `later_appliers` are the appliers of the later commit, by the name under which Argo CD or Flux tracks their objects.
    """
    new_applier, new_object = pair.after
    old_applier, _ = pair.before
    old_applier_now = later_appliers.get(tracking_key(old_applier))

    if old_applier.manifest:
        return _pruning_risk(pair.before, old_applier.manifest, old_applier_now, files)

    if new_applier.manifest:
        text = f"{new_applier.display_name} begins to apply it, and what is in the cluster is unknown"
    elif old_applier_now and old_applier.display_name.startswith("kustomization "):
        # The old kustomization still exists, but no longer lists the object.
        text = f"leaves the {old_applier.display_name}, and may be pruned"
    else:  # without a known applier, a renamed folder is only a move
        return None
    return BlindSpot(
        subject_name=str(new_object),
        location=new_object.place(),
        message=text,
        changed_files=files,
        may_delete_objects=True,
    )


def _pruning_risk(
    before: AppliedObject, old_manifest: Object, old_applier_now: Applier | None, files: Paths
) -> BlindSpot | None:
    """Describe how the Argo CD or Flux object `old_manifest` may delete what it applied. None if it keeps it."""
    old_applier, old_object = before
    later_manifest = old_applier_now.manifest if old_applier_now else None
    if predict_pruning(old_object, old_manifest, later_manifest) is PruneOutcome.KEPT:
        return None
    if old_applier_now:
        text = "no longer applies some objects, and may delete them"
    else:
        text = "is removed or renamed, and may delete everything that it applied"
    return BlindSpot(
        subject_name=old_applier.display_name,
        location=old_manifest.place(),
        message=text,
        changed_files=files,
        may_delete_objects=True,
    )
