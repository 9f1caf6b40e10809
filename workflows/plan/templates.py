"""Detection of bootstrap and infrastructure templates that a pool references but that the git repository does not
apply.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace

from guards.core.wording import few
from guards.kube.access import CLUSTER
from guards.shared.preconditions import how_to_waive, is_waived
from workflows.plan.changes import Place, place_of
from workflows.plan.enforced import names_in
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Finding, Level, finding
from workflows.verify.inputs import is_incomplete
from workflows.verify.objects import Object, same_namespace
from workflows.verify.rules import topology
from workflows.verify.rules.changes import both
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import Reference, not_checked, references_of
from workflows.verify.tree import PLACEHOLDER, Applied, Tree

RULE = "missing-template"
"""The rule ID reported for a missing template. A run uses the same ID when it checks the live objects."""


@dataclass(frozen=True, slots=True)
class Missing:
    place: Place
    reference: Reference
    finding: Finding
    """The problem to report: an error if the template is clearly missing from the repository, or a warning if it may be
    applied from elsewhere.
    """
    is_new: bool
    """True if the previewed commits caused the problem, by adding the reference or removing the template."""


@dataclass(frozen=True, slots=True)
class _Used:
    """A template that a pool refers to: its API group, and the Applications or Kustomizations that deploy it."""

    group: str
    owners: list[Applier]


def missing_templates(after: Tree, before: Tree, rolling: Collection[Place]) -> Iterator[Missing]:
    """Yield the templates that a pool refers to but that are missing from the repository after the planned change.

    For clusters that will roll out (`rolling`), yield every missing template. For other clusters, yield only those that
    were not already missing before the change.
    """
    earlier = {(id(applier), id(item)): old for (applier, item), old in both(after, before)}
    for applier, item in (each for each in after.judged if has_machines(each[1])):
        place, old = place_of(after, (applier, item)), earlier.get((id(applier), id(item)))
        previous = _used_templates(before, old) if old else {}
        current = {str(each): each for each in _templates(after, (applier, item))}
        for name, reference in current.items():
            is_new = name not in previous or bool(previous[name].owners)
            if not _owners(after, applier, reference) and (is_new or place in rolling):
                replaced = [each.owners for each in _predecessors(reference, previous, current)]
                found = _finding(after, reference, is_evident=_is_evident(after, applier, reference, replaced))
                if is_waived(names_in(after, place, "waive"), RULE, reference.name):
                    found = replace(found, level=Level.WARNING, text=f"waived: {found.text}")
                yield Missing(place, reference, found, is_new)


def _used_templates(tree: Tree, applied: Applied) -> dict[str, _Used]:
    return {str(each): _Used(each.group, _owners(tree, applied[0], each)) for each in _templates(tree, applied)}


def _predecessors(reference: Reference, previous: Mapping[str, _Used], current: Mapping[str, Reference]) -> list[_Used]:
    """Return the templates of the earlier commit that the template `reference` may have replaced.

    Bootstrap and infrastructure templates are matched separately, because they may be kept in different repositories.
    """
    if str(reference) in previous:
        return [previous[str(reference)]]
    other_groups = {each.group for each in current.values()} - {reference.group}
    return [each for key, each in previous.items() if key not in current and each.group not in other_groups]


def _templates(tree: Tree, applied: Applied) -> list[Reference]:
    """Return the references to bootstrap and infrastructure templates in a pool's manifest.

    If the manifest is a Cluster, return the template references in its ClusterClass.
    """
    applier, item = applied
    source = topology.class_of(tree, applier, item) if item.is_a(CLUSTER) else item
    found = (each for each in (references_of(source) if source else ()) if each.kind != CLUSTER.name)
    return [replace(each, namespace=each.namespace or applier.namespace) for each in found]


def _owners(tree: Tree, applier: Applier, reference: Reference) -> list[Applier]:
    return [owner for owner, _ in tree.meant(applier, reference.name, reference.means)]


def _is_evident(tree: Tree, applier: Applier, reference: Reference, replaced: list[list[Applier]]) -> bool:
    """Return whether a template that the repository lacks is certainly missing, rather than deployed from elsewhere.

    This requires that the pool's templates are normally kept in this repository, and that all their sources were read.
    `replaced` holds the Applications or Kustomizations that deployed the pool's earlier templates.
    """
    former = {owner.identity for owners in replaced for owner in owners}
    sources = [applier, *(each for each in tree.appliers if each.identity in former)]
    if PLACEHOLDER in reference.name or any(is_incomplete(each) for each in sources):
        return False
    return bool(former) or any(_is_alike(reference, item) for item in applier.objects)


def _is_alike(reference: Reference, item: Object) -> bool:
    return reference.is_kind_of(item) and same_namespace(reference.namespace, item.namespace)


def _finding(tree: Tree, reference: Reference, *, is_evident: bool) -> Finding:
    if is_evident:
        there = sorted({item.name for each, item in tree.applied if each.reached and _is_alike(reference, item)})
        text = f"refers to {reference}, which this tree does not apply, so no new machine can be created"
        text += f"; it applies {few(there, 4)}" if there else ""
        text += "; correct the name, or add the template and list its file in the kustomization, if there is one"
        return finding(RULE, reference.of, reference.place, f"{text}; or {how_to_waive(RULE, reference.name)}")
    return not_checked(reference, "it may be applied from outside this tree")
