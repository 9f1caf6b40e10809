"""Detect a new or edited pool or template that the API server rejects, or that its controller can never satisfy."""

from collections.abc import Iterator

from workflows.verify.edits.schema import Objection
from workflows.verify.edits.values import at
from workflows.verify.edits.webhooks import objections
from workflows.verify.findings import Finding, finding, warning
from workflows.verify.objects import Object
from workflows.verify.rules.changes import both
from workflows.verify.rules.groups import old_shapes
from workflows.verify.tree import Tree


def rejected(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Yield a finding for each reason why a CRD's schema or a webhook would reject a new or edited object."""
    earlier = {(id(applier), id(item)): old for (applier, item), (_, old) in both(tree, before)}
    for applier, item in tree.judged:
        if not item.judged or any(old_shapes(item)):  # a separate rule reports a field of another API version
            continue
        old = earlier.get((id(applier), id(item)))
        for objection in objections(item, old):
            yield reported(item, objection)


def endless(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Yield an error for each new empty list in the configuration of a Talos control plane.

    The list is dropped when a machine's TalosConfig is stored. The provider then finds that the new machine differs
    from the control plane, and replaces it again, without end.
    """
    for (_, item), (_, old) in both(tree, before):
        if not item.adapter or not item.adapter.uses_talos:
            continue

        config_path = item.adapter.config_path
        for key, node in item.root.entries(*config_path).items():
            if node.value == [] and at(old.plain, *config_path, key) != []:
                text = f"{key} is an empty list: the provider would replace every machine again and again; leave it out"
                yield finding("talos-patch", item, node.place, text)


def reported(item: Object, objection: Objection) -> Finding:
    place = item.place(*objection.path)
    if objection.is_certain:
        return finding(objection.rule, item, place, f"{objection}: the API server rejects the object")
    return warning(objection.rule, item, place, f"{objection}: the API server may reject the object")
