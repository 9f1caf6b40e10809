"""Find the changed files that each applier reads, and pair the appliers of the two commits.

An `ApplierChange` joins the two versions of an applier. A file can affect the applier directly, as a manifest or a
patch of its build. A file can also affect it from upstream, as when a parent Kustomization patches the applier's own
manifest or the ConfigMap with its variables.
"""

import os
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import cached_property

from workflows.manifests.kustomize import FILE_NAMES
from workflows.plan.accounting.fields import has_same_content
from workflows.plan.accounting.model import GitRange, Paths, TreeApplier
from workflows.verify.appliers.model import Applier
from workflows.verify.files import path_prefixes, paths_below
from workflows.verify.inputs import find_chart_inputs
from workflows.verify.kustomize.build import Build
from workflows.verify.objects import APPLIER_KINDS, Object, group_pairs, objects_in
from workflows.verify.tree import Tree
from workflows.yamls.located import SourceLocation, YamlNode

_KEYS_WITH_FILES = ("replacements", "transformers", "validators", "generators")
"""The kustomization keys whose files a build does not record, because it does not follow them."""


@dataclass(eq=False)
class ApplierChange:
    """An applier before and after the range."""

    after: Applier | None
    before: Applier | None
    changed_files: Paths
    """The changed files that it reads."""
    changed_manifests: Paths
    """The changed files that are plain manifests. Any other changed file, such as a patch, can affect every object."""
    upstream_files: Paths = frozenset()
    """The changed files that may have changed its own manifest or its variables."""
    versions: list[TreeApplier] = field(default_factory=list)
    """The applier in each commit that has it, with that commit's tree. The later commit comes first."""

    @property
    def applier(self) -> Applier:
        """The latest version of the applier."""
        _, applier = self.versions[0]
        return applier

    @cached_property
    def is_edited(self) -> bool:
        """Return whether the applier is new or gone, or its own manifest has changed."""
        if self.after is None or self.before is None:
            return self.applier.manifest is not None
        if not (self.after.manifest and self.before.manifest):
            return False
        return not _are_same(self.after.manifest, self.before.manifest)

    @cached_property
    def shared_inputs(self) -> Paths:
        """Return the changed files that can affect any of its objects."""
        return (self.changed_files - self.changed_manifests) | self.upstream_files

    @property
    def location(self) -> SourceLocation:
        """The place at which to report the change: the applier's manifest, or else its first changed file."""
        manifest = self.applier.manifest
        if manifest:
            return manifest.place()
        path = min(self.changed_files, default=self.applier.folder)
        return SourceLocation(path, 1)


def find_applier_changes(commits: GitRange) -> list[ApplierChange]:
    """Pair every applier of the two commits with its changed files. Appliers without any are included."""
    file_index = _ChangedFileIndex(commits)
    changes = []
    for after, before in _pair_appliers(commits.after.appliers, commits.before.appliers):
        versions: list[TreeApplier] = []
        if after:
            versions.append((commits.after, after))
        if before:
            versions.append((commits.before, before))
        files: Paths = frozenset()
        for tree, applier in versions:
            files |= file_index.read_by(tree, applier)

        manifests: Paths = frozenset()
        if files:  # most appliers read no changed file, and a tree may have thousands
            for _, applier in versions:
                manifests |= files & commits.filter_changed(_manifest_files(applier))
        change = ApplierChange(after, before, changed_files=files, changed_manifests=manifests, versions=versions)
        changes.append(change)

    _add_upstream_files(commits, changes)
    return changes


def _pair_appliers(after: list[Applier], before: list[Applier]) -> Iterator[tuple[Applier | None, Applier | None]]:
    """Yield each applier's (later, earlier) versions, with None for a commit that lacks it.

    Moving a top-level folder changes the identity of its appliers, so those without a match are paired by name.
    """
    new_by_identity = _by_identity(after)
    old_by_identity = _by_identity(before)
    only_in_old = [applier for key, applier in old_by_identity.items() if key not in new_by_identity]
    unpaired = group_pairs((tracking_key(applier), applier) for applier in only_in_old)
    for key, applier in new_by_identity.items():
        namesakes = unpaired.get(tracking_key(applier))
        if key not in old_by_identity and namesakes:
            yield applier, namesakes.pop(0)
        else:
            yield applier, old_by_identity.get(key)

    for removed in unpaired.values():
        for applier in removed:
            yield None, applier


def _by_identity(appliers: list[Applier]) -> dict[object, Applier]:
    """Index the appliers by identity. Those with the same identity are numbered, so that none is lost."""
    counts = Counter[object]()
    by_identity: dict[object, Applier] = {}
    for applier in appliers:
        identity = applier.identity, tracking_key(applier)
        counts[identity] += 1
        by_identity[identity, counts[identity]] = applier
    return by_identity


def has_chart(applier: Applier) -> bool:
    return any(build.is_chart for build in applier.builds)


def value_references(applier: Applier) -> Iterator[tuple[YamlNode, Object | None]]:
    """Yield each `substituteFrom` or `valuesFrom` entry, with its object if the tree has it."""
    for build in applier.builds:
        yield from build.value_sources


def tracking_key(applier: Applier) -> tuple[str, str]:
    """Return the label and namespace under which Argo CD or Flux tracks the applier's objects."""
    namespace = applier.manifest.namespace if applier.manifest else ""
    return applier.label, namespace


def _manifest_files(applier: Applier) -> Iterator[str]:
    """Yield the files in which the applier's objects are written out, as opposed to generated."""
    for build in applier.builds:
        if build.is_chart or build.by_plugin:
            continue
        for resource in build.objects:
            is_kustomization = os.path.basename(resource.path) in FILE_NAMES
            if not is_kustomization:
                yield resource.path


class _ChangedFileIndex:
    """An index of the changed files, for finding those that an applier reads."""

    def __init__(self, commits: GitRange) -> None:
        self._commits = commits
        self._paths = [*commits.changed_files, *commits.aliases]
        self._by_prefix: dict[str, list[str]] = {}
        for path in self._paths:
            for prefix in path_prefixes(path):
                self._by_prefix.setdefault(prefix, []).append(path)

        self._by_tree_and_chart = {}
        for tree in commits.trees:
            charts_and_paths = [(tree.charts.find_chart(path), path) for path in self._paths]
            self._by_tree_and_chart[id(tree)] = group_pairs(charts_and_paths)

    def _changed_in_chart(self, tree: Tree, chart_folder: str) -> list[str]:
        return self._by_tree_and_chart[id(tree)].get(chart_folder, [])

    def read_by(self, tree: Tree, applier: Applier) -> Paths:
        """Return the changed files that the applier reads in this tree."""
        paths: list[str] = []
        for build in applier.builds:
            paths += self._build_inputs(tree, build)
        if applier.manifest:
            paths += self._values_of_remote_charts(applier.manifest)
        elif has_chart(applier):  # this applier is a placeholder for all the charts that no release uses
            for chart in tree.charts.folders - tree.charts.used:
                paths += self._changed_in_chart(tree, chart)
        return self._commits.filter_changed(paths)

    def _build_inputs(self, tree: Tree, build: Build) -> Iterator[str]:
        """Yield the paths that a chart, a plugin or a kustomization reads. Some of them may be unchanged."""
        if build.is_chart:
            crd_folder = os.path.normpath(f"{build.folder}/crds")  # applied, but not rendered
            chart_files = set(self._changed_in_chart(tree, build.folder))
            crd_files = set(self._by_prefix.get(crd_folder, ()))
            yield from chart_files - crd_files
            yield from build.values_files
        elif build.by_plugin:
            yield from paths_below(build.folder, self._paths)
            yield from build.files
        else:
            for path in self._commits.filter_changed(build.files):
                # Of a plain folder, only manifests are applied. Any other file there has another purpose.
                is_kustomize_build = bool(build.folders)
                is_unparsable = path in tree.sources.problems
                if is_kustomize_build or is_unparsable or has_only_objects(tree, path):
                    yield path

        unrecorded = list(_unrecorded_files(tree, build))
        if build.is_partial:
            unrecorded += find_chart_inputs(tree, build)
        for path in unrecorded:
            yield from self._by_prefix.get(path, ())

    def _values_of_remote_charts(self, application: Object) -> Iterator[str]:
        """Yield the changed values files that a multi-source Application passes to a chart."""
        for source in application.root.items("spec", "sources"):
            for entry in source.items("helm", "valueFiles"):
                if entry.text().startswith("$"):  # `$values/PATH` starts at the root of another source
                    _, _, pattern = entry.text().partition("/")
                    yield from self._changed_files_matching(os.path.normpath(pattern))

    def _changed_files_matching(self, pattern: str) -> Iterator[str]:
        for path, path_in_repository in self._commits.changed_files.items():
            if fnmatchcase(path_in_repository, pattern):
                yield path


def has_only_objects(tree: Tree, path: str) -> bool:
    """Return whether the file parses, and each of its YAML documents has a Kubernetes object."""
    documents = tree.sources.documents(path) or ()
    return all(map(objects_in, documents)) and path not in tree.sources.problems


def _unrecorded_files(tree: Tree, build: Build) -> Iterator[str]:
    """Yield the files that the build's kustomizations name, but that the built-in build does not open."""
    for folder in build.folders:
        kustomization = tree.sources.kustomization(folder)
        if kustomization is None:
            continue
        for key in _KEYS_WITH_FILES:
            for entry in kustomization.items(key):
                file_node = entry.at("path") or entry  # `- path: FILE`, or just `- FILE`
                if name := file_node.text():
                    yield os.path.normpath(f"{folder}/{name}")


def _add_upstream_files(commits: GitRange, changes: list[ApplierChange]) -> None:
    """Fill in the upstream files of each applier whose own manifest or variables have changed."""
    changed_inputs = {}
    for change in changes:
        if places := _changed_inputs(change):
            changed_inputs[change] = places
    if not changed_inputs:
        return

    parents_by_place = group_pairs(_applied_inputs(changes))
    has_grown = True
    while has_grown:  # an applier's parent may have changed through its own parent
        has_grown = False
        for change, places in changed_inputs.items():
            files = commits.filter_changed(place.path for place in places)
            for place in places:
                for parent in parents_by_place.get(place, ()):
                    # Do not use `parent.shared_inputs`: it would cache a value that is still growing.
                    files |= parent.changed_files - parent.changed_manifests
                    files |= parent.upstream_files
            if files != change.upstream_files:
                has_grown = True
            change.upstream_files = files


def _applied_inputs(changes: list[ApplierChange]) -> Iterator[tuple[SourceLocation, ApplierChange]]:
    """Yield the place of each object that can be an input of an applier, with the applier that deploys it."""
    for change in changes:
        for _, applier in change.versions:
            for resource in applier.objects:
                if resource.kind == "ConfigMap" or (resource.group, resource.kind) in APPLIER_KINDS:
                    yield resource.root.place, change


def _changed_inputs(change: ApplierChange) -> set[SourceLocation]:
    """Return the places of the applier's manifest and of its variable sources, as far as they have changed."""
    places = set()
    if change.is_edited:
        places = {applier.manifest.root.place for _, applier in change.versions if applier.manifest}
    after = variable_sources(change.after)
    before = variable_sources(change.before)
    if len(after) != len(before) or not all(map(_are_same, after, before)):
        places |= {source.root.place for source in (*after, *before)}
    return places


def variable_sources(applier: Applier | None) -> list[Object]:
    """Return the objects in the repository from which the applier takes Flux variables or Helm values."""
    if applier is None:
        return []
    return [source for _, source in value_references(applier) if source]


def _are_same(new: Object | None, old: Object | None) -> bool:
    return new is not None and old is not None and has_same_content(new.root, old.root)
