"""Expand Argo CD ApplicationSets into Applications.

If a source path contains a template value that cannot be resolved offline, every folder that could match the path is
used.

Such a value is called open: its `{{ }}` placeholder is still in the template after the known parameters are filled in.
"""

import json
from collections.abc import Iterator
from copy import copy
from dataclasses import replace
from functools import partial
from typing import Any

from workflows.verify import shell
from workflows.verify.appliers.argocd import application
from workflows.verify.appliers.context import Context
from workflows.verify.appliers.model import Applier, Elsewhere
from workflows.verify.appliers.parameters import OPEN, Values, bounded, filled, values_of
from workflows.verify.appliers.pruning import CASCADES
from workflows.verify.findings import finding
from workflows.verify.objects import Object
from workflows.yamls.located import Node, Place

Keys = tuple[str | int, ...]
Options = tuple[Keys, Node]
"""The key path and YAML node of a rendering option, such as `kustomize` or `helm`, in the source of an ApplicationSet's
template.
"""
CHANGING = ("kustomize", "directory", "plugin", "helm")
"""The keys of an Application source that affect how its manifests are rendered."""


def applications(item: Object, context: Context) -> Iterator[Applier]:
    """Return the Applications that an Argo CD ApplicationSet generates, each with the objects that it applies.

    Some template values, and any `templatePatch`, cannot be resolved offline. If they could affect machines, they are
    reported as errors. If not, they are only listed as unread content in `context.elsewhere`.
    """
    generated = list(_generate_applications(item, context))
    if not any(_has_judged_objects(applier) for applier, _ in generated):
        unknown: list[tuple[Place, str]] = []
        for _, open_options in generated:
            unknown += _unresolved_parts(item, open_options)
        for place, text in dict.fromkeys(unknown):
            context.elsewhere.append(Elsewhere(item, text, Node(None, place), _generate_command(item)))
    return (_report_unresolved(item, open_options, applier) for applier, open_options in generated)


def _has_judged_objects(applier: Applier) -> bool:
    return any(item.judged for item in applier.objects)


def _generate_applications(item: Object, context: Context) -> Iterator[tuple[Applier, list[Options]]]:
    """Yield each Application of the set, with the options that were left out because they are unresolved."""
    for number, (template, values) in enumerate(_templates_with_values(item, context)):
        filled_template = template.scalars(partial(filled, values=values))
        for guessed_folder, variant in _expand_open_path(filled_template, context):
            open_options = _open_options(variant)
            manifest = _application(item, _without_options(variant, open_options))
            applier = application(manifest, context, guessed_folder or manifest.name)
            if OPEN.search(applier.realm):  # each set selects its own clusters
                applier.realm = f"{applier.realm} of {item.name}"
            if OPEN.search(applier.namespace):  # each folder may go to a namespace of its own
                applier.guess = f"{item.name} {number} {guessed_folder}"
            elif guessed_folder:
                applier.guess = f"{item.name} {number}"
            yield applier, open_options


def _templates_with_values(item: Object, context: Context) -> list[tuple[Node, Values]]:
    common_template = item.root.at("spec", "template")
    if common_template is None:
        return []
    pairs = []
    for generator in item.root.items("spec", "generators"):
        template = _template(common_template, generator)
        pairs += [(template, values) for values in values_of(generator, {}, context)]
    bounded(pairs)
    return pairs


def _unresolved_parts(item: Object, open_options: list[Options]) -> Iterator[tuple[Place, str]]:
    for keys, node in open_options:
        yield node.place, f"{keys[-1]} of its template has values that are not in this tree"
    if patch := item.root.at("spec", "templatePatch"):
        yield patch.place, "templatePatch may change what its Applications apply"


def _generate_command(item: Object) -> str:
    return f"argocd appset generate {shell.path(item.path)}"


def _report_unresolved(item: Object, open_options: list[Options], applier: Applier) -> Applier:
    """Add a finding to a generated Application for each unresolved part of its ApplicationSet, and return it.

    It gets no findings if it has no objects that `verify` checks. The findings are the same for all Applications of the
    set, so that they are merged in the report.
    """
    if _has_judged_objects(applier):
        unread = [
            finding("unread", item, place, f"{text}, and verify does not follow it", next=_generate_command(item))
            for place, text in _unresolved_parts(item, open_options)
        ]
        applier.builds = [replace(build, problems=[*build.problems, *unread]) for build in applier.builds]
    applier.elsewhere = next((text for _, text in _unresolved_parts(item, open_options)), "")
    return applier


def _sources(template: Node) -> Iterator[Keys]:
    """Yield the YAML path of `spec.source` and of each `spec.sources` entry in an ApplicationSet's template."""
    yield "spec", "source"
    for number, _ in enumerate(template.items("spec", "sources")):
        yield "spec", "sources", number


def _open_options(template: Node) -> list[Options]:
    """Return the options (`kustomize`, `helm` and so on) of an ApplicationSet's sources that still contain a `{{ }}`
    placeholder.
    """
    options: list[Options] = []
    for source in _sources(template):
        for key in CHANGING:
            node = template.at(*source, key)
            if node and OPEN.search(json.dumps(node.plain())):
                options.append(((*source, key), node))
    return options


def _without_options(template: Node, options: list[Options]) -> Node:
    for keys, node in options:
        template = _replace_at(template, keys, Node(None, node.place))
    return template


def _application(item: Object, template: Node) -> Object:
    """Return the Application that Argo CD would make from a filled template, including its default finalizer."""
    here = item.root.place
    metadata = {"name": Node(item.name, here), **template.entries("metadata")}
    preserves = item.root.text("spec", "syncPolicy", "preserveResourcesOnDeletion") == "True"
    if not (preserves or template.items("metadata", "finalizers")):
        metadata["finalizers"] = Node([Node(CASCADES, here)], here)
    head = {"apiVersion": item.root.value["apiVersion"], "kind": Node("Application", here)}
    return Object(Node({**template.entries(), **head, "metadata": Node(metadata, here)}, here))


def _template(template: Node, generator: Node) -> Node:
    """Return the ApplicationSet's template, merged with the generator's own template if it has one."""
    for settings in generator.entries().values():
        if override := settings.at("template"):
            return _merge(template, override)
    return template


def _merge(below: Node, above: Node) -> Node:
    """Merge two YAML trees. Values in `above` override those in `below`, unless they are empty.

    Empty values are ignored because Argo CD's own commands write them into templates.
    """
    if not isinstance(above.value, dict) or not isinstance(below.value, dict):
        return above if above.value else below
    merged = {key: _merge(below.value[key], node) if key in below.value else node for key, node in above.value.items()}
    return Node(below.value | merged, below.place)


def _expand_open_path(template: Node, context: Context) -> Iterator[tuple[str, Node]]:
    """Expand an Application template whose source path has an unresolved variable into one copy for each matching
    folder.

    For example, `clusters/{{name}}` matches the folders `clusters/*`. Yield (folder, copy with that folder as its
    path). If the path has no variable or no folder matches, yield ("", template).
    """
    for keys in _sources(template):
        path = template.text(*keys, "path")
        context.anywhere |= path.startswith("{{") and context.is_ours(template.text(*keys, "repoURL"))
        if OPEN.search(path) and (fits := context.places.matching(OPEN.sub("*", path))):
            for folder, _ in fits:
                yield folder, _replace_at(template, (*keys, "path"), Node(folder, template.place))
            return
    yield "", template


def _replace_at(node: Node, keys: Keys, value: Node) -> Node:
    if not keys:
        return value
    content: Any = copy(node.value)
    content[keys[0]] = _replace_at(content[keys[0]], keys[1:], value)
    return Node(content, node.place)
