"""Decide, without rendering it, whether a Helm chart is an ordinary application or may affect machines.

Most chart updates in a GitOps repository concern applications such as Grafana. If `plan` answered "cannot tell" to all
of them, nobody would heed that answer. So an unrendered chart is assumed to be an application if the repository shows
its pools elsewhere, and nothing in the chart's name, namespace, values or neighbouring files suggests Cluster API.

`has_only_application_charts` requires all of the following, in this order:

1. The tree applies a pool, and nothing of this applier is unrendered except charts and their values.
2. The applier's rendered objects are parts of ordinary applications, or data such as ConfigMaps and Secrets.
3. It shares no namespace, folder or name with a cluster or a provider (`_shares_location_with_machines`).
4. No name of the release or its charts has a word such as `workers` (`_chart_names`).
5. There is no hint in its own files (`_own_texts`), or in what surrounds it (`_surrounding_texts`).

False does not mean that the chart affects machines, only that this cannot be ruled out.

A *release* is the object that installs the chart, usually a HelmRelease or an Application. It is `applier.manifest`,
which is None for a plain folder. Its *parent* is the applier that applies the release itself. Two objects with the same
`root.place`, a file and line, come from the same manifest. A chart can also come from `helmCharts` in a kustomization.
"""

import os
import re
from collections.abc import Iterator
from functools import cached_property

from guards.shared.located import YamlNode
from workflows.gitops.accounting.fields import walk_leaves
from workflows.gitops.accounting.kinds import MACHINE_KEYWORDS, PROVIDER_NAMESPACES, Role, classify_resource, is_add_on
from workflows.gitops.accounting.kustomize_features import read_kustomizations
from workflows.gitops.accounting.model import Paths
from workflows.gitops.appliers.model import Applier, ExternalSource
from workflows.gitops.clusters.topology import TOPOLOGY_PATH
from workflows.gitops.inputs import find_referenced_objects, read_applier_inputs
from workflows.gitops.kustomize.limits import HELM_CHART_KEYS
from workflows.gitops.objects import Object
from workflows.gitops.repository.config_files import find_cluster_entries
from workflows.gitops.repository.files import paths_below
from workflows.gitops.tree import APPLIER_KIND_PATTERN, AppliedObject, Tree, name_of
from workflows.manifests.kustomize import FILE_NAMES

_MACHINE_HINTS_IN_CONTENT = re.compile(
    # Names of providers and of host management
    r"\b(capi|capm3|kubeadm\w*|metal3|ironic|sidero|tinkerbell|kamaji|k0smotron|turtles|bmc|clusterclass)\b"
    # Keys in Helm values, such as `controlPlane:` or `nodePools:`
    r"|\b(control_?plane\w*|(machine|node|worker)_?(pool|group|template|count)s?|machines|workers|talos\w*)[\"']?:"
    # `kubernetesVersion`, or both words with a few separators, as in `k8s: {version`
    r"|(kubernetes|k8s)[\W_]{0,8}version"
    # A version that looks like a Kubernetes release, from v1.25 to v1.49
    r"|\bversion\W+v1\.(2[5-9]|[34]\d)\.\d"
    r"|kind\W+Namespace\b",
    re.IGNORECASE,
)
"""Matches provider names, typical values of a cluster's chart, and a Namespace manifest, which may contain pools."""
_MACHINE_HINTS_IN_NAME = re.compile(
    # `cluster`, except in the names of applications such as `rook-ceph-cluster`
    r"(?<!ceph-)(?<!redis-)(?<!valkey-)(?<!rabbitmq-)(?<!postgres-)(?<!metrics-)\bclusters?\b"
    # Words for machines, and short names of providers such as `capv`
    r"|\b(machines?|nodes|workers|(node|worker)?pools?|hosts|control-?planes?|talos|cap[a-z]|namespaces)\b"
    # GitOps tools, and unresolved variables
    r"|\b(argo-?cd|flux2?|fleet|rancher)\b|\{\{|\$\{"
)
"""Matches the name of a chart or release that may concern machines.

These are words such as `cluster` (too common in values to count there), GitOps tools, and unresolved variables.
"""


class ChartClassifier:
    """Classifies the unrendered charts of one commit, by searching their names and files for hints of Cluster API."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree

    def has_only_application_charts(self, applier: Applier, changed_files: Paths) -> bool:
        """Return whether only charts of the applier are unrendered, and nothing about them points to Cluster API."""
        if not self._tree_has_pools or not _are_only_charts_unrendered(self._tree, applier):
            return False
        if any(classify_resource(resource) not in (Role.APPLICATION, Role.DATA) for resource in applier.objects):
            return False
        if self._shares_location_with_machines(applier):
            return False
        if any(_MACHINE_HINTS_IN_NAME.search(name) for name in _chart_names(self._tree, applier)):
            return False

        texts = *self._own_texts(applier, changed_files), *self._surrounding_texts(applier)
        return not any(_has_machine_hint(text) for text in texts)

    def is_harmless_add_on(self, resource: Object) -> bool:
        """Judge a HelmChartProxy by its chart alone: its kind, namespace and selector always point to Cluster API."""
        if not is_add_on(resource) or not self._tree_has_pools:
            return False
        if _MACHINE_HINTS_IN_NAME.search(resource.root.text("spec", "chartName")):
            return False

        keys = "chartName", "repoURL", "namespace", "valuesTemplate"
        return not any(_has_machine_hint(resource.root.text("spec", key)) for key in keys)

    def _shares_location_with_machines(self, applier: Applier) -> bool:
        """Return whether the applier shares a namespace, a folder or its name with a cluster or a provider."""
        namespaces = _target_namespaces(self._tree, applier)

        if applier.manifest:
            namespaces.add(applier.manifest.namespace)
            if applier.manifest.name in self._cluster_names:
                return True
            folder = os.path.dirname(applier.manifest.file_path)
            if any(os.path.dirname(resource.file_path) == folder for _, resource in self._machine_objects):
                return True

        for namespace in namespaces:
            if "{" in namespace:  # a variable could resolve to any namespace
                return True
            if namespace in self._machine_namespaces or PROVIDER_NAMESPACES.fullmatch(namespace):
                return True
        return False

    def _own_texts(self, applier: Applier, changed_files: Paths) -> Iterator[str]:
        """Yield the release, what it refers to, and the path and text of each file of its chart and values."""
        tree = self._tree
        inputs, text_by_path = read_applier_inputs(tree, applier)
        paths = {*text_by_path, *changed_files}
        if applier.manifest:
            spec, referenced_objects, values_by_path = inputs
            release_text = repr([applier.manifest.plain_data.get("metadata"), spec, *referenced_objects])
            yield release_text.replace("\\n", " ")  # the `n` of an escaped line break would join the next word
            text_by_path |= values_by_path
            paths.add(applier.manifest.file_path)

        # Some changed files, such as the inputs of a generated Secret, appear in no object.
        for path in changed_files - self._manifest_paths:
            text_by_path[path] = tree.document_cache.read_text(path)

        for path in paths:
            yield os.path.relpath(path, tree.folder)
        for path, text in text_by_path.items():
            if text and os.path.basename(path) in FILE_NAMES:
                text = text.replace("Kustomization", "")  # this kind would be mistaken for a Flux object
            yield text or ""

    def _surrounding_texts(self, applier: Applier) -> Iterator[str]:
        """Yield the names of the release's parent and its dependencies, and the text of nearby values files."""
        release = applier.manifest
        if release is None:
            return

        for parent, candidate in self._tree.index_visible_objects(applier, name_of).get(release.name, ()):
            if candidate.root.place != release.root.place:  # another object of the same name
                continue
            if parent.manifest:
                yield parent.manifest.name
                for dependency in parent.manifest.root.items("spec", "dependsOn"):
                    yield dependency.text("name")

            release_folder = os.path.dirname(release.file_path) or "."
            values_files = sorted(parent.file_paths - self._manifest_paths)
            for path in paths_below(release_folder, values_files):
                # A kustomize configuration in this folder may name the kind HelmRelease, which is no hint.
                yield APPLIER_KIND_PATTERN.sub("", self._tree.document_cache.read_text(path) or "")

    @cached_property
    def _cluster_names(self) -> set[str]:
        """Return the clusters that a config file names, or to which Flux deploys with Cluster API's kubeconfig."""
        names = set(self._tree.cluster_entries)
        for _, resource in self._tree.applied_objects:
            secret_name = resource.root.text("spec", "kubeConfig", "secretRef", "name")
            names.add(secret_name.removesuffix("-kubeconfig"))
        return names

    @cached_property
    def _manifest_paths(self) -> set[str]:
        return {resource.file_path for resource in self._tree.raw_objects}

    @cached_property
    def _machine_objects(self) -> list[AppliedObject]:
        machine_objects = []
        for applier, resource in self._tree.applied_objects:
            if classify_resource(resource) is Role.MACHINE:
                machine_objects.append((applier, resource))
        return machine_objects

    @cached_property
    def _tree_has_pools(self) -> bool:
        """Whether the tree applies a pool. If it applies none, any unrendered chart may be the source of the pools."""
        for applier, resource in self._machine_objects:
            if applier.is_deployed and (resource.is_pool or resource.root.at(*TOPOLOGY_PATH)):
                return True
        return False

    @cached_property
    def _machine_namespaces(self) -> set[str]:
        """Return the namespaces of the configured clusters, of Cluster API objects and hosts, and of their inputs."""
        namespaces = {entry.namespace for entry in find_cluster_entries(self._tree.documents)}
        for applier, resource in self._machine_objects:
            namespaces.add(resource.namespace or applier.default_namespace or "default")
            # A chart may install the class of a Cluster, or the server of an ExtensionConfig.
            if resource.kind in ("Cluster", "ExtensionConfig"):
                namespaces.update(_values_of_keys(resource, "namespace", "classNamespace"))
            for build in applier.builds:
                # The pool takes variables from an object that the repository lacks. A chart in the applier's
                # namespace could create that object.
                if applier.manifest and any(source is None for _, source in build.value_sources):
                    namespaces.add(applier.manifest.namespace or "default")
        return namespaces


def _has_machine_hint(text: str) -> bool:
    patterns = MACHINE_KEYWORDS, _MACHINE_HINTS_IN_CONTENT, APPLIER_KIND_PATTERN
    return any(pattern.search(text) for pattern in patterns)


def _are_only_charts_unrendered(tree: Tree, applier: Applier) -> bool:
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


def _target_namespaces(tree: Tree, applier: Applier) -> set[str]:
    """Return the namespaces into which the applier may install a chart."""
    namespaces = {kustomization.text("namespace") for kustomization in _kustomizations(tree, applier)}
    namespaces.update(chart.text("namespace") for chart in _kustomize_charts(tree, applier))
    namespaces.add(applier.default_namespace)
    namespaces.discard("")
    return namespaces or {"default"}


def _chart_names(tree: Tree, applier: Applier) -> Iterator[str]:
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
    yield from _values_of_keys(release, "chart")
    for source in find_referenced_objects(tree, release):
        # With these two kinds, the chart is named by the source and not by the release.
        if source.kind in ("OCIRepository", "HelmChart"):
            name_in_url = os.path.basename(source.root.text("spec", "url"))
            yield source.root.text("spec", "chart") or name_in_url


def _kustomizations(tree: Tree, applier: Applier) -> Iterator[YamlNode]:
    for build in applier.builds:
        for _, kustomization in read_kustomizations(tree, build):
            yield kustomization


def _kustomize_charts(tree: Tree, applier: Applier) -> Iterator[YamlNode]:
    """Yield the kustomization entries that add objects which were not rendered, such as those of `helmCharts`."""
    for kustomization in _kustomizations(tree, applier):
        for key in HELM_CHART_KEYS:
            yield from kustomization.items(key)


def _values_of_keys(resource: Object, *keys: str) -> Iterator[str]:
    """Yield the values that these keys have at any depth of the object."""
    for path, value in walk_leaves(resource.root):
        if path[-1] in keys:
            yield str(value)
