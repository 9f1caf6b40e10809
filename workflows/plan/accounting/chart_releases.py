"""Read which Helm charts an applier installs, and into which namespaces, without rendering them.

A chart comes from a release (a HelmRelease or an Application), or from `helmCharts` in a kustomization.
`applier.manifest` is the object that defines the applier, such as the release. It is None for a plain folder.
"""

import os
from collections.abc import Iterator

from workflows.plan.accounting.fields import walk_leaves
from workflows.plan.accounting.kustomize_features import read_kustomizations
from workflows.verify.appliers.model import Applier, ExternalSource
from workflows.verify.inputs import find_referenced_objects, read_applier_inputs
from workflows.verify.kustomize.limits import HELM_CHART_KEYS
from workflows.verify.objects import Object
from workflows.verify.tree import Tree
from workflows.yamls.located import YamlNode


def are_only_charts_unrendered(tree: Tree, applier: Applier) -> bool:
    """Return whether the applier has a chart, and everything but its charts and their values was rendered."""
    if applier.manifest and not applier.is_deployed and not applier.builds:
        # Nothing applies this release, so its sources were not read and only its manifest can tell.
        return applier.manifest.root.text("spec", "chart", "spec", "sourceRef", "kind") == "HelmRepository"

    external_sources = _external_sources(tree, applier)
    if not all(source.is_chart or source.is_helm_values for source in external_sources):
        return False
    # A description that belongs to none of these sources stands for an ApplicationSet that could not be resolved.
    source_descriptions = [source.description for source in external_sources]
    if applier.external_source_description and applier.external_source_description not in source_descriptions:
        return False

    if _may_build_any_object(tree, applier):
        return False

    return (
        any(source.is_chart for source in external_sources)
        or any(build.is_chart for build in applier.builds)
        or any(_kustomize_charts(tree, applier))
    )


def _external_sources(tree: Tree, applier: Applier) -> list[ExternalSource]:
    """Return the unrendered sources that the applier's manifest refers to, such as a remote chart."""
    release = applier.manifest
    if release is None:
        return []
    return [source for source in tree.external_sources if source.referrer.root.place == release.root.place]


def _may_build_any_object(tree: Tree, applier: Applier) -> bool:
    """Return whether a build takes objects from a plugin, a remote source or a generator program."""
    for build in applier.builds:
        kustomizations = read_kustomizations(tree, build)
        has_generator = any(kustomization.at("generators") for _, kustomization in kustomizations)
        if build.is_rendered_by_plugin or build.has_remote_source or has_generator:
            return True
    return False


def target_namespaces(tree: Tree, applier: Applier) -> set[str]:
    """Return the namespaces into which the applier may install a chart."""
    namespaces = {kustomization.text("namespace") for kustomization in _kustomizations(tree, applier)}
    namespaces.update(chart.text("namespace") for chart in _kustomize_charts(tree, applier))
    namespaces.add(applier.default_namespace)
    namespaces.discard("")
    return namespaces or {"default"}


def chart_names(tree: Tree, applier: Applier) -> Iterator[str]:
    """Yield the names of the release, of its charts and of their dependencies."""
    for entry in _kustomize_charts(tree, applier):
        yield entry.text("name") or entry.text("chartName")
    if applier.manifest:
        yield applier.manifest.name
        yield from _charts_of_release(tree, applier.manifest)

    _, text_by_path = read_applier_inputs(tree, applier)
    for path in text_by_path:
        if os.path.basename(path) in ("Chart.yaml", "requirements.yaml"):
            for chart in tree.document_cache.read_documents(path) or ():
                yield chart.text("name")
                for dependency in chart.items("dependencies"):
                    yield dependency.text("name")


def _charts_of_release(tree: Tree, release: Object) -> Iterator[str]:
    """Yield the names of the charts that a HelmRelease or an Application installs."""
    yield from values_of_keys(release, "chart")
    for source in find_referenced_objects(tree, release):
        # With these two kinds, the chart is named by the source and not by the release.
        if source.kind in ("OCIRepository", "HelmChart"):
            name_in_url = os.path.basename(source.root.text("spec", "url"))
            yield source.root.text("spec", "chart") or name_in_url


def _kustomizations(tree: Tree, applier: Applier) -> Iterator[YamlNode]:
    for build in applier.builds:
        yield from (kustomization for _, kustomization in read_kustomizations(tree, build))


def _kustomize_charts(tree: Tree, applier: Applier) -> Iterator[YamlNode]:
    """Yield the kustomization entries that add objects which were not rendered, such as those of `helmCharts`."""
    for kustomization in _kustomizations(tree, applier):
        for key in HELM_CHART_KEYS:
            yield from kustomization.items(key)


def values_of_keys(resource: Object, *keys: str) -> Iterator[str]:
    """Yield the values that these keys have at any depth of the object."""
    for path, value in walk_leaves(resource.root):
        if path[-1] in keys:
            yield str(value)
