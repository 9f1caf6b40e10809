"""The inputs of a source that cannot be rendered, such as a chart. They show whether it changed."""

import os
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import Any

from workflows.verify.appliers.model import Applier
from workflows.verify.files import below
from workflows.verify.kustomize.build import Build
from workflows.verify.kustomize.limits import ADD_UNSEEN
from workflows.verify.objects import Object
from workflows.verify.tree import Tree, name_of
from workflows.yamls.located import Node

_VALUES = (".yaml", ".yml", ".json")
_ROOT = re.compile(r"^(\$[\w-]+/|\.{0,2}/)+")
_VARIABLE = re.compile(r"\{\{.*?\}\}")
_PATHS = ("valuesFile", "additionalValuesFiles", "chartHome", "values")
"""The keys of a kustomization's Helm settings that name files or folders."""


def is_incomplete(applier: Applier) -> bool:
    """Return whether an Argo CD Application or Flux Kustomization may apply manifests that could not be read, such as
    from charts, plugins, remote bases or other repositories.
    """
    return bool(applier.elsewhere) or any(each.rule == "unread" for each in applier.problems)


def content_of(tree: Tree, applier: Applier) -> tuple[Any, dict[str, str | None]]:
    """Return the inputs of an applier's object, and the text of each file that it may read."""
    by = applier.by
    charts = tree.charts.folders - tree.charts.used if by is None else {build.folder for build in applier.builds}
    named = {path for build in applier.builds if build.partial for path in of_charts(tree, build)}
    folders = (charts & tree.charts.folders) | named
    inside = (path for folder in folders for path in below(folder, [*tree.templates, *tree.paths]))
    return by and inputs_of(tree, by), {path: tree.sources.text(path) for path in {*applier.files, *named, *inside}}


def of_charts(tree: Tree, build: Build) -> Iterator[str]:
    """Yield the values files and chart folders that a build's `helmCharts` may name."""
    for folder in build.folders:
        content = tree.sources.kustomization(folder)
        if content and any(map(content.at, ADD_UNSEEN)):
            parts = filter(None, map(content.at, (*ADD_UNSEEN, "helmGlobals")))
            entries = (each for part in parts for node in _nodes(part) for each in node.entries().items())
            texts = (each.text() for key, node in entries if key in _PATHS for each in _nodes(node))
            yield from (os.path.normpath(f"{folder}/{text}") for text in ("charts", *texts) if text)


def inputs_of(tree: Tree, by: Object) -> tuple[Any, set[str], dict[str, str | None]]:
    """Return the inputs of a GitOps object such as an Argo CD Application.

    The result has three parts: its spec, the contents of the objects that it references, and the text of the values
    files that it references.
    """
    nodes = list(_nodes(by.root.at("spec") or by.root))
    named = (repr([item.plain.get(key) for key in ("spec", "data", "stringData")]) for item in named_by(tree, by))
    patterns = {_VARIABLE.sub("*", _ROOT.sub("", node.text())) for node in nodes if node.text().endswith(_VALUES)}
    paths = (path for pattern in patterns for path in tree.paths if fnmatchcase(f"/{path}", f"*/{pattern}"))
    return by.plain.get("spec"), set(named), {path: tree.sources.text(path) for path in paths}


def named_by(tree: Tree, by: Object) -> Iterator[Object]:
    """Yield the objects that a GitOps object refers to by kind and name, such as a ConfigMap of variables."""
    for applier in tree.subjects[:1]:
        for reference in (node for node in _nodes(by.root.at("spec") or by.root) if node.text("kind")):
            kind, name = reference.text("kind"), reference.text("name")
            deployed = [item for _, item in tree.around(applier, name_of).get(name, []) if item.kind == kind]
            # What applies `by` may be outside the tree, and apply its inputs too.
            yield from deployed or (item for _, item in tree.named(name) if item.kind == kind)


def _nodes(node: Node) -> Iterator[Node]:
    yield node
    for child in (*node.entries().values(), *node.items()):
        yield from _nodes(child)
