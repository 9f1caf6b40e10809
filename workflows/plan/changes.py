"""Detection of the pools whose machines are replaced between two git trees, and of the fields that cause it."""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from guards.core.model import Pool
from guards.kube.access import CLUSTER
from guards.kube.capi.rows import skipped_checks
from workflows.plan.classes import of_class
from workflows.plan.commit import Change
from workflows.verify.edits.effect import Effect, field_name, version_of
from workflows.verify.objects import Object
from workflows.verify.rules import changes, pools
from workflows.verify.rules.class_changes import Seen
from workflows.verify.rules.pairs import cluster_name
from workflows.verify.rules.references import referred
from workflows.verify.tree import Applied, Pair, Tree


@dataclass(frozen=True, slots=True, order=True)
class Place:
    """The identity of a Cluster in a GitOps repository.

    `realm` identifies the management cluster that the manifest is applied to, because two management clusters may each
    have a Cluster with the same namespace and name.
    """

    realm: str
    namespace: str
    cluster: str


ANYWHERE = Place("", "", "")
"""Stands for every cluster, if a change belongs to no particular one."""


def rolled(after: Tree, before: Tree) -> dict[Place, list[Change]]:
    """Return the pools whose machines the change from `before` to `after` would replace, grouped by cluster.

    Raises Malformed.
    """
    found: dict[Place, list[Change]] = {}
    for pair in changes.both(after, before):
        (applier, item), (had, old) = pair
        if item.is_empty or old.is_empty:
            continue
        if item.is_pool and (why := tuple(dict.fromkeys(_why(after, before, pair)))):
            place = place_of(after, (applier, item))
            change = Change(place.cluster, place.namespace, written(item), version_of(old), why)
            found.setdefault(place, []).append(change)
        elif item.is_a(CLUSTER) and (made := of_class(Seen(after, applier, item), Seen(before, had, old))):
            found.setdefault(place_of(after, (applier, item)), []).extend(made)
    return found


def place_of(tree: Tree, applied: Applied) -> Place:
    applier, item = applied
    return Place(applier.realm, item.namespace or applier.namespace, cluster_name(tree, applied))


def written(item: Object) -> Pool:
    return replace(
        pools.written(item),
        kind=item.kind,
        name=item.name,
        version=version_of(item),
        skipped_checks=skipped_checks(item.plain),
    )


def _why(after: Tree, before: Tree, pair: Pair) -> Iterator[str]:
    yield from (each.text for each in pair.consequences if each.effect is Effect.REPLACES)
    for new, former in renamed(after, before, *pair):
        yield from (f"{new.kind} {field_name(path)}" for path in changes.edited(new, former))


def renamed(after: Tree, before: Tree, now: Applied, was: Applied) -> Iterator[tuple[Object, Object]]:
    """Yield each template that a pool now references under a new name, with the old template."""
    earlier = {each.kind: each for _, each in referred(before, *was) if not each.is_a(CLUSTER)}
    for _, each in referred(after, *now):
        if each.kind in earlier and each.name != earlier[each.kind].name:
            yield each, earlier[each.kind]
