"""Guess which management cluster each top-level Argo CD Application or Flux Kustomization belongs to.

These objects are the *roots*. A user applies them by hand from an *entry point*, a file or a kustomization folder, so
the repository does not name their cluster. The guess has two steps:

1. If the roots seem to span several clusters, each folder counts as one cluster.
2. A *singleton*, such as `argocd-cm`, exists only once in a cluster. If two entry points each have their own definition
   of one, their group is split: each entry point goes to the first cluster that has none of its objects.

Other duplicates are treated as likely mistakes, not as signs of a second cluster. For example, a pool is defined twice
when someone copies a cluster's folder without renaming the pool. And if two roots apply the same file, one
of them is usually redundant.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from guards.kube.access import CLUSTER, WORKFLOW_TEMPLATE_KIND
from guards.shared.groups import group_pairs
from workflows.gitops.appliers.model import Applier
from workflows.gitops.objects import APPLIER_KINDS, Object, ObjectKey
from workflows.manifests.argocd import ARGO_CD_CONFIG_MAP

_SINGLETON_KINDS = {
    *APPLIER_KINDS,
    (CLUSTER.group, CLUSTER.name),
    (WORKFLOW_TEMPLATE_KIND.group, WORKFLOW_TEMPLATE_KIND.name),
    ("", "ConfigMap"),
}
"""The kinds that a management cluster never defines twice under one name. Among ConfigMaps, only argocd-cm counts."""
_MANAGEMENT_CLUSTER = ""  # the destination that stands for the management cluster itself


class _DeployedObject(NamedTuple):
    destination: str  # the ID of the cluster
    key: ObjectKey


DefinitionPaths = dict[_DeployedObject, str]  # the kustomization folder or the file that defines each object


@dataclass(frozen=True, eq=False)
class RootApplier:
    """A top-level Application or Kustomization, which a user applies by hand."""

    manifest: Object
    folder: str
    entry_point_path: str  # the file or kustomization folder that a user passes to `kubectl apply`
    appliers: list[Applier]  # itself, and all those that it deploys directly or indirectly
    has_children: bool  # whether it deploys further Applications, Kustomizations or HelmReleases


def assign_management_clusters(roots: list[RootApplier]) -> dict[RootApplier, str]:
    """Map each root to the ID of its management cluster, which is "" if the clusters cannot be distinguished."""
    has_several_clusters = _span_several_clusters(roots)
    roots_by_folder = group_pairs((root.folder if has_several_clusters else "", root) for root in roots)

    cluster_by_root: dict[RootApplier, str] = {}
    for folder, roots_in_folder in roots_by_folder.items():
        roots_by_entry_point = group_pairs((root.entry_point_path, root) for root in roots_in_folder)
        for entry_point, cluster_id in _cluster_ids(folder, roots_by_entry_point).items():
            cluster_by_root |= dict.fromkeys(roots_by_entry_point[entry_point], cluster_id)
    return cluster_by_root


def _span_several_clusters(roots: list[RootApplier]) -> bool:
    """Return whether the roots belong to more than one management cluster.

    That is assumed if two of them have the same name, or if more than one folder holds an app-of-apps (one that deploys
    further Applications or Kustomizations).
    """
    keys = {root.manifest.key for root in roots}
    has_duplicate_names = len(keys) < len(roots)
    app_of_apps_folders = {root.folder for root in roots if root.has_children}
    return has_duplicate_names or len(app_of_apps_folders) > 1


def _cluster_ids(folder: str, roots_by_entry_point: dict[str, list[RootApplier]]) -> dict[str, str]:
    """Map each entry point in `folder` to an ID of its guessed management cluster.

    The repository does not name these clusters. The first cluster's ID is the folder's name, so it stays the same when
    a second cluster is added.
    """
    if len(roots_by_entry_point) == 1:
        return dict.fromkeys(roots_by_entry_point, folder)
    all_definitions = {}
    for entry_point, roots in sorted(roots_by_entry_point.items()):
        all_definitions[entry_point] = dict(_definitions(roots))
    if not _have_clashing_singletons(list(all_definitions.values())):
        return dict.fromkeys(roots_by_entry_point, folder)
    return _separate_clashes(folder, all_definitions)


def _separate_clashes(folder: str, all_definitions: dict[str, DefinitionPaths]) -> dict[str, str]:
    """Map each entry point to the first cluster that has none of its objects, or else to a new one named after it.

    For example, if apps/north.yaml and apps/south.yaml clash, their clusters are "apps" and "apps/south.yaml".
    """
    clusters: dict[str, set[_DeployedObject]] = {folder: set()}
    cluster_ids = {}
    for entry_point, objects in all_definitions.items():
        without_clash = (cluster_id for cluster_id, existing in clusters.items() if existing.isdisjoint(objects))
        cluster_ids[entry_point] = next(without_clash, entry_point)
        clusters.setdefault(cluster_ids[entry_point], set()).update(objects)
    return cluster_ids


def _definitions(roots: list[RootApplier]) -> Iterator[tuple[_DeployedObject, str]]:
    """Yield the roots and the objects that they deploy, each with the path that defines it.

    Only singletons and the kinds that `verify` checks are included.
    """
    for root in roots:
        yield _DeployedObject(destination=_MANAGEMENT_CLUSTER, key=root.manifest.key), root.entry_point_path
        for applier in root.appliers:
            if not applier.is_suspended:
                yield from _applier_definitions(applier)


def _applier_definitions(applier: Applier) -> Iterator[tuple[_DeployedObject, str]]:
    for build in applier.builds:
        is_kustomization = bool(build.kustomize_folders)
        for item in build.objects:
            if item.is_checked_kind or _is_singleton(item.key):
                path = build.folder if is_kustomization else item.file_path
                yield _DeployedObject(applier.destination_cluster_id, applier.object_key(item)), path


def _have_clashing_singletons(all_definitions: list[DefinitionPaths]) -> bool:
    """Return whether two entry points take the same singleton from different paths."""
    first_paths: DefinitionPaths = {}
    for definitions in all_definitions:
        for deployed, path in definitions.items():
            if _is_singleton(deployed.key):
                first_path = first_paths.setdefault(deployed, path)
                if path != first_path:
                    return True
    return False


def _is_singleton(key: ObjectKey) -> bool:
    group, kind, _, name = key
    if kind == "ConfigMap" and name != ARGO_CD_CONFIG_MAP:
        return False
    return (group, kind) in _SINGLETON_KINDS
