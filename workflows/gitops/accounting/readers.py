"""Find the changed files that each applier reads, and pair the appliers of the two commits.

An `ApplierChange` joins the two versions of an applier. A file can affect the applier directly, as a manifest or a
patch of its build. A file can also affect it from upstream, as when a parent Kustomization patches the applier's own
manifest or the ConfigMap with its variables.

An applier's *own manifest* is the Application, Kustomization or HelmRelease that defines it, and its *parent* is the
applier that deploys that manifest or its variables. A *place* is the file and line at which an object is written.
The *inputs* of an applier are its own manifest and the objects that supply its variables.

`find_applier_changes` works in three steps:

1. `_pair_appliers` matches each applier of the later commit (`after`) with its earlier version (`before`).
2. `_ChangedFileIndex` finds the changed files that either version reads.
3. `_add_upstream_files` passes changed files down from parents. Suppose a commit edits only patch.yaml, with which the
   Kustomization `root` sets a variable of the Kustomization `prod`. `prod` reads no changed file, but its own manifest
   now differs, so patch.yaml becomes one of its upstream files.
"""

import os
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import cached_property

from guards.shared.groups import group_pairs
from guards.shared.located import SourceLocation, YamlNode
from workflows.gitops.accounting.fields import has_same_content
from workflows.gitops.accounting.model import GitRange, Paths, TreeApplier
from workflows.gitops.appliers.model import Applier
from workflows.gitops.inputs import find_chart_inputs
from workflows.gitops.kustomize.build import Build
from workflows.gitops.objects import APPLIER_KINDS, Object, objects_in
from workflows.gitops.repository.files import path_prefixes, paths_below
from workflows.gitops.tree import Tree
from workflows.manifests.kustomize import FILE_NAMES

_KEYS_WITH_UNRECORDED_FILES = ("replacements", "transformers", "validators", "generators")
"""The kustomization keys whose files a build does not record, because it does not follow them."""


@dataclass(eq=False)
class ApplierChange:
    """An applier before and after the commits that `plan` examines."""

    after: Applier | None
    before: Applier | None
    changed_files: Paths  # the changed files that it reads
    changed_manifests: Paths
    """The subset of `changed_files` that are plain manifests, which affect only the objects written in them."""
    changed_upstream_files: Paths = frozenset()
    """The changed files that may have changed its own manifest or its variables."""
    applier_versions: list[TreeApplier] = field(default_factory=list)
    """The applier in each commit that has it, with that commit's tree. The later commit comes first."""

    @property
    def applier(self) -> Applier:
        """The latest version of the applier."""
        _, applier = self.applier_versions[0]
        return applier

    @cached_property
    def has_own_manifest_changed(self) -> bool:
        """Return whether the applier is new or gone, or its own manifest has changed."""
        if self.after is None or self.before is None:
            return self.applier.manifest is not None
        if not (self.after.manifest and self.before.manifest):
            return False
        return not _are_same(self.after.manifest, self.before.manifest)

    @cached_property
    def changed_shared_files(self) -> Paths:
        """Return the changed files that can affect any of its objects, such as patches and upstream files."""
        return (self.changed_files - self.changed_manifests) | self.changed_upstream_files

    @property
    def location(self) -> SourceLocation:
        """The place at which to report the change: the applier's manifest, or else its first changed file."""
        manifest = self.applier.manifest
        if manifest:
            return manifest.place()
        path = min(self.changed_files, default=self.applier.folder)
        return SourceLocation(path, 1)


def find_applier_changes(git_range: GitRange) -> list[ApplierChange]:
    """Pair every applier of the two commits with its changed files. Appliers without any are included."""
    file_index = _ChangedFileIndex(git_range)
    pairs = _pair_appliers(git_range.after.appliers, git_range.before.appliers)
    changes = [_build_change(git_range, file_index, after, before) for after, before in pairs]
    _add_upstream_files(git_range, changes)
    return changes


class _ChangedFileIndex:
    """An index of the changed files, for finding those that an applier reads. That depends on each of its builds:

    - A chart reads its values files, and its own folder except `crds`.
    - A plugin is assumed to read everything below its folder.
    - A kustomization or a plain folder reads the files that were recorded in `build.file_paths` when it was rendered.

    That record can be incomplete: a kustomization may name a transformer or a chart that the rendering does not open.
    Such inputs are added here. A changed file is also found under the paths that reach it through a symlink.
    """

    def __init__(self, git_range: GitRange) -> None:
        self._git_range = git_range
        self._changed_paths = [*git_range.changed_files, *git_range.symlink_targets]
        self._changed_by_prefix: dict[str, list[str]] = {}
        for path in self._changed_paths:
            for prefix in path_prefixes(path):
                self._changed_by_prefix.setdefault(prefix, []).append(path)

        # A folder may be a chart in only one of the commits, so each tree has its own index, under its `id()`.
        self._changed_by_tree_and_chart = {}
        for tree in git_range.trees:
            charts_and_paths = [(tree.charts.find_chart_folder(path), path) for path in self._changed_paths]
            self._changed_by_tree_and_chart[id(tree)] = group_pairs(charts_and_paths)

    def files_read_by(self, tree: Tree, applier: Applier) -> Paths:
        """Return the changed files that the applier reads in this tree."""
        paths: list[str] = []
        for build in applier.builds:
            paths += self._build_inputs(tree, build)
        if applier.manifest:
            paths += self._values_of_remote_charts(applier.manifest)
        elif has_chart(applier):  # this applier is a placeholder for all the charts that no release uses
            for chart in tree.charts.folders - tree.charts.used_folders:
                paths += self._changed_in_chart(tree, chart)
        return self._git_range.filter_changed_paths(paths)

    def _build_inputs(self, tree: Tree, build: Build) -> Iterator[str]:
        """Yield the paths that a chart, a plugin or a kustomization reads. Some of them may be unchanged."""
        if build.is_chart:
            yield from self._chart_inputs(tree, build)
        elif build.is_rendered_by_plugin:
            yield from paths_below(build.folder, self._changed_paths)
            yield from build.file_paths
        else:
            yield from self._recorded_inputs(tree, build)

        unrecorded = list(_unrecorded_files(tree, build))
        if build.is_partial:
            # An incomplete build may have `helmCharts`, whose folders and values files were not opened.
            unrecorded += find_chart_inputs(tree, build)
        for path in unrecorded:
            yield from self._changed_by_prefix.get(path, ())

    def _chart_inputs(self, tree: Tree, build: Build) -> Iterator[str]:
        crd_folder = os.path.normpath(f"{build.folder}/crds")  # applied, but not rendered
        chart_files = set(self._changed_in_chart(tree, build.folder))
        crd_files = set(self._changed_by_prefix.get(crd_folder, ()))
        yield from chart_files - crd_files
        yield from build.values_files

    def _changed_in_chart(self, tree: Tree, chart_folder: str) -> list[str]:
        return self._changed_by_tree_and_chart[id(tree)].get(chart_folder, [])

    def _recorded_inputs(self, tree: Tree, build: Build) -> Iterator[str]:
        for path in self._git_range.filter_changed_paths(build.file_paths):
            # Of a plain folder, only manifests are applied. Any other file there has another purpose.
            is_kustomize_build = bool(build.kustomize_folders)
            is_unparsable = path in tree.document_cache.findings_by_path
            if is_kustomize_build or is_unparsable or has_only_kubernetes_objects(tree, path):
                yield path

    def _values_of_remote_charts(self, application: Object) -> Iterator[str]:
        """Yield the changed values files that a multi-source Application passes to a chart."""
        for source in application.root.items("spec", "sources"):
            for entry in source.items("helm", "valueFiles"):
                if entry.text().startswith("$"):  # `$values/PATH` starts at the root of another source
                    _, _, pattern = entry.text().partition("/")
                    yield from self._changed_files_matching(os.path.normpath(pattern))

    def _changed_files_matching(self, pattern: str) -> Iterator[str]:
        for path, path_in_repository in self._git_range.changed_files.items():
            if fnmatchcase(path_in_repository, pattern):
                yield path


def _build_change(
    git_range: GitRange, file_index: _ChangedFileIndex, after: Applier | None, before: Applier | None
) -> ApplierChange:
    versions: list[TreeApplier] = []
    if after:
        versions.append((git_range.after, after))
    if before:
        versions.append((git_range.before, before))
    files: Paths = frozenset()
    for tree, applier in versions:
        files |= file_index.files_read_by(tree, applier)

    manifests: Paths = frozenset()
    if files:  # most appliers read no changed file, and a tree may have thousands
        for _, applier in versions:
            manifests |= files & git_range.filter_changed_paths(_manifest_files(applier))
    return ApplierChange(after, before, changed_files=files, changed_manifests=manifests, applier_versions=versions)


def _pair_appliers(after: list[Applier], before: list[Applier]) -> Iterator[tuple[Applier | None, Applier | None]]:
    """Yield each applier's (later, earlier) versions, with None for a commit that lacks it.

    Moving a top-level folder changes the identity of its appliers, so those without a match are paired by name.
    """
    new_by_identity = _by_identity(after)
    old_by_identity = _by_identity(before)
    unpaired: dict[tuple[str, str], list[Applier]] = {}
    for key, applier in old_by_identity.items():
        if key not in new_by_identity:
            unpaired.setdefault(tracking_key(applier), []).append(applier)

    for key, applier in new_by_identity.items():
        namesakes = unpaired.get(tracking_key(applier))
        if key in old_by_identity:
            yield applier, old_by_identity[key]
        elif namesakes:  # moved
            yield applier, namesakes.pop(0)
        else:  # added
            yield applier, None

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


def value_references(applier: Applier) -> Iterator[tuple[YamlNode, Object | None]]:
    """Yield each `substituteFrom` or `valuesFrom` entry, with its object if the tree has it."""
    for build in applier.builds:
        yield from build.value_sources


def tracking_key(applier: Applier) -> tuple[str, str]:
    """Return the name and namespace under which Argo CD or Flux tracks the applier's objects."""
    namespace = applier.manifest.namespace if applier.manifest else ""
    return applier.display_name, namespace


def _manifest_files(applier: Applier) -> Iterator[str]:
    """Yield the files in which the applier's objects are written out, as opposed to generated."""
    for build in applier.builds:
        if build.is_chart or build.is_rendered_by_plugin:
            continue
        for resource in build.objects:
            is_kustomization = os.path.basename(resource.file_path) in FILE_NAMES
            if not is_kustomization:
                yield resource.file_path


def _add_upstream_files(git_range: GitRange, changes: list[ApplierChange]) -> None:
    """Fill in the upstream files of each applier whose own manifest or variables have changed."""
    places_by_change = {}
    for change in changes:
        if places := _changed_input_places(change):
            places_by_change[change] = places
    if not places_by_change:
        return

    parents_by_place = group_pairs(_input_places_with_parents(changes))
    has_grown = True
    while has_grown:  # an applier's parent may have changed through its own parent
        has_grown = False
        for change, places in places_by_change.items():
            files = git_range.filter_changed_paths(place.path for place in places)
            for place in places:
                files |= _files_passed_down(parents_by_place.get(place, ()))
            if files != change.changed_upstream_files:
                has_grown = True
            change.changed_upstream_files = files


def _files_passed_down(parents: Iterable[ApplierChange]) -> Paths:
    """Return the parents' `changed_shared_files` so far, without caching a value that is still growing."""
    files: Paths = frozenset()
    for parent in parents:
        files |= parent.changed_files - parent.changed_manifests
        files |= parent.changed_upstream_files
    return files


def _input_places_with_parents(changes: list[ApplierChange]) -> Iterator[tuple[SourceLocation, ApplierChange]]:
    """Yield the place of each object that can be an input of an applier, with the applier that deploys it."""
    for change in changes:
        for _, applier in change.applier_versions:
            for resource in applier.objects:
                if resource.kind == "ConfigMap" or (resource.group, resource.kind) in APPLIER_KINDS:
                    yield resource.root.place, change


def _changed_input_places(change: ApplierChange) -> set[SourceLocation]:
    """Return the places of the applier's manifest and of its variable sources, as far as they have changed."""
    places = set()
    if change.has_own_manifest_changed:
        places = {applier.manifest.root.place for _, applier in change.applier_versions if applier.manifest}
    new_sources = variable_sources(change.after)
    old_sources = variable_sources(change.before)
    has_same_sources = len(new_sources) == len(old_sources) and all(
        map(_are_same, new_sources, old_sources, strict=True)
    )
    if not has_same_sources:
        places |= {source.root.place for source in (*new_sources, *old_sources)}
    return places


def variable_sources(applier: Applier | None) -> list[Object]:
    """Return the objects in the repository from which the applier takes Flux variables or Helm values."""
    if applier is None:
        return []
    return [source for _, source in value_references(applier) if source]


def _are_same(new: Object, old: Object) -> bool:
    return has_same_content(new.root, old.root)


def has_chart(applier: Applier) -> bool:
    return any(build.is_chart for build in applier.builds)


def has_only_kubernetes_objects(tree: Tree, path: str) -> bool:
    """Return whether the file parses, and each of its YAML documents has a Kubernetes object."""
    documents = tree.document_cache.read_documents(path) or ()
    return all(map(objects_in, documents)) and path not in tree.document_cache.findings_by_path


def _unrecorded_files(tree: Tree, build: Build) -> Iterator[str]:
    """Yield the files that the build's kustomizations name, but that the built-in build does not open."""
    for folder in build.kustomize_folders:
        kustomization = tree.document_cache.read_kustomization(folder)
        if kustomization is None:
            continue
        for key in _KEYS_WITH_UNRECORDED_FILES:
            for entry in kustomization.items(key):
                file_node = entry.at("path") or entry  # `- path: FILE`, or just `- FILE`
                if name := file_node.text():
                    yield os.path.normpath(f"{folder}/{name}")
