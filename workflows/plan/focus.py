"""Select the manifests in a git repository that one cluster's rollout depends on.

`plan` validates only those. Problems in all other manifests are left for `verify` to report.
"""

from collections.abc import Iterable, Iterator
from copy import copy

from guards.kube.access import CLUSTER, MACHINE_HEALTH_CHECK
from workflows.plan.changes import Place, place_of
from workflows.verify.objects import same_namespace
from workflows.verify.rules import topology
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import referred
from workflows.verify.tree import Applied, Tree


def focused(tree: Tree, cluster_keys: Iterable[Place]) -> Iterator[tuple[Place, Tree]]:
    """Yield each cluster in `cluster_keys` with a copy of `tree` that limits validation to that cluster.

    The copy selects the cluster's own objects, its ClusterClass and its templates.
    """
    objects_by_cluster: dict[Place, list[Applied]] = {}
    for applier, item in tree.judged:
        if has_machines(item) or item.is_a(MACHINE_HEALTH_CHECK):
            objects_by_cluster.setdefault(place_of(tree, (applier, item)), []).append((applier, item))

    for cluster_key in cluster_keys:
        members = []
        for other_key, objects in objects_by_cluster.items():
            if _may_be_same_cluster(cluster_key, other_key):
                members += objects

        # A shallow copy can still resolve references in the whole repository, but rules examine only its selection.
        cluster_tree = copy(tree)
        cluster_tree.comparisons = []
        cluster_tree.judged = _with_dependencies(tree, members)
        cluster_tree.subjects = list(dict.fromkeys(applier for applier, _ in cluster_tree.judged))
        yield cluster_key, cluster_tree


def _with_dependencies(tree: Tree, members: list[Applied]) -> list[Applied]:
    """Return the objects, their ClusterClasses, and what either refers to. Each object appears once."""
    classes = []
    for member in members:
        classes += _class_of(tree, member)

    selected = {}
    for member in members + classes:
        for applier, item in (member, *referred(tree, *member)):
            selected[id(item)] = (applier, item)
    return list(selected.values())


def _class_of(tree: Tree, applied: Applied) -> list[Applied]:
    """Return a Cluster's ClusterClass as a list of one. Empty for other objects, or if the class is absent."""
    applier, item = applied
    if not item.is_a(CLUSTER):
        return []
    cluster_class = topology.class_of(tree, applier, item)
    if cluster_class is None:
        return []
    return tree.meant(applier, cluster_class.name, lambda candidate: candidate is cluster_class)[:1]


def _may_be_same_cluster(first: Place, second: Place) -> bool:
    """Return whether two cluster identities may refer to the same cluster.

    One without a cluster name matches any cluster in its namespace.
    """
    names_match = first.cluster == second.cluster or "" in (first.cluster, second.cluster)
    return names_match and first.realm == second.realm and same_namespace(first.namespace, second.namespace)
