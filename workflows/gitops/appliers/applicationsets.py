"""Expand Argo CD ApplicationSets into Applications.

A value is *unresolved* if its `{{ }}` placeholder is still in the template after the known parameters are filled in.

For example, a generator may list the clusters that are registered in Argo CD, which git does not show. For a template
with the path `clusters/{{name}}`, `_generate_applications` then takes these steps:

1. It fills in the values that are known, which leaves `{{name}}`.
2. It *guesses* one Application for each folder that matches `clusters/*`.
3. It drops the render options, such as `helm`, that still have a placeholder.
4. It renders each Application like one that was written by hand.

After step 3, the objects may differ from those that Argo CD applies, so `expand_application_set` reports the dropped
options.
"""

import json
from collections.abc import Iterator
from copy import copy
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from guards.shared.located import SourceLocation, YamlNode
from workflows.gitops.appliers.applicationset_generators import (
    PLACEHOLDER_PATTERN,
    TemplateValues,
    check_application_limit,
    evaluate_generator,
    fill_placeholders,
)
from workflows.gitops.appliers.argocd import render_application
from workflows.gitops.appliers.context import RenderContext
from workflows.gitops.appliers.model import Applier, ExternalSource
from workflows.gitops.appliers.pruning import CASCADE_FINALIZER
from workflows.gitops.findings import make_error
from workflows.gitops.objects import Object
from workflows.terminal import shell

KeyPath = tuple[str | int, ...]
_RENDER_OPTION_KEYS = ("kustomize", "directory", "plugin", "helm")
"""The keys of an Application source that affect how its manifests are rendered."""


class _RenderOption(NamedTuple):
    """An option such as `kustomize` or `helm`, in a source of the template."""

    key_path: KeyPath
    node: YamlNode


class _UnresolvedPart(NamedTuple):
    place: SourceLocation
    description: str


class _GeneratedApplication(NamedTuple):
    applier: Applier
    unresolved: list[_UnresolvedPart]


def expand_application_set(app_set: Object, context: RenderContext) -> Iterator[Applier]:
    """Return the Applications that an Argo CD ApplicationSet generates, each with the objects that it applies.

    Some template values, and any `templatePatch`, cannot be resolved offline. They are errors if an Application has
    objects of a kind that `verify` checks. Otherwise they are only listed in `context.external_sources`.
    """
    generated = list(_generate_applications(app_set, context))
    with_checked_objects = [application for application in generated if _has_checked_objects(application.applier)]
    if with_checked_objects:
        for application in with_checked_objects:
            _report_as_errors(app_set, application)
    else:
        context.external_sources.extend(_as_external_sources(app_set, generated))
    return (application.applier for application in generated)


def _has_checked_objects(applier: Applier) -> bool:
    return any(resource.is_checked_kind for resource in applier.objects)


def _generate_applications(app_set: Object, context: RenderContext) -> Iterator[_GeneratedApplication]:
    """Yield each Application of the set, with the parts that were left out because they are unresolved."""
    for number, (template, parameters) in enumerate(_templates_with_parameters(app_set, context)):
        filled_template = template.map_scalars(partial(fill_placeholders, values=parameters))
        for guessed_folder, variant in _expand_unresolved_path(filled_template, context):
            yield _render_template(app_set, variant, number, guessed_folder, context)


def _render_template(
    app_set: Object, template: YamlNode, number: int, guessed_folder: str, context: RenderContext
) -> _GeneratedApplication:
    """Render the template that parameter set `number` has filled. `guessed_folder` is empty if none was guessed."""
    unresolved_options = _find_unresolved_options(template)
    manifest = _make_application(app_set, _without_options(template, unresolved_options))
    applier = render_application(manifest, context, generated_app_id=guessed_folder or manifest.name)

    # The same placeholder, such as `{{server}}`, may mean other clusters in another ApplicationSet.
    if PLACEHOLDER_PATTERN.search(applier.destination_cluster_id):
        applier.destination_cluster_id = f"{applier.destination_cluster_id} of {app_set.name}"

    # `verify` reports two Applications that apply the same object. A guess may be wrong, so it gets an ID, and
    # Applications with different IDs are exempt.
    if PLACEHOLDER_PATTERN.search(applier.default_namespace):  # each folder may go to a namespace of its own
        applier.guessed_app_id = f"{app_set.name} {number} {guessed_folder}"
    elif guessed_folder:
        applier.guessed_app_id = f"{app_set.name} {number}"

    unresolved = list(_unresolved_parts(app_set, unresolved_options))
    if unresolved:
        applier.external_source_description = unresolved[0].description
    return _GeneratedApplication(applier, unresolved)


def _templates_with_parameters(app_set: Object, context: RenderContext) -> list[tuple[YamlNode, TemplateValues]]:
    """Return the template and the parameters of each Application that the set generates. Raises YamlLimitExceeded."""
    common_template = app_set.root.at("spec", "template")
    if common_template is None:
        return []

    pairs = []
    for generator in app_set.root.items("spec", "generators"):
        template = _effective_template(common_template, generator)
        pairs += [(template, parameters) for parameters in evaluate_generator(generator, {}, context)]
    check_application_limit(pairs)
    return pairs


def _unresolved_parts(app_set: Object, unresolved_options: list[_RenderOption]) -> Iterator[_UnresolvedPart]:
    for option in unresolved_options:
        name = option.key_path[-1]
        yield _UnresolvedPart(option.node.place, f"{name} of its template has values that are not in this tree")
    if patch := app_set.root.at("spec", "templatePatch"):
        yield _UnresolvedPart(patch.place, "templatePatch may change what its Applications apply")


def _generate_command(app_set: Object) -> str:
    return f"argocd appset generate {shell.quote_path(app_set.file_path)}"


def _report_as_errors(app_set: Object, application: _GeneratedApplication) -> None:
    """Add an error for each unresolved part. It names the set, so that the report merges those of all Applications."""
    findings = []
    for place, description in application.unresolved:
        message = f"{description}, and verify does not follow it"
        findings.append(make_error("unread", app_set, place, message, next=_generate_command(app_set)))
    applier = application.applier
    applier.builds = [replace(build, findings=[*build.findings, *findings]) for build in applier.builds]


def _as_external_sources(app_set: Object, generated: list[_GeneratedApplication]) -> Iterator[ExternalSource]:
    parts: list[_UnresolvedPart] = []
    for application in generated:
        parts += application.unresolved
    for place, description in dict.fromkeys(parts):
        yield ExternalSource(app_set, description, YamlNode(None, place), next_command=_generate_command(app_set))


def _source_key_paths(template: YamlNode) -> Iterator[KeyPath]:
    """Yield the YAML path of `spec.source` and of each `spec.sources` entry in an ApplicationSet's template."""
    yield "spec", "source"
    for number, _ in enumerate(template.items("spec", "sources")):
        yield "spec", "sources", number


def _find_unresolved_options(template: YamlNode) -> list[_RenderOption]:
    """Return the source options (`kustomize`, `helm` and so on) that still contain a `{{ }}` placeholder."""
    options: list[_RenderOption] = []
    for source in _source_key_paths(template):
        for key in _RENDER_OPTION_KEYS:
            node = template.at(*source, key)
            if node and PLACEHOLDER_PATTERN.search(json.dumps(node.to_python())):
                options.append(_RenderOption((*source, key), node))
    return options


def _without_options(template: YamlNode, options: list[_RenderOption]) -> YamlNode:
    for option in options:
        null = YamlNode(None, option.node.place)
        template = _replace_at(template, option.key_path, null)
    return template


def _make_application(app_set: Object, template: YamlNode) -> Object:
    """Return the Application that Argo CD would make from a filled template, including its default finalizer."""
    place = app_set.root.place
    metadata = {"name": YamlNode(app_set.name, place), **template.entries("metadata")}
    preserves_resources = app_set.root.text("spec", "syncPolicy", "preserveResourcesOnDeletion") == "True"
    if not (preserves_resources or template.items("metadata", "finalizers")):
        metadata["finalizers"] = YamlNode([YamlNode(CASCADE_FINALIZER, place)], place)

    fields = dict(template.entries())
    fields["apiVersion"] = app_set.root.value["apiVersion"]
    fields["kind"] = YamlNode("Application", place)
    fields["metadata"] = YamlNode(metadata, place)
    return Object(YamlNode(fields, place))


def _effective_template(template: YamlNode, generator: YamlNode) -> YamlNode:
    """Return the ApplicationSet's template, merged with the generator's own template if it has one."""
    for settings in generator.entries().values():
        if override := settings.at("template"):
            return _merge(template, override)
    return template


def _merge(base: YamlNode, override: YamlNode) -> YamlNode:
    """Merge two YAML trees. Values in `override` replace those in `base`, unless they are empty.

    Empty values are ignored because Argo CD's own commands write them into templates.
    """
    if not isinstance(override.value, dict) or not isinstance(base.value, dict):
        return override if override.value else base

    merged = dict(base.value)
    for key, node in override.value.items():
        merged[key] = _merge(merged[key], node) if key in merged else node
    return YamlNode(merged, base.place)


def _expand_unresolved_path(template: YamlNode, context: RenderContext) -> Iterator[tuple[str, YamlNode]]:
    """Yield a copy of the template for each folder that its unresolved source path could name.

    For example, `clusters/{{name}}` matches the folders `clusters/*`. Yield (folder, copy with that folder as its
    path). If the path has no placeholder or no folder matches, yield ("", template).

    Also set `context.may_apply_any_folder` if a path starts with a placeholder.
    """
    for key_path in _source_key_paths(template):
        path = template.text(*key_path, "path")
        if path.startswith("{{") and context.is_this_repository(template.text(*key_path, "repoURL")):
            context.may_apply_any_folder = True  # the path has no fixed prefix that would limit it
        if not PLACEHOLDER_PATTERN.search(path):
            continue

        matches = context.repo_paths.match_folders(PLACEHOLDER_PATTERN.sub("*", path))
        if matches:
            for folder, _ in matches:
                yield folder, _replace_at(template, (*key_path, "path"), YamlNode(folder, template.place))
            return
    yield "", template


def _replace_at(node: YamlNode, key_path: KeyPath, value: YamlNode) -> YamlNode:
    """Return a copy of the node with `value` at the path `key_path`, which must exist."""
    if not key_path:
        return value
    key = key_path[0]
    children: Any = copy(node.value)
    children[key] = _replace_at(children[key], key_path[1:], value)
    return YamlNode(children, node.place)
