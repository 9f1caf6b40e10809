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
"""The key path and YAML node of an option such as `kustomize` or `helm`, in a source of the template."""
CHANGING = ("kustomize", "directory", "plugin", "helm")
"""The keys of an Application source that affect how its manifests are rendered."""


def applications(app_set: Object, context: Context) -> Iterator[Applier]:
    """Return the Applications that an Argo CD ApplicationSet generates, each with the objects that it applies.

    Some template values, and any `templatePatch`, cannot be resolved offline. If they could affect machines, they are
    reported as errors. If not, they are only listed as unread content in `context.elsewhere`.
    """
    generated = list(_generate_applications(app_set, context))
    if not any(_has_checked_objects(applier) for applier, _ in generated):
        unknown: list[tuple[Place, str]] = []
        for _, open_options in generated:
            unknown += _unresolved_parts(app_set, open_options)
        for place, text in dict.fromkeys(unknown):
            context.elsewhere.append(Elsewhere(app_set, text, Node(None, place), _generate_command(app_set)))
    return (_report_unresolved(app_set, open_options, applier) for applier, open_options in generated)


def _has_checked_objects(applier: Applier) -> bool:
    return any(item.judged for item in applier.objects)


def _generate_applications(app_set: Object, context: Context) -> Iterator[tuple[Applier, list[Options]]]:
    """Yield each Application of the set, with the options that were left out because they are unresolved."""
    for number, (template, values) in enumerate(_templates_with_values(app_set, context)):
        filled_template = template.scalars(partial(filled, values=values))
        for guessed_folder, variant in _expand_open_path(filled_template, context):
            open_options = _find_open_options(variant)
            manifest = _make_application(app_set, _without_options(variant, open_options))
            applier = application(manifest, context, guessed_folder or manifest.name)

            if OPEN.search(applier.realm):  # each set selects its own clusters
                applier.realm = f"{applier.realm} of {app_set.name}"
            if OPEN.search(applier.namespace):  # each folder may go to a namespace of its own
                applier.guess = f"{app_set.name} {number} {guessed_folder}"
            elif guessed_folder:
                applier.guess = f"{app_set.name} {number}"
            yield applier, open_options


def _templates_with_values(app_set: Object, context: Context) -> list[tuple[Node, Values]]:
    """Return the template and the parameters of each Application that the set generates. Raises TooMany."""
    common_template = app_set.root.at("spec", "template")
    if common_template is None:
        return []

    pairs = []
    for generator in app_set.root.items("spec", "generators"):
        template = _effective_template(common_template, generator)
        pairs += [(template, values) for values in values_of(generator, {}, context)]
    bounded(pairs)
    return pairs


def _unresolved_parts(app_set: Object, open_options: list[Options]) -> Iterator[tuple[Place, str]]:
    for keys, node in open_options:
        yield node.place, f"{keys[-1]} of its template has values that are not in this tree"
    if patch := app_set.root.at("spec", "templatePatch"):
        yield patch.place, "templatePatch may change what its Applications apply"


def _generate_command(app_set: Object) -> str:
    return f"argocd appset generate {shell.path(app_set.path)}"


def _report_unresolved(app_set: Object, open_options: list[Options], applier: Applier) -> Applier:
    """Add a finding to a generated Application for each unresolved part of its ApplicationSet, and return it.

    It gets no findings if it has no objects that `verify` checks. The findings are the same for all Applications of the
    set, so that they are merged in the report.
    """
    if _has_checked_objects(applier):
        findings = [
            finding("unread", app_set, place, f"{text}, and verify does not follow it", next=_generate_command(app_set))
            for place, text in _unresolved_parts(app_set, open_options)
        ]
        applier.builds = [replace(build, problems=[*build.problems, *findings]) for build in applier.builds]
    applier.elsewhere = next((text for _, text in _unresolved_parts(app_set, open_options)), "")
    return applier


def _source_paths(template: Node) -> Iterator[Keys]:
    """Yield the YAML path of `spec.source` and of each `spec.sources` entry in an ApplicationSet's template."""
    yield "spec", "source"
    for number, _ in enumerate(template.items("spec", "sources")):
        yield "spec", "sources", number


def _find_open_options(template: Node) -> list[Options]:
    """Return the source options (`kustomize`, `helm` and so on) that still contain a `{{ }}` placeholder."""
    options: list[Options] = []
    for source in _source_paths(template):
        for key in CHANGING:
            node = template.at(*source, key)
            if node and OPEN.search(json.dumps(node.plain())):
                options.append(((*source, key), node))
    return options


def _without_options(template: Node, options: list[Options]) -> Node:
    for keys, node in options:
        template = _replace_at(template, keys, Node(None, node.place))
    return template


def _make_application(app_set: Object, template: Node) -> Object:
    """Return the Application that Argo CD would make from a filled template, including its default finalizer."""
    place = app_set.root.place
    metadata = {"name": Node(app_set.name, place), **template.entries("metadata")}
    preserves_resources = app_set.root.text("spec", "syncPolicy", "preserveResourcesOnDeletion") == "True"
    if not (preserves_resources or template.items("metadata", "finalizers")):
        metadata["finalizers"] = Node([Node(CASCADES, place)], place)

    type_meta = {"apiVersion": app_set.root.value["apiVersion"], "kind": Node("Application", place)}
    return Object(Node({**template.entries(), **type_meta, "metadata": Node(metadata, place)}, place))


def _effective_template(template: Node, generator: Node) -> Node:
    """Return the ApplicationSet's template, merged with the generator's own template if it has one."""
    for settings in generator.entries().values():
        if override := settings.at("template"):
            return _merge(template, override)
    return template


def _merge(base: Node, override: Node) -> Node:
    """Merge two YAML trees. Values in `override` replace those in `base`, unless they are empty.

    Empty values are ignored because Argo CD's own commands write them into templates.
    """
    if not isinstance(override.value, dict) or not isinstance(base.value, dict):
        return override if override.value else base
    merged = {key: _merge(base.value[key], node) if key in base.value else node for key, node in override.value.items()}
    return Node(base.value | merged, base.place)


def _expand_open_path(template: Node, context: Context) -> Iterator[tuple[str, Node]]:
    """Yield a copy of the template for each folder that its unresolved source path could name.

    For example, `clusters/{{name}}` matches the folders `clusters/*`. Yield (folder, copy with that folder as its
    path). If the path has no variable or no folder matches, yield ("", template).
    """
    for keys in _source_paths(template):
        path = template.text(*keys, "path")
        context.anywhere |= path.startswith("{{") and context.is_ours(template.text(*keys, "repoURL"))
        if OPEN.search(path) and (matches := context.places.matching(OPEN.sub("*", path))):
            for folder, _ in matches:
                yield folder, _replace_at(template, (*keys, "path"), Node(folder, template.place))
            return
    yield "", template


def _replace_at(node: Node, keys: Keys, value: Node) -> Node:
    if not keys:
        return value
    content: Any = copy(node.value)
    content[keys[0]] = _replace_at(content[keys[0]], keys[1:], value)
    return Node(content, node.place)
