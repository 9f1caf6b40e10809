"""Report the edits of pools whose effect depends on the cluster, so that `plan` cannot tell it from the manifests."""

from collections.abc import Iterator

from guards.kube.access import CLUSTER
from workflows.plan.changes import Place, place_of
from workflows.verify.edits.effect import Effect, of_a_release
from workflows.verify.edits.webhooks import objections
from workflows.verify.findings import Finding, warning
from workflows.verify.rules.changes import both
from workflows.verify.rules.groups import old_shapes
from workflows.verify.rules.rejected import reported
from workflows.verify.tree import Tree


def doubts(after: Tree, before: Tree) -> Iterator[tuple[Place, Finding]]:
    for pair in (each for each in both(after, before) if each.was[1].is_pool or each.was[1].is_a(CLUSTER)):
        (applier, item), (_, old) = pair
        found = pair.consequences if item.is_pool else list(of_a_release(item, old))
        if not any(each.effect is Effect.REPLACES for each in found):
            for each in (one for one in found if one.effect is Effect.MAY_REPLACE):
                yield place_of(after, (applier, item)), warning("unread", item, item.place(*each.path), each.text)
        for objection in () if any(old_shapes(item)) else objections(item, old):
            if not objection.is_certain:
                yield place_of(after, (applier, item)), reported(item, objection)
