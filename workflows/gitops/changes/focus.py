"""Select the manifests in a git repository that one cluster's rollout depends on.

An old problem prevents a rollout only if it is in one of those.
"""

from collections.abc import Iterable, Iterator
from copy import copy

from guards.kube.access import CLUSTER, MACHINE_HEALTH_CHECK
from workflows.gitops.clusters import topology
from workflows.gitops.clusters.pairs import ClusterKey, cluster_key_of
from workflows.gitops.clusters.references import resolve_references
from workflows.gitops.objects import may_be_same_namespace
from workflows.gitops.rules.pruned import has_machines
from workflows.gitops.tree import AppliedObject, Tree


def split_by_cluster(tree: Tree, cluster_keys: Iterable[ClusterKey]) -> Iterator[tuple[ClusterKey, Tree]]:
    """Yield each cluster in `cluster_keys` with a copy of `tree` that limits validation to that cluster.

    The copy selects the cluster's own objects, its ClusterClass and its templates.
    """
    objects_by_cluster: dict[ClusterKey, list[AppliedObject]] = {}
    for applier, manifest in tree.checked_objects:
        if has_machines(manifest) or manifest.is_kind(MACHINE_HEALTH_CHECK):
            member = (applier, manifest)
            objects_by_cluster.setdefault(cluster_key_of(tree, member), []).append(member)

    for cluster_key in cluster_keys:
        members = []
        for other_key, objects in objects_by_cluster.items():
            if _may_be_same_cluster(cluster_key, other_key):
                members += objects

        # A shallow copy can still resolve references in the whole repository, but rules examine only its selection.
        cluster_tree = copy(tree)
        cluster_tree.comparison_cache = []
        cluster_tree.checked_objects = _with_dependencies(tree, members)
        cluster_tree.checked_appliers = list(dict.fromkeys(applier for applier, _ in cluster_tree.checked_objects))
        yield cluster_key, cluster_tree


def _with_dependencies(tree: Tree, members: list[AppliedObject]) -> list[AppliedObject]:
    """Return the objects, their ClusterClasses, and what either refers to. Each object appears once."""
    classes = []
    for member in members:
        if cluster_class := _class_of(tree, member):
            classes.append(cluster_class)

    selected = {}
    for member in members + classes:
        for applier, manifest in (member, *resolve_references(tree, *member)):
            selected[id(manifest)] = (applier, manifest)
    return list(selected.values())


def _class_of(tree: Tree, member: AppliedObject) -> AppliedObject | None:
    """Return a Cluster's ClusterClass with its applier. None for other objects, or if the class is absent."""
    applier, manifest = member
    if not manifest.is_kind(CLUSTER):
        return None
    cluster_class = topology.find_cluster_class(tree, applier, manifest)
    if cluster_class is None:
        return None
    matches = tree.resolve_reference(applier, cluster_class.name, lambda candidate: candidate is cluster_class)
    return matches[0] if matches else None


def _may_be_same_cluster(first: ClusterKey, second: ClusterKey) -> bool:
    """Return whether two cluster identities may refer to the same cluster.

    One without a cluster name matches any cluster in its namespace.
    """
    if first.destination != second.destination:  # they belong to different management clusters
        return False
    if first.cluster_name and second.cluster_name and first.cluster_name != second.cluster_name:
        return False
    return may_be_same_namespace(first.namespace, second.namespace)
