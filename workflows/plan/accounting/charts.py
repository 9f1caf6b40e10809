"""Decide, without rendering it, whether a Helm chart is an ordinary application or may affect machines.

Most chart updates in a GitOps repository concern applications such as Grafana. If `plan` answered "cannot tell" to all
of them, nobody would heed that answer. So an unrendered chart is assumed to be an application if the repository shows
its pools elsewhere, and nothing in the chart's name, namespace, values or neighbouring files suggests Cluster API.

`has_only_application_charts` requires all of the following, in this order:

1. The tree applies a pool, and nothing of this applier is unrendered except charts and their values.
2. The applier's rendered objects are parts of ordinary applications, or data such as ConfigMaps and Secrets.
3. It shares no namespace, folder or name with a cluster or a provider (`_shares_location_with_machines`).
4. No name of the release or its charts has a word such as `workers` (`chart_names`).
5. There is no hint in its own files (`_own_texts`), or in what surrounds it (`_surrounding_texts`).

False does not mean that the chart affects machines, only that this cannot be ruled out.

A *release* is the object that installs the chart, usually a HelmRelease or an Application. It is `applier.manifest`,
which is None for a plain folder. Its *parent* is the applier that applies the release itself. Two objects with the same
`root.place`, a file and line, come from the same manifest.
"""

import os
from collections.abc import Iterable, Iterator
from functools import cached_property

from workflows.manifests.kustomize import FILE_NAMES
from workflows.plan.accounting.chart_hints import MACHINE_HINTS_IN_NAME, has_machine_hint
from workflows.plan.accounting.chart_releases import (
    are_only_charts_unrendered,
    chart_names,
    target_namespaces,
    values_of_keys,
)
from workflows.plan.accounting.kinds import PROVIDER_NAMESPACES, Role, classify_resource, is_add_on
from workflows.plan.accounting.model import Paths
from workflows.verify.appliers.model import Applier
from workflows.verify.configs import find_cluster_entries
from workflows.verify.files import paths_below
from workflows.verify.inputs import read_applier_inputs
from workflows.verify.objects import Object
from workflows.verify.rules.topology import TOPOLOGY_PATH
from workflows.verify.tree import APPLIER_KIND_PATTERN, AppliedObject, Tree, name_of


class ChartClassifier:
    """Classifies the unrendered charts of one commit, by searching their names and files for hints of Cluster API."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree

    def has_only_application_charts(self, applier: Applier, changed_files: Paths) -> bool:
        """Return whether only charts of the applier are unrendered, and nothing about them points to Cluster API."""
        if not self._tree_has_pools or not are_only_charts_unrendered(self._tree, applier):
            return False
        if any(classify_resource(resource) not in (Role.APPLICATION, Role.DATA) for resource in applier.objects):
            return False
        if self._shares_location_with_machines(applier):
            return False
        if any(MACHINE_HINTS_IN_NAME.search(name) for name in chart_names(self._tree, applier)):
            return False

        texts = *self._own_texts(applier, changed_files), *self._surrounding_texts(applier)
        return not any(has_machine_hint(text) for text in texts)

    def is_harmless_add_on(self, resource: Object) -> bool:
        """Judge a HelmChartProxy by its chart alone: its kind, namespace and selector always point to Cluster API."""
        if not is_add_on(resource) or not self._tree_has_pools:
            return False
        if MACHINE_HINTS_IN_NAME.search(resource.root.text("spec", "chartName")):
            return False

        keys = "chartName", "repoURL", "namespace", "valuesTemplate"
        return not any(has_machine_hint(resource.root.text("spec", key)) for key in keys)

    def _shares_location_with_machines(self, applier: Applier) -> bool:
        """Return whether the applier shares a namespace, a folder or its name with a cluster or a provider."""
        namespaces = target_namespaces(self._tree, applier)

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
            yield _release_text(applier.manifest, spec, referenced_objects)
            text_by_path |= values_by_path
            paths.add(applier.manifest.file_path)

        # Some changed files, such as the inputs of a generated Secret, appear in no object.
        for path in changed_files - self._manifest_paths:
            text_by_path[path] = tree.document_cache.read_text(path)

        yield from (os.path.relpath(path, tree.folder) for path in paths)
        yield from (_searchable_text(path, text or "") for path, text in text_by_path.items())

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
        return [
            (applier, resource)
            for applier, resource in self._tree.applied_objects
            if classify_resource(resource) is Role.MACHINE
        ]

    @cached_property
    def _tree_has_pools(self) -> bool:
        """Whether the tree applies a pool. If it applies none, any unrendered chart may be the source of the pools."""
        deployed_objects = [resource for applier, resource in self._machine_objects if applier.is_deployed]
        return any(resource.is_pool or resource.root.at(*TOPOLOGY_PATH) for resource in deployed_objects)

    @cached_property
    def _machine_namespaces(self) -> set[str]:
        """Return the namespaces of the configured clusters, of Cluster API objects and hosts, and of their inputs."""
        namespaces = {entry.namespace for entry in find_cluster_entries(self._tree.documents)}
        for applier, resource in self._machine_objects:
            namespaces.add(resource.namespace or applier.default_namespace or "default")
            # A chart may install the class of a Cluster, or the server of an ExtensionConfig.
            if resource.kind in ("Cluster", "ExtensionConfig"):
                namespaces.update(values_of_keys(resource, "namespace", "classNamespace"))
            for build in applier.builds:
                # The pool takes variables from an object that the repository lacks. A chart in the applier's
                # namespace could create that object.
                if applier.manifest and any(source is None for _, source in build.value_sources):
                    namespaces.add(applier.manifest.namespace or "default")
        return namespaces


def _release_text(release: Object, spec: object, referenced_objects: Iterable[object]) -> str:
    """Flatten a release and the objects that it refers to into one string, to search it for hints."""
    text = repr([release.plain_data.get("metadata"), spec, *referenced_objects])
    return text.replace("\\n", " ")  # the `n` of an escaped line break would become part of the next word


def _searchable_text(path: str, text: str) -> str:
    """Return a file's text without the kind of a kustomization.yaml, which would be mistaken for a Flux object."""
    return text.replace("Kustomization", "") if os.path.basename(path) in FILE_NAMES else text
