"""Detect edits to immutable Cluster API templates, by comparing the repository's manifests with an earlier commit."""

from collections.abc import Iterator

from guards.kube.capi.control_planes.registry import ADAPTERS
from workflows.verify import shell
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Finding, finding
from workflows.verify.objects import Key, Object, grouped, same_namespace
from workflows.verify.tree import Applied, Tree
from workflows.yamls.located import Node, Place

TEMPLATES = {
    *(each.template for each in ADAPTERS),
    *(each.bootstrap_template for each in ADAPTERS if each.immutable_bootstrap),
}
METADATA = "spec.template.metadata"
"""The field path that may change in any Cluster API template.

Cluster API's provider contract makes only `spec.template.spec` immutable.
"""
DATA = "Metal3DataTemplate"
"""The Metal3 template for a machine's data. Its webhook rejects changes to metaData and networkData."""
IN_PLACE = {
    "Metal3MachineTemplate": ("spec.nodeReuse", "spec.template.spec.automatedCleaningMode"),
    DATA: ("spec.clusterName", "spec.templateReference"),
}
"""The fields of an infrastructure template that may be edited without creating a new template, by kind.

Metadata may always be edited. Metal3 applies edits of `automatedCleaningMode` and `nodeReuse` (which allows a rollout
without a spare machine) to existing machines.
"""


def immutable(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Yield an error for each immutable Cluster API template that was edited since the commit `since`.

    The provider's webhook rejects such a change; without a webhook, old and new machines would differ silently.
    """
    for (_, item), (_, old) in both(tree, before):
        if change := refused(item, old):
            field, place = change
            text = f"{field} differs from {since}, must not: the object is immutable; give it a new name"
            yield finding("immutable", item, place, text, next=diff(since, place))


def refused(item: Object, old: Object) -> tuple[str, Place] | None:
    """Return the path and location of the first changed immutable field of a template, or None."""
    if not any(map(item.is_a, TEMPLATES)) and not item.is_machine_template and item.kind != DATA:
        return None
    allowed = (METADATA, *IN_PLACE.get(item.kind, ()))
    return next((each for each in differences(item, old) if not each[0].startswith(allowed)), None)


def differences(item: Object, old: Object) -> Iterator[tuple[str, Place]]:
    """Yield the path and location of each spec field that differs between two objects."""
    return _differences(item.root.at("spec"), old.root.at("spec"), "spec", item.place("spec"))


def diff(since: str, place: Place) -> str:
    from_there = "" if since == "HEAD" else "--merge-base "  # ignore later commits on the base branch
    return f"git diff {from_there}{shell.word(since)} -- {shell.path(place.path)}"


def both(tree: Tree, before: Tree) -> Iterator[tuple[Applied, Applied]]:
    """Yield (new, old) for each object that also exists in the earlier commit.

    Separate installations may reuse a name, so objects are first paired by file and by the Application or Kustomization
    that applies them. An object that has moved is paired by name. A namespace that was only made explicit does not
    count as a difference.
    """
    was = {_where(*each): each for each in before.applied}
    is_ = {_where(*each) for each in tree.applied}
    left = grouped(((old.group, old.kind, old.name), (by, old)) for at, (by, old) in was.items() if at not in is_)
    for applier, item in tree.judged:
        where = _where(applier, item)
        others = left.get((item.group, item.kind, item.name), [])
        moved = (each for each in others if same_namespace(_where(*each)[2][2], where[2][2]))
        if old := was.get(where) or max(moved, key=lambda each: each[1].path == item.path, default=None):
            yield (applier, item), old


def _where(applier: Applier, item: Object) -> tuple[str, str, Key]:
    return applier.identity, item.path, applier.key(item)


def _differences(new: Node | None, old: Node | None, field: str, place: Place) -> Iterator[tuple[str, Place]]:
    """Yield the path and location of each difference. Values are omitted because they may be secret."""
    if new is None or old is None or type(new.value) is not type(old.value):
        both_absent = (new is None or new.value is None) and (old is None or old.value is None)
        if not both_absent:
            yield field, new.place if new else place
    elif isinstance(new.value, dict):
        for key in (*new.value, *(key for key in old.value if key not in new.value)):
            yield from _differences(new.value.get(key), old.value.get(key), f"{field}.{key}", new.place)
    elif isinstance(new.value, list):
        for i, (one, other) in enumerate(zip(new.value, old.value, strict=False)):
            yield from _differences(one, other, f"{field}[{i}]", new.place)
        if len(new.value) != len(old.value):
            yield field, new.place
    elif new.value != old.value:
        yield field, new.place
