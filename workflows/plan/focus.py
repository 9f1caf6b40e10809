"""Select the manifests in a git repository that one cluster's rollout depends on.

`plan` validates only those. Problems in all other manifests are left for `verify` to report.
"""

from collections.abc import Iterable, Iterator
from copy import copy

from guards.kube.access import CLUSTER, MACHINE_HEALTH_CHECK
from workflows.plan.changes import Place, place_of
from workflows.verify.objects import grouped, same_namespace
from workflows.verify.rules import topology
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import referred
from workflows.verify.tree import Applied, Tree


def focused(tree: Tree, places: Iterable[Place]) -> Iterator[tuple[Place, Tree]]:
    """Yield each cluster in `places` with a copy of the parsed repository `tree` that limits validation to that
    cluster.

    The copy selects the cluster's own objects, its ClusterClass and its templates.
    """
    members = (each for each in tree.judged if has_machines(each[1]) or each[1].is_a(MACHINE_HEALTH_CHECK))
    by_place = grouped((place_of(tree, each), each) for each in members)
    for place in places:
        own = [each for other, found in by_place.items() if _may_be(place, other) for each in found]
        own += [found for each in own for found in _class_of(tree, each)]
        part = copy(tree)  # keeps the indexes
        part.comparisons = []
        part.judged = list({id(found[1]): found for each in own for found in (each, *referred(tree, *each))}.values())
        part.subjects = list(dict.fromkeys(applier for applier, _ in part.judged))
        yield place, part


def _may_be(one: Place, other: Place) -> bool:
    """Return whether two cluster identities may refer to the same cluster.

    One without a cluster name matches any cluster in its namespace.
    """
    is_named = one.cluster == other.cluster or "" in (one.cluster, other.cluster)
    return is_named and one.realm == other.realm and same_namespace(one.namespace, other.namespace)


def _class_of(tree: Tree, applied: Applied) -> list[Applied]:
    found = topology.class_of(tree, *applied) if applied[1].is_a(CLUSTER) else None
    return tree.meant(applied[0], found.name, lambda item: item is found)[:1] if found else []
