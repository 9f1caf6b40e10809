"""Find which of the files that differ between two commits are read by an applier.

`ChangedFileIndex` is built once for the two commits (a `GitRange`), and `files_read_by` is then called for each applier
of each commit. What an applier reads depends on the kind of each of its builds:

- A chart reads its values files, and its own folder except `crds`.
- A plugin is assumed to read everything below its folder.
- A kustomization or a plain folder reads the files that were recorded in `build.file_paths` when it was rendered.

That record can be incomplete: a kustomization may name a transformer or a chart that the rendering does not open. Such
inputs are added here. A changed file is also found under the paths that reach it through a symlink.
"""

import os
from collections.abc import Iterator
from fnmatch import fnmatchcase

from workflows.plan.accounting.model import GitRange, Paths
from workflows.verify.appliers.model import Applier
from workflows.verify.files import path_prefixes, paths_below
from workflows.verify.inputs import find_chart_inputs
from workflows.verify.kustomize.build import Build
from workflows.verify.objects import Object, group_pairs, objects_in
from workflows.verify.tree import Tree

_KEYS_WITH_UNRECORDED_FILES = ("replacements", "transformers", "validators", "generators")
"""The kustomization keys whose files a build does not record, because it does not follow them."""


def has_chart(applier: Applier) -> bool:
    return any(build.is_chart for build in applier.builds)


class ChangedFileIndex:
    """An index of the changed files, for finding those that an applier reads."""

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
