"""Read Argo CD Applications. Each source is a kustomization, a Helm chart or a folder of plain files.

`verify` has only the files of one repository, and must find the objects that Argo CD would apply from them.
`render_application` takes each source through these steps:

1. Find its folder in this tree. A remote chart or another repository has none, and is only noted as *external*.
2. Merge the folder's `.argocd-source` files into the source's options.
3. Detect the source's type, and render the folder with those options.
4. If the source names a plugin, report that the real output may differ.

All Applications share one `RenderContext`. It has the parsed files and the renderers for kustomizations
and charts, and it collects the external sources. Some problems are errors only if the folder has an
object of a kind that `verify` checks (`is_checked_kind`), such as a machine template.
"""

import os
from dataclasses import replace

from workflows.verify.appliers.argocd_directories import build_directory
from workflows.verify.appliers.argocd_helm import read_helm_release
from workflows.verify.appliers.argocd_unread import (
    format_manifests_command,
    format_verify_command,
    unsupported_feature_errors,
)
from workflows.verify.appliers.context import DEFAULT_REVISIONS, RenderContext
from workflows.verify.appliers.model import Applier, Engine, ExternalSource
from workflows.verify.findings import make_error
from workflows.verify.kustomize.build import Build, Overlay
from workflows.verify.objects import Object
from workflows.yamls.located import YamlNode

IN_CLUSTER_DESTINATIONS = ("https://kubernetes.default.svc", "in-cluster")
"""Destinations that mean the cluster in which Argo CD runs. An empty destination means the same."""
KUSTOMIZE_OVERRIDE_KEYS = (
    "namespace",
    "namePrefix",
    "nameSuffix",
    "commonLabels",
    "commonAnnotations",
    "patches",
    "components",
    "replicas",
)
"""The fields of an Application's `source.kustomize` that Argo CD copies into the kustomization under the same name.

`images` is omitted because it does not affect machines.
"""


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

    display_name = f"Application {app.name}"
    namespace = spec.text("destination", "namespace")
    return Applier(
        display_name,
        Engine.ARGO_CD,
        _keep_last_definitions(builds),
        manifest=app,
        default_namespace=namespace,
        destination_cluster_id=_destination_cluster_id(spec, generated_app_id),
        generated_app_id=generated_app_id,
    )


def _destination_cluster_id(spec: YamlNode, generated_app_id: str) -> str:
    """Return an identifier of the Application's destination, which is empty for the cluster in which Argo CD runs."""
    destination = spec.text("destination", "server") or spec.text("destination", "name")
    if destination in IN_CLUSTER_DESTINATIONS:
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
            ExternalSource(app, f"chart {chart.value}", chart, format_verify_command(app), is_chart=True)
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
        context.external_sources.append(ExternalSource(app, description, path_node, format_verify_command(app)))
        return None

    source = _apply_override_files(app, source, folder, context)
    build = _render_source(app, source, spec, folder, context)
    plugin = source.at("plugin")
    if not plugin:
        return build

    # The plugin is not run. That is an error if the folder has objects to check, and else only an external source.
    plugin_name = plugin.text("name") or "that Argo CD finds"
    message = f"the plugin {plugin_name} may change what is in {folder}"
    findings = build.findings + unsupported_feature_errors(build, app, plugin, message)
    if not any(resource.is_checked_kind for resource in build.objects):
        description = f"what a plugin makes of {path}"
        context.external_sources.append(ExternalSource(app, description, plugin, format_verify_command(app)))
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
    """Render the source's local folder as a Helm chart, a kustomization or plain files."""
    source_type = _source_type(source, folder, context)
    if source_type == "helm" and folder in context.charts.folders:
        context.charts.used_folders.add(folder)
        return context.charts.build(folder, read_helm_release(app, source, spec, folder, context))
    if source_type == "kustomize" and context.has_kustomization(folder):
        overrides = _kustomize_overrides(source, folder, context)
        return context.kustomize_builder.build(folder, overrides, command=format_manifests_command(app))

    build = build_directory(app, source, folder, context)
    if source_type == "kustomize" and any(resource.is_checked_kind for resource in build.objects):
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
    for key in KUSTOMIZE_OVERRIDE_KEYS:
        if node := source.at("kustomize", key):
            overlay[key] = node
    if "components" in overlay and source.text("kustomize", "ignoreMissingComponents") == "True":
        overlay["components"] = context.existing_components(overlay["components"], folder)
    return overlay or None
