"""Detect edits to immutable Cluster API templates, by comparing the repository's manifests with an earlier commit."""

from collections import Counter
from collections.abc import Iterator

from guards.kube.access import TALOS_CONFIG_TEMPLATE
from guards.kube.capi.control_planes.registry import ADAPTERS
from workflows.verify import shell
from workflows.verify.edits.kubeadm import about_the_order, by_name
from workflows.verify.edits.stored import KUBEADM_CONFIG, comparable
from workflows.verify.edits.values import Path, at, differing, dotted, seconds
from workflows.verify.findings import Finding, finding, warning
from workflows.verify.objects import Object, grouped, same_namespace
from workflows.verify.tree import Applied, Pair, Tree
from workflows.yamls.located import Place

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

    The provider's webhook rejects such a change; without a webhook, old and new machines would differ silently. A new
    name replaces machines, so it is advised only if the content is known to differ.
    """
    for (_, item), (_, old) in both(tree, before):
        paths = refused(item, old)
        for path in [each for each in paths if _is_certain(item, old, each)][:1]:
            place = item.place(*path)
            text = f"{dotted(path)} differs from {since}: an edit of a template is rejected, or reaches no existing"
            text += " machine; give it a new name"
            if item.kind in KUBEADM_CONFIG and not by_name(comparable(item, old), comparable(old), path[1:]):
                text = f"{about_the_order(path, old.version)}, or the API server rejects the template"
            yield finding("immutable", item, place, text, next=diff(since, place))
            paths = []
        for path in paths[:1]:
            place = item.place(*path)
            text = f"{dotted(path)} is written differently than at {since}: the object is immutable, so the API server"
            text += (
                " rejects it unless its provider takes both for the same; try it with kubectl apply --dry-run=server"
            )
            yield warning("immutable", item, place, text, next=diff(since, place))


def is_immutable(item: Object) -> bool:
    return any(map(item.is_a, TEMPLATES)) or item.is_machine_template or item.kind == DATA


def refused(item: Object, old: Object) -> list[Path]:
    """Return the changed fields of a template that must not change."""
    allowed = (METADATA, *IN_PLACE.get(item.kind, ()))
    return [each for each in edited(item, old) if not dotted(each).startswith(allowed)] if is_immutable(item) else []


def edited(template: Object, old: Object) -> list[Path]:
    """Return the paths at which the content of two templates differs, whatever their API versions."""
    return list(differing(comparable(template, old), comparable(old), ("spec",)))


def _is_certain(item: Object, old: Object, path: Path) -> bool:
    """Return whether a difference outlasts the conversion between API versions and the provider's Go types."""
    if item.kind in KUBEADM_CONFIG and dotted(path).startswith(dotted(("spec", *KUBEADM_CONFIG[item.kind]))):
        return True
    now, was = (at(each.plain, *path) for each in (item, old))
    if isinstance(now, str) and isinstance(was, str):
        same_group = path[-1] == "apiVersion" and now.rpartition("/")[0] == was.rpartition("/")[0]
        if same_group or seconds(now) == seconds(was):
            return False
    if item.version != old.version:  # a field may have moved, or changed its shape
        return isinstance(now, str | int) and type(now) is type(was)
    return item.kind == TALOS_CONFIG_TEMPLATE.name or not (_is_zero(now) and _is_zero(was))


def _is_zero(value: object) -> bool:
    return all(map(_is_zero, value.values())) if isinstance(value, dict) else not seconds(value)


def differences(item: Object, old: Object) -> Iterator[tuple[str, Place]]:
    """Yield the path and location of each spec field that is written differently in two objects."""
    for path in differing(at(item.plain, "spec"), at(old.plain, "spec"), ("spec",)):
        yield dotted(path), item.place(*path)


def diff(since: str, place: Place) -> str:
    from_there = "" if since == "HEAD" else "--merge-base "  # ignore later commits on the base branch
    return f"git diff {from_there}{shell.word(since)} -- {shell.path(place.path)}"


def both(tree: Tree, before: Tree) -> list[Pair]:
    """Return each object that also exists in the earlier commit. All rules share the result."""
    for earlier, pairs in tree.comparisons:
        if earlier is before:
            return pairs
    pairs = list(_paired(tree, before))
    tree.comparisons.append((before, pairs))
    return pairs


def _paired(tree: Tree, before: Tree) -> Iterator[Pair]:
    """Separate installations may reuse a name, so objects are first paired by file and by the Application or
    Kustomization that applies them.

    An object that has moved is paired by name. A namespace that was only made explicit does not count as a difference.
    """
    was = dict(_located(before))
    now = dict(_located(tree))
    subjects = set(tree.subjects)
    left = grouped(((old.group, old.kind, old.name), (by, old)) for key, (by, old) in was.items() if key not in now)
    for where, (applier, item) in now.items():
        if applier not in subjects:
            continue
        others = left.get((item.group, item.kind, item.name), [])
        moved = (each for each in others if same_namespace(each[0].key(each[1])[2], applier.key(item)[2]))
        if old := was.get(where) or max(moved, key=lambda each: each[1].path == item.path, default=None):
            yield Pair((applier, item), old)


def _located(tree: Tree) -> Iterator[tuple[object, Applied]]:
    """Yield each object with a key that is unique. One applier's manifest may be used for several clusters."""
    seen = Counter[object]()
    for applier, item in tree.applied:
        where = applier.identity, item.path, applier.key(item)
        seen[where] += 1
        yield (where, seen[where]), (applier, item)
