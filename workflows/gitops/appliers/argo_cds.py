"""Find the Argo CD instances that a repository configures, and which instance applies a given object.

Each argocd-cm ConfigMap counts as one instance. Settings can also be in a patch of that ConfigMap, in Helm values or in
the Argo CD operator's resource. Such settings are assigned to the instance whose files are nearest to them in the
repository.

A rule that depends on a setting, such as `kustomize.buildOptions`, first calls `find_instances` for its object, and
then `find_setting_definitions` for each instance.

With several instances, the first step is a guess. It prefers, in this order, one in
the cluster that holds the Application, one in its namespace, one with nearby files, and one that is deployed. Other
things being equal, apps/north.yaml thus belongs to the instance in argocd/north, and not to that in argocd/south.

A *shared* document is one that may configure any instance. If there are several instances, the files from which one of
them is built are not shared.
"""

import os
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import PurePath

from guards.shared.located import YamlNode
from workflows.gitops.appliers.model import Applier
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.manifests.argocd import ARGO_CD_CONFIG_MAP


class RepoLocation:
    """The location of a manifest in the repository: its own file, and related files such as that of its Application.

    If the repository configures several Argo CD instances, the manifest is assigned to the one with the nearest files.
    """

    def __init__(self, paths: Iterable[str]) -> None:
        self._folders: set[PurePath] = set()
        self._names: set[str] = set()
        for path in paths:
            stem = PurePath(os.path.splitext(path)[0])
            self._folders.update((stem, *stem.parents))
            self._names.update(stem.parts)

    def proximity_to(self, other: RepoLocation) -> tuple[int, int]:
        """Return how close two paths in the repository are: (folders in common, names in common).

        For example, argocd/north and apps/north.yaml have the name "north" in common.
        """
        return len(self._folders & other._folders), len(self._names & other._names)


def _locate(applier: Applier, resource: Object) -> RepoLocation:
    applier_path = applier.manifest.file_path if applier.manifest else resource.file_path
    return RepoLocation((applier.root_folder, applier.folder, resource.file_path, applier_path))


@dataclass(eq=False)
class ArgoCdInstance:
    """One Argo CD instance, represented by its argocd-cm ConfigMap."""

    applier: Applier
    config_map: Object

    @cached_property
    def location(self) -> RepoLocation:
        return _locate(self.applier, self.config_map)

    @property
    def file_paths(self) -> set[str]:
        """Return the files from which this Argo CD instance's `argocd-cm` ConfigMap is built."""
        uses_kustomize = any(build.kustomize_folders for build in self.applier.builds)
        return self.applier.file_paths if uses_kustomize else {self.config_map.file_path}


class ArgoCdInstances:
    def __init__(self, appliers: list[Applier], documents: list[YamlNode], raw_objects: list[Object]) -> None:
        self._appliers = appliers
        self._definitions_cache: dict[tuple[ArgoCdInstance | None, str], list[YamlNode]] = {}

        raw_config_maps = [resource for resource in raw_objects if _is_argocd_cm(resource)]
        self.instances: list[ArgoCdInstance] = []
        for applier in appliers:
            for config_map in _find_config_maps(applier, raw_config_maps):
                self.instances.append(ArgoCdInstance(applier, config_map))

        instance_files: set[str] = set()
        if len(self.instances) > 1:  # the files of one instance must not configure another
            for instance in self.instances:
                instance_files |= instance.file_paths
        self._shared_documents = [document for document in documents if document.place.path not in instance_files]

    def find_instances(self, applier: Applier, resource: Object) -> list[ArgoCdInstance | None]:
        """Return the Argo CD instances that may sync this object.

        None in the list stands for an instance whose argocd-cm is not in the repository. If several instances are
        equally likely, all are returned. `verify` then checks each one, because a missing setting in the real instance
        can block a sync forever.
        """
        if not self.instances:
            return [None]
        if len(self.instances) == 1:
            return [self.instances[0]]

        namespace = applier.manifest.namespace if applier.manifest else ""
        location = _locate(applier, resource)

        def rank(instance: ArgoCdInstance) -> tuple[bool | int, ...]:
            in_same_cluster = instance.applier.destination_cluster_id == applier.controller_cluster_id
            in_same_namespace = may_be_same_namespace(instance.config_map.namespace, namespace)
            return (
                in_same_cluster,
                in_same_namespace,
                *instance.location.proximity_to(location),
                instance.applier.is_deployed,
            )

        return [*_best_matches(self.instances, rank)]

    def find_setting_definitions(self, instance: ArgoCdInstance | None, key: str) -> list[YamlNode]:
        """Return every definition of the setting `key` for an instance, those in its argocd-cm first.

        With None as the instance, return the definitions in all shared documents.
        """
        if (instance, key) not in self._definitions_cache:
            self._definitions_cache[instance, key] = self._search_definitions(instance, key)
        return self._definitions_cache[instance, key]

    def _search_definitions(self, instance: ArgoCdInstance | None, key: str) -> list[YamlNode]:
        if instance is None:
            return find_setting_nodes(self._shared_documents, key)
        in_config_map = find_setting_nodes([instance.config_map.root], key)
        shared = self.find_setting_definitions(instance=None, key=key)
        return in_config_map + [node for node in shared if self._may_configure(instance, node.place.path)]

    def _may_configure(self, instance: ArgoCdInstance, path: str) -> bool:
        """Return whether the settings in a shared file may reach the instance.

        The instance must be among the nearest to the file. Something must also apply the file: a person, an applier,
        or a Helm chart that takes it as values.
        """
        if instance not in self._nearest_instances(path):
            return False
        applier = instance.applier
        if applier.manifest is None:  # whoever applies argocd-cm by hand may apply this file too
            return True
        if path in instance.file_paths or path in self._deployed_files:
            return True

        # A chart that is not rendered may read any values file, but no manifest or patch.
        if applier.external_source_description or any(build.is_partial for build in applier.builds):
            return self._is_values_file(path)
        return False

    def _is_values_file(self, path: str) -> bool:
        for document in self._shared_documents:
            if document.place.path == path and (document.at("kind") or document.at("data")):
                return False
        return True

    @cached_property
    def _deployed_files(self) -> set[str]:
        paths: set[str] = set()
        for applier in self._appliers:
            if applier.is_deployed:
                paths.update(resource.file_path for resource in applier.objects)
        return paths

    def _nearest_instances(self, path: str) -> list[ArgoCdInstance]:
        location = RepoLocation([path])
        return _best_matches(self.instances, lambda instance: instance.location.proximity_to(location))


def _best_matches(
    instances: list[ArgoCdInstance], rank: Callable[[ArgoCdInstance], tuple[int, ...]]
) -> list[ArgoCdInstance]:
    """Return all the instances that tie for the highest `rank`."""
    scores = {instance: rank(instance) for instance in instances}
    best = max(scores.values())
    return [instance for instance, score in scores.items() if score == best]


def _is_argocd_cm(resource: Object) -> bool:
    return resource.kind == "ConfigMap" and resource.name == ARGO_CD_CONFIG_MAP


def _find_config_maps(applier: Applier, raw_config_maps: list[Object]) -> list[Object]:
    """Return the applier's argocd-cm ConfigMaps, or else its patches of one that comes from an unread source."""
    config_maps = [resource for resource in applier.objects if _is_argocd_cm(resource)]
    if config_maps:
        return config_maps
    return [patch for patch in raw_config_maps if patch.file_path in applier.file_paths]


def find_setting_nodes(documents: list[YamlNode], key: str) -> list[YamlNode]:
    """Return every definition of an Argo CD setting in the documents: ConfigMaps, patches and Helm values."""
    definitions: list[YamlNode] = []
    for document in documents:
        definitions += _find_values(document, key)
    return definitions


def _find_values(node: YamlNode, key: str) -> Iterator[YamlNode]:
    if isinstance(node.value, dict) and key in node.value:
        yield node.value[key]
    children = node.value.values() if isinstance(node.value, dict) else node.items()
    for child in children:
        if isinstance(child.value, dict | list):
            yield from _find_values(child, key)
