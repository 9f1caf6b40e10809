"""Report the edits of pools whose effect depends on the cluster, so that `plan` cannot tell it from the manifests."""

from collections.abc import Iterator

from workflows.plan.changes import Place, place_of
from workflows.verify.edits.effect import Effect, consequences
from workflows.verify.findings import Finding, warning
from workflows.verify.rules.changes import both
from workflows.verify.rules.rejected import objected, reported
from workflows.verify.tree import Tree


def doubts(after: Tree, before: Tree) -> Iterator[tuple[Place, Finding]]:
    for (applier, item), (_, old) in both(after, before):
        found = consequences(item, old) if item.is_pool else []
        if not any(each.effect is Effect.REPLACES for each in found):
            for each in (one for one in found if one.effect is Effect.MAY_REPLACE):
                yield place_of(after, (applier, item)), warning("unread", item, item.place(*each.path), each.text)
    for (applier, item), objection in objected(after, before):
        if item.is_pool and not objection.is_certain:
            yield place_of(after, (applier, item)), reported(item, objection)
