"""Read Argo CD Applications. Each source is a kustomization, a Helm chart or a folder of plain files.

`verify` has only the files of one repository, and must find the objects that Argo CD would apply from them.
`render_application` takes each source through these steps:

1. Find its folder in this tree. A remote chart or another repository has none, and is only noted as *external*.
2. Merge the folder's `.argocd-source` files into the source's options.
3. Detect the source's type, and render the folder with those options.
4. If the source names a plugin, report that the real output may differ.

Some problems are errors only if the folder has an object of a kind that `verify` checks, such as a machine template.

For a part that cannot be rendered here, such as a plugin's output, the remedy is always to let Argo CD render the
Application, and to verify that output instead.
"""

import os
import re
from collections.abc import Iterator
from dataclasses import replace
from fnmatch import fnmatchcase
from itertools import product
from math import prod
from typing import NamedTuple

from guards.core.wording.phrases import join_truncated
from guards.shared.located import YamlNode
from guards.shared.yaml_reading import YamlLimitExceeded
from workflows.gitops.appliers.context import DEFAULT_REVISIONS, RenderContext
from workflows.gitops.appliers.model import Applier, Engine, ExternalSource
from workflows.gitops.charts import ChartRelease, serialize_values
from workflows.gitops.findings import Severity, VerifyFinding, build_and_verify_command, make_error
from workflows.gitops.kustomize.build import Build, Overlay
from workflows.gitops.kustomize.generators import add_unique_objects
from workflows.gitops.kustomize.transforms import Identity
from workflows.gitops.objects import Object
from workflows.gitops.repository.files import paths_below
from workflows.manifests.kustomize import FILE_NAMES
from workflows.terminal import shell

_IN_CLUSTER_DESTINATIONS = ("https://kubernetes.default.svc", "in-cluster")
"""Destinations that mean the cluster in which Argo CD runs. An empty destination means the same."""
_KUSTOMIZE_OVERRIDE_KEYS = (
    "namespace",
    "namePrefix",
    "nameSuffix",
    "commonLabels",
    "commonAnnotations",
    "patches",
    "components",
    "replicas",
)
"""The fields of `source.kustomize` that Argo CD copies into the kustomization. `images` affects no machine."""

_SKIP_FILE_MARKER = "+argocd:skip-file-rendering"
MAX_GLOB_EXPANSIONS = 1_000  # the maximum number of patterns that the braces in one pattern may expand to
_BRACED_LIST = re.compile(r"(\{[^{}]*\})")


def render_application(app: Object, context: RenderContext, generated_app_id: str = "") -> Applier:
    """Render an Application's sources, and return the objects with their destination cluster and namespace.

    A source in another repository is not rendered. It is only recorded in `context.external_sources`, so that `verify`
    can warn about it.

    `generated_app_id` tells apart the Applications that one ApplicationSet generates.
    """
    spec = app.root.at("spec") or app.root
    builds = []
    for source in _sources(spec):
        if build := _build_source(app, source, spec, context):
            builds.append(build)

    return Applier(
        f"Application {app.name}",
        Engine.ARGO_CD,
        _keep_last_definitions(builds),
        manifest=app,
        default_namespace=spec.text("destination", "namespace"),
        destination_cluster_id=_destination_cluster_id(spec, generated_app_id),
        generated_app_id=generated_app_id,
    )


def _destination_cluster_id(spec: YamlNode, generated_app_id: str) -> str:
    """Return an identifier of the Application's destination, which is empty for the cluster in which Argo CD runs."""
    destination = spec.text("destination", "server") or spec.text("destination", "name")
    if destination in _IN_CLUSTER_DESTINATIONS:
        return ""
    if "{{" in destination:  # an ApplicationSet's placeholder, so each generated Application may have another cluster
        return f"{destination} {generated_app_id}"
    return destination


def _keep_last_definitions(builds: list[Build]) -> list[Build]:
    """Keep only the last definition of an object that several sources define, as Argo CD does. Users rely on this."""
    last_build_by_key = {}
    for number, build in enumerate(builds):
        for resource in build.objects:
            last_build_by_key[resource.key] = number

    deduplicated = []
    for number, build in enumerate(builds):
        kept = [resource for resource in build.objects if last_build_by_key[resource.key] == number]
        deduplicated.append(replace(build, objects=kept))
    return deduplicated


def _sources(spec: YamlNode) -> list[YamlNode]:
    """Return the Application's sources: `sources`, else `source` as in Argo CD, else the hydrator's dry source."""
    if sources := spec.items("sources"):
        return sources
    source = spec.at("source") or spec.at("sourceHydrator", "drySource")
    return [source] if source else []


def _build_source(app: Object, source: YamlNode, spec: YamlNode, context: RenderContext) -> Build | None:
    """Render one source of an Application. Return None if it has no manifests in this repository."""
    url = source.text("repoURL")
    path = source.text("path")
    if chart := source.at("chart"):
        context.external_sources.append(
            ExternalSource(app, f"chart {chart.value}", chart, _format_verify_command(app), is_chart=True)
        )
        return None
    if not path:
        return None  # a `ref` source, used only for values files

    path_node = source.value["path"]
    if source.text("targetRevision") in DEFAULT_REVISIONS:  # another revision may have a path that this one lacks
        failed_build = context.report_missing_path(app, path_node, url)
        if failed_build:
            return failed_build

    folder = context.repo_paths.find_folder(path) if context.is_this_repository(url) else None
    if folder is None:
        description = f"{path} of {url or 'another repository'}"
        context.external_sources.append(ExternalSource(app, description, path_node, _format_verify_command(app)))
        return None

    source = _apply_override_files(app, source, folder, context)
    build = _render_source(app, source, spec, folder, context)
    plugin = source.at("plugin")
    if not plugin:
        return build

    # The plugin is not run. That is an error if the folder has objects to check, and else only an external source.
    plugin_name = plugin.text("name") or "that Argo CD finds"
    message = f"the plugin {plugin_name} may change what is in {folder}"
    findings = build.findings + _unsupported_feature_errors(build, app, plugin, message)
    if not build.has_checked_objects:
        description = f"what a plugin makes of {path}"
        context.external_sources.append(ExternalSource(app, description, plugin, _format_verify_command(app)))
    return replace(build, findings=findings, is_rendered_by_plugin=True)


def _apply_override_files(app: Object, source: YamlNode, folder: str, context: RenderContext) -> YamlNode:
    """Return the source with the options that the .argocd-source files in its folder override."""
    for name in (".argocd-source.yaml", f".argocd-source-{app.name}.yaml"):
        path = os.path.normpath(f"{folder}/{name}")
        for overrides in context.document_cache.read_documents(path) or []:
            source = _merge_patch(source, overrides)
    return source


def _merge_patch(base: YamlNode, patch: YamlNode) -> YamlNode:
    """Apply a JSON merge patch, which is how .argocd-source files override the options of a source."""
    if not isinstance(patch.value, dict):
        return patch
    merged = dict(base.entries())
    for key, node in patch.value.items():
        merged[key] = _merge_patch(merged[key], node) if key in merged else node
    return YamlNode(merged, base.place)


def _render_source(app: Object, source: YamlNode, spec: YamlNode, folder: str, context: RenderContext) -> Build:
    source_type = _source_type(source, folder, context)
    if source_type == "helm" and folder in context.charts.folders:
        context.charts.used_folders.add(folder)
        return context.charts.build(folder, _read_helm_release(app, source, spec, folder, context))
    if source_type == "kustomize" and context.has_kustomization(folder):
        overrides = _kustomize_overrides(source, folder, context)
        return context.kustomize_builder.build(folder, overrides, command=_format_manifests_command(app))

    build = _build_directory(app, source, folder, context)
    if source_type == "kustomize" and build.has_checked_objects:
        message = f"{folder} has no kustomization.yaml, and these options are for one"
        build.findings.append(make_error("build", app, source.value[source_type].place, message))
    return build


def _source_type(source: YamlNode, folder: str, context: RenderContext) -> str:
    """Return the type of an Application source as Argo CD detects it: "kustomize", "helm" or "directory".

    The source's options decide first, then the folder's content. If the folder lacks the kustomization or chart for
    that type, the caller reads it as plain files.
    """
    for source_type in ("kustomize", "helm", "directory"):
        if any(option.value for option in source.entries(source_type).values()):
            return source_type
    # Any other folder is tried as a chart first.
    return "kustomize" if context.has_kustomization(folder) else "helm"


def _kustomize_overrides(source: YamlNode, folder: str, context: RenderContext) -> Overlay | None:
    overlay = {}
    for key in _KUSTOMIZE_OVERRIDE_KEYS:
        if node := source.at("kustomize", key):
            overlay[key] = node
    if "components" in overlay and source.text("kustomize", "ignoreMissingComponents") == "True":
        overlay["components"] = context.existing_components(overlay["components"], folder)
    return overlay or None


class _FileSelection(NamedTuple):
    """The settings with which a directory source selects its files."""

    folder: str
    recurse: bool
    include: str
    exclude: str


def _build_directory(app: Object, source: YamlNode, folder: str, context: RenderContext) -> Build:
    """Build a source that is a folder of plain files. Of a duplicate object, Argo CD applies the last one and warns.

    For example, `directory: {recurse: true, exclude: 'test/*'}` applies every manifest in or below the folder, except
    those in `test`. The files are read once for all Applications that select the same. Jsonnet, which `verify` does not
    evaluate, is reported, and so are the files on which Argo CD would fail.
    """
    selection = _FileSelection(
        folder,
        recurse=source.text("directory", "recurse") == "True",
        include=source.text("directory", "include"),
        exclude=source.text("directory", "exclude"),
    )
    if selection not in context.directory_builds:
        context.directory_builds[selection] = _read_files(selection, context)
    cached = context.directory_builds[selection]
    build = replace(cached, findings=list(cached.findings))  # a copy, as the findings below are for this app only

    if jsonnet := source.at("directory", "jsonnet"):
        build.is_partial = True
        message = f"what the Jsonnet files of {folder} make is not known here"
        build.findings += _unsupported_feature_errors(build, app, jsonnet, message)
    for path in _selected_files(selection, context.jsonnet_files):
        context.external_sources.append(ExternalSource(app, f"what {path} makes", source, _format_verify_command(app)))

    if not source.at("plugin"):  # a plugin may turn invalid files into valid manifests
        for path in sorted(build.file_paths):
            build.findings += _invalid_manifest_errors(path, context)
    return build


def _invalid_manifest_errors(path: str, context: RenderContext) -> Iterator[VerifyFinding]:
    """Yield errors for a file that looks like a manifest but is invalid.

    Argo CD fails on such a file. That includes a file with template syntax, because Argo CD does not render plain
    files.
    """
    errors = []
    for finding in context.document_cache.findings_by_path.get(path, []):
        errors.append(replace(finding, severity=Severity.ERROR))
    for document in context.document_cache.read_documents(path) or []:
        missing_keys = [key for key in ("apiVersion", "kind") if not document.text(key)]
        if missing_keys and document.at("metadata"):
            message = f"has no {missing_keys[0]}, must have one: Argo CD applies this file"
            errors.append(make_error("build", path, document.place, message))
    # Argo CD ignores invalid files that do not look like manifests. FILE_NAMES are the names of kustomization files.
    if errors and (context.document_cache.is_manifest(path) or os.path.basename(path) in FILE_NAMES):
        yield from errors


def _selected_files(selection: _FileSelection, paths: list[str]) -> Iterator[str]:
    """Yield the paths that a directory source selects with its folder, `recurse`, `include` and `exclude`."""
    folder, recurse, include, exclude = selection
    for path in paths_below(folder, paths):
        relative_path = os.path.relpath(path, folder)
        if "/" in relative_path and not recurse:
            continue
        if _matches_glob(include or "*", relative_path) and not _matches_glob(exclude, relative_path):
            yield path


def _read_files(selection: _FileSelection, context: RenderContext) -> Build:
    """Read the objects of a directory source, and report those that are defined twice."""
    folder = selection.folder
    paths = set()
    objects = []
    for path in _selected_files(selection, context.list_manifest_paths(folder)):
        if _SKIP_FILE_MARKER not in str(context.document_cache.read_text(path)):
            paths.add(path)
            objects += context.document_cache.read_objects(path)

    by_identity: dict[Identity, Object] = {}
    findings = []
    for duplicate, message in add_unique_objects(by_identity, objects):
        findings.append(make_error("twice", duplicate, duplicate.root.place, f"is in {folder} twice: {message}"))
    return Build(folder, list(by_identity.values()), findings=findings, file_paths=paths)


def _matches_glob(pattern: str, path: str) -> bool:
    """Return whether the path matches an Argo CD glob, in which `*` also matches `/` and `{a,b}` matches either."""
    # "*.{yaml,yml}" gives [["*."], ["yaml", "yml"], [""]].
    alternatives_by_part = []
    for part in _BRACED_LIST.split(pattern):
        if part.startswith("{"):
            alternatives_by_part.append(part[1:-1].split(","))
        else:
            alternatives_by_part.append([part])

    if prod(map(len, alternatives_by_part)) > MAX_GLOB_EXPANSIONS:
        raise YamlLimitExceeded(f"{MAX_GLOB_EXPANSIONS:,} choices in one pattern")
    return any(fnmatchcase(path, "".join(choice)) for choice in product(*alternatives_by_part))


def _read_helm_release(
    app: Object, source: YamlNode, spec: YamlNode, folder: str, context: RenderContext
) -> ChartRelease:
    """Return the release that Argo CD renders for a Helm source. Inline values override those from files."""
    entries = source.items("helm", "valueFiles")
    files = [(entry, _resolve_values_file(str(entry.value), folder, spec, context)) for entry in entries]
    optional = source.text("helm", "ignoreMissingValueFiles") == "True"
    texts = context.read_values_files(app, files, _format_verify_command(app), optional=optional)
    values = source.at("helm", "valuesObject")
    texts.append(serialize_values(values) if values else source.text("helm", "values"))

    set_arguments = tuple(map(_format_set_argument, source.items("helm", "parameters")))
    namespace = source.text("helm", "namespace") or spec.text("destination", "namespace")
    name = source.text("helm", "releaseName") or app.name
    paths = tuple(path for _, path in files if path)
    return ChartRelease(
        name,
        namespace,
        values_texts=tuple(filter(None, texts)),
        node=source,
        set_arguments=set_arguments,
        values_files=paths,
    )


def _format_set_argument(parameter: YamlNode) -> str:
    """Return a Helm parameter as `name=value`, with commas escaped as Argo CD does, except in a `{a,b}` list."""
    value = parameter.text("value")
    if not _BRACED_LIST.fullmatch(value):
        value = re.sub(r"(?<!\\),", r"\\,", value)
    return f"{parameter.text('name')}={value}"


def _resolve_values_file(name: str, folder: str, spec: YamlNode, context: RenderContext) -> str | None:
    """Resolve the path of a Helm values file. Return None if it is outside the tree.

    `$ref/path` is relative to the source named ref, and `/path` to the root of the same repository.
    """
    if not name.startswith(("$", "/")):
        return os.path.normpath(f"{folder}/{name}")
    ref, _, path = name.removeprefix("$").partition("/")
    if ref:
        urls = (source.text("repoURL") for source in spec.items("sources") if source.text("ref") == ref)
        if not any(context.is_this_repository(url) for url in urls):
            return None
    return context.repo_paths.find_file(path)


def _format_verify_command(app: Object) -> str:
    return build_and_verify_command(_format_manifests_command(app))


def _format_manifests_command(app: Object) -> str:
    return f"argocd app manifests {shell.name_or_placeholder(app.name, 'APPLICATION')}"


def _unsupported_feature_errors(build: Build, app: Object, node: YamlNode, text: str) -> list[VerifyFinding]:
    """Return an error about a feature that `verify` cannot evaluate, if the build has objects that it checks."""
    affected = [str(item) for item in build.objects if item.is_checked_kind]
    if not affected:
        return []
    message = f"{text} ({join_truncated(affected)}), and verify does not follow it"
    return [make_error("unread", app, node.place, message, next=_format_verify_command(app))]
