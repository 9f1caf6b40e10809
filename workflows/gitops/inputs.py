"""The inputs of a source that cannot be rendered, such as a chart. They show whether it changed.

The objects that such a source creates are unknown, but what goes into it can be read: the spec of its Application or
HelmRelease, the objects that the spec names, and the files of the chart and its values. Callers search these inputs,
for example for the name of a cluster.

A build is *partial* if some of its source could not be rendered.
"""

import os
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import Any

from guards.shared.located import YamlNode
from workflows.gitops.appliers.model import Applier
from workflows.gitops.kustomize.build import Build
from workflows.gitops.kustomize.limits import HELM_CHART_KEYS
from workflows.gitops.objects import Object
from workflows.gitops.tree import Tree, name_of

_VALUES_SUFFIXES = (".yaml", ".yml", ".json")
_PATH_PREFIX = re.compile(r"^(\$[\w-]+/|\.{0,2}/)+")
"""Matches the start of a values file's path that only says what it is relative to: `$ref/`, `/`, `./` or `../`."""
_TEMPLATE_VARIABLE = re.compile(r"\{\{.*?\}\}")
_HELM_PATH_KEYS = ("valuesFile", "additionalValuesFiles", "chartHome", "values")
"""The keys of a kustomization's Helm settings that name files or folders."""


TextByPath = dict[str, str | None]
ObjectInputs = tuple[Any, set[str], TextByPath]
"""A spec, the objects that it names, and its values files. Callers search its `repr`, so the fields have no names."""


def may_have_unread_manifests(applier: Applier) -> bool:
    """Return whether it may apply unread manifests: of charts, plugins, remote bases or other repositories."""
    return bool(applier.external_source_description) or any(finding.rule == "unread" for finding in applier.findings)


def read_applier_inputs(tree: Tree, applier: Applier) -> tuple[Any, TextByPath]:
    """Return the `ObjectInputs` of an applier's manifest (None for a plain folder), and the files that it may read."""
    paths = _input_paths(tree, applier)
    object_inputs = None if applier.manifest is None else read_object_inputs(tree, applier.manifest)
    return object_inputs, {path: tree.document_cache.read_text(path) for path in paths}


def _input_paths(tree: Tree, applier: Applier) -> set[str]:
    """Return the applier's own files, and the chart and values files that it may read."""
    chart_inputs: set[str] = set()
    for build in applier.builds:
        if build.is_partial:
            chart_inputs.update(find_chart_inputs(tree, build))

    paths = applier.file_paths | chart_inputs
    for folder in _chart_folders(tree, applier) | chart_inputs:
        paths.update(tree.paths_by_folder.get(folder, ()))
    return paths


def _chart_folders(tree: Tree, applier: Applier) -> set[str]:
    """Return the applier's charts. Those that no Application or HelmRelease uses count as a plain folder's."""
    if applier.manifest is None:
        return tree.charts.folders - tree.charts.used_folders
    return {build.folder for build in applier.builds} & tree.charts.folders


def find_chart_inputs(tree: Tree, build: Build) -> Iterator[str]:
    """Yield the values files and chart folders that a build's `helmCharts` may name."""
    for folder in build.kustomize_folders:
        kustomization = tree.document_cache.read_kustomization(folder)
        if kustomization is None or not any(map(kustomization.at, HELM_CHART_KEYS)):
            continue
        paths = ["charts"]  # the default of `chartHome`
        for key in (*HELM_CHART_KEYS, "helmGlobals"):
            if settings := kustomization.at(key):
                paths += _paths_in_helm_settings(settings)
        for path in paths:
            yield os.path.normpath(f"{folder}/{path}")


def _paths_in_helm_settings(settings: YamlNode) -> Iterator[str]:
    for node in _walk_nodes(settings):
        for key, value in node.entries().items():
            if key in _HELM_PATH_KEYS:
                yield from (scalar.text() for scalar in _walk_nodes(value) if scalar.text())


def read_object_inputs(tree: Tree, manifest: Object) -> ObjectInputs:
    """Return the inputs of a GitOps object such as an Argo CD Application."""
    return manifest.plain_data.get("spec"), _read_referenced_objects(tree, manifest), _read_values_files(tree, manifest)


def _read_referenced_objects(tree: Tree, manifest: Object) -> set[str]:
    contents = set()
    for resource in find_referenced_objects(tree, manifest):
        fields = [resource.plain_data.get(key) for key in ("spec", "data", "stringData")]
        contents.add(repr(fields))  # as text, because a set cannot hold mappings
    return contents


def _read_values_files(tree: Tree, manifest: Object) -> TextByPath:
    """Return the text of each YAML or JSON file that a string in the manifest's spec may refer to."""
    spec = manifest.root.at("spec") or manifest.root
    names = {node.text() for node in _walk_nodes(spec) if node.text().endswith(_VALUES_SUFFIXES)}
    texts = {}
    for name in names:
        # The folder that a name is relative to is not known here, so any file that ends like it counts.
        relative_name = _PATH_PREFIX.sub("", name)
        pattern = _TEMPLATE_VARIABLE.sub("*", relative_name)  # `{{cluster}}.yaml` becomes `*.yaml`
        for path in tree.paths:
            if fnmatchcase(f"/{path}", f"*/{pattern}"):
                texts[path] = tree.document_cache.read_text(path)
    return texts


def find_referenced_objects(tree: Tree, manifest: Object) -> Iterator[Object]:
    """Yield the objects that a GitOps object refers to by kind and name, such as a ConfigMap of variables."""
    if not tree.checked_appliers:
        return

    objects_by_name = tree.index_visible_objects(tree.checked_appliers[0], name_of)
    for reference in _walk_nodes(manifest.root.at("spec") or manifest.root):
        kind = reference.text("kind")
        name = reference.text("name")
        if not kind:
            continue
        deployed = [resource for _applier, resource in objects_by_name.get(name, []) if resource.kind == kind]
        if deployed:
            yield from deployed
        else:
            # If the manifest is applied from outside this repository, its inputs may look undeployed too.
            yield from (resource for _applier, resource in tree.find_by_name(name) if resource.kind == kind)


def _walk_nodes(node: YamlNode) -> Iterator[YamlNode]:
    yield node
    for child in (*node.entries().values(), *node.items()):
        yield from _walk_nodes(child)
