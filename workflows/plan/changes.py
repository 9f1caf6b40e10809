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


ANYWHERE = Place(realm="", namespace="", cluster="")
"""Stands for every cluster, if a change belongs to no particular one."""


def rolled(after: Tree, before: Tree) -> dict[Place, list[Change]]:
    """Return the pools whose machines the change from `before` to `after` would replace, grouped by cluster.

    Raises Malformed.
    """
    by_cluster: dict[Place, list[Change]] = {}
    for pair in changes.both(after, before):
        for change in _changes_of(after, before, pair):
            by_cluster.setdefault(place_of(after, pair.now), []).append(change)
    return by_cluster


def _changes_of(after: Tree, before: Tree, pair: Pair) -> Iterator[Change]:
    """Yield the rollouts that one edited object causes: a pool's own, or those of a Cluster's topology."""
    _, new = pair.now
    _, old = pair.was
    if new.is_empty or old.is_empty:
        return

    if new.is_pool:
        reasons = tuple(dict.fromkeys(_replacement_reasons(after, before, pair)))
        if reasons:
            cluster_key = place_of(after, pair.now)
            yield Change(
                cluster=cluster_key.cluster,
                namespace=cluster_key.namespace,
                pool=_as_pool(new),
                before=version_of(old),
                why=reasons,
            )
    elif new.is_a(CLUSTER):
        yield from of_class(Seen(after, *pair.now), Seen(before, *pair.was))


def place_of(tree: Tree, applied: Applied) -> Place:
    """Return the Cluster to which an object belongs."""
    applier, item = applied
    return Place(
        realm=applier.realm, namespace=item.namespace or applier.namespace, cluster=cluster_name(tree, applied)
    )


def _as_pool(item: Object) -> Pool:
    """Convert a pool's manifest to the model that the rollout rules use."""
    return replace(
        pools.written(item),
        kind=item.kind,
        name=item.name,
        version=version_of(item),
        skipped_checks=skipped_checks(item.plain),
    )


def _replacement_reasons(after: Tree, before: Tree, pair: Pair) -> Iterator[str]:
    """Yield each change that replaces the pool's machines, including the fields in which a renamed template differs."""
    for consequence in pair.consequences:
        if consequence.effect is Effect.REPLACES:
            yield consequence.text
    for new, old in renamed_templates(after, before, pair):
        for path in changes.edited(new, old):
            yield f"{new.kind} {field_name(path)}"


def renamed_templates(after: Tree, before: Tree, pair: Pair) -> Iterator[tuple[Object, Object]]:
    """Yield each template that a pool now references under a new name, with the old template."""
    old_by_kind = {old.kind: old for _, old in referred(before, *pair.was) if not old.is_a(CLUSTER)}
    for _, new in referred(after, *pair.now):
        old = old_by_kind.get(new.kind)
        if old is not None and new.name != old.name:
            yield new, old
