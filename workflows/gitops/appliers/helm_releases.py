"""Work out which objects a Flux HelmRelease deploys, without a cluster.

Only a chart in this repository can be rendered. Its values are collected in this order: the chart's `valuesFiles`, the
ConfigMaps under `valuesFrom`, and the inline `values`. The `postRenderers` then patch the result. A chart or values
that `verify` cannot read, such as those in a Secret, are recorded as an `ExternalSource`.

`siblings` are the objects that are deployed alongside the HelmRelease. They are searched for its ConfigMaps.
"""

from guards.shared.located import YamlNode
from workflows.gitops.appliers.context import RenderContext
from workflows.gitops.appliers.flux import SourceRef, kubeconfig_name
from workflows.gitops.appliers.model import Applier, Engine, ExternalSource
from workflows.gitops.charts import ChartRelease, serialize_values
from workflows.gitops.findings import build_and_verify_command
from workflows.gitops.objects import Object
from workflows.terminal import shell


def render_helm_release(manifest: Object, siblings: list[Object], context: RenderContext) -> Applier:
    """A chart from outside this repository is not rendered, but only recorded in `context.external_sources`."""
    namespace = manifest.root.text("spec", "targetNamespace") or manifest.namespace
    # Flux has two ways to name a chart. If both are missing, the report points to the HelmRelease itself.
    chart_ref = manifest.root.at("spec", "chart", "spec") or manifest.root.at("spec", "chartRef") or manifest.root
    folder = _find_chart_folder(chart_ref, context)

    applier = Applier(
        f"HelmRelease {manifest.name}",
        Engine.HELM,
        builds=[],
        manifest=manifest,
        default_namespace=namespace,
        destination_cluster_id=kubeconfig_name(manifest),
    )
    if folder is None or folder not in context.charts.folders:
        description = f"chart {chart_ref.text('chart') or chart_ref.text('name')}"
        context.external_sources.append(
            ExternalSource(manifest, description, chart_ref, _verify_command(manifest), is_chart=True)
        )
        return applier

    context.charts.used_folders.add(folder)
    build = context.charts.build(folder, _read_chart_release(manifest, namespace, chart_ref, siblings, context))
    values_from = manifest.root.items("spec", "valuesFrom")
    build.value_sources = [(entry, context.find_values_source(entry, manifest, siblings)) for entry in values_from]

    for entry in manifest.root.items("spec", "postRenderers"):
        if kustomize := entry.at("kustomize"):
            build = context.flux_builder.apply_transformers(build, kustomize)
    applier.builds = [build]
    return applier


def _find_chart_folder(chart_ref: YamlNode, context: RenderContext) -> str | None:
    """Return the local folder that a HelmRelease's chart reference names, or None if it is not in this repository."""
    source = SourceRef(chart_ref.text("sourceRef", "kind"), chart_ref.text("sourceRef", "name"))
    if source.kind != "GitRepository":
        return None
    if not context.is_this_repository(context.source_urls.get(source, "")):
        return None
    return context.repo_paths.find_folder(chart_ref.text("chart") or ".")


def _read_chart_release(
    manifest: Object, namespace: str, chart_ref: YamlNode, siblings: list[Object], context: RenderContext
) -> ChartRelease:
    """Return the Helm release with its values. Unlike in Argo CD, values files are relative to the repository root."""
    values_files = [(entry, context.repo_paths.find_file(str(entry.value))) for entry in chart_ref.items("valuesFiles")]
    optional = chart_ref.text("ignoreMissingValuesFiles") == "True"
    values_texts = context.read_values_files(manifest, values_files, _verify_command(manifest), optional=optional)

    values_texts += _read_values_from(manifest, siblings, context)
    if values := manifest.root.at("spec", "values"):
        values_texts.append(serialize_values(values))

    paths = tuple(path for _, path in values_files if path)
    return ChartRelease(
        _release_name(manifest),
        namespace,
        values_texts=tuple(filter(None, values_texts)),
        node=chart_ref,
        values_files=paths,
    )


def _read_values_from(manifest: Object, siblings: list[Object], context: RenderContext) -> list[str]:
    """Return the readable values under `valuesFrom`, and record the others in `context.external_sources`."""
    values_texts = []
    for entry in manifest.root.items("spec", "valuesFrom"):
        source = context.find_values_source(entry, manifest, siblings)
        # With `targetPath`, the entry sets a single value instead of supplying a values file. That is not evaluated.
        if entry.text("kind") == "ConfigMap" and source is not None and not entry.text("targetPath"):
            values_texts.append(source.root.text("data", entry.text("valuesKey") or "values.yaml"))
        else:
            description = f"values of {entry.text('kind')} {entry.text('name')}"
            context.external_sources.append(
                ExternalSource(manifest, description, entry, _verify_command(manifest), is_helm_values=True)
            )
    return values_texts


def _release_name(manifest: Object) -> str:
    target_namespace = manifest.root.text("spec", "targetNamespace")
    default_name = f"{target_namespace}-{manifest.name}" if target_namespace else manifest.name
    return manifest.root.text("spec", "releaseName") or default_name


def _verify_command(manifest: Object) -> str:
    namespace = shell.name_or_placeholder(manifest.namespace, "NAMESPACE")
    name = shell.name_or_placeholder(manifest.name, "RELEASE")
    return build_and_verify_command(f"helm -n {namespace} get manifest {name}")
