"""Find the objects in a repository that protect a cluster from deletion.

The `protect` setting is exported as admission policies, their bindings and labels on the RolloutPermit. They are looked
up in the management cluster to which `applier`, an Argo CD Application, Flux object or folder, deploys.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.shared.naming import GATE_DISABLED, GATE_LABEL, permit_name
from guards.shared.strict import SCALE_DOWN_STEP_LABEL
from workflows.manifests.admission import deletion, protection
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import Object, may_be_same_namespace
from workflows.verify.rules.removed_objects import NAMESPACE_KIND, is_same_cluster
from workflows.verify.tree import AppliedObject, Tree, name_of


class Safeguard(NamedTuple):
    """One part of a cluster's protection, in a form that can be compared between two commits."""

    applier_identity: str
    kind: str
    name_or_label: str


def find_protection(tree: Tree, applier: Applier, item: Object, cluster: str) -> set[Safeguard]:
    """Return the policies, bindings and RolloutPermit labels that implement a cluster's `protect` setting."""
    namespace = item.namespace or applier.default_namespace or "default"
    if _is_gate_disabled(tree, applier, namespace):
        return set()

    labels = set(_find_permit_labels(tree, applier, namespace, cluster))
    bindings = _find_by_name(tree, applier, protection.binding_name(namespace, cluster))
    if not labels and not bindings:
        return set()  # the policies serve the whole namespace, so alone they show nothing about this cluster

    policies = _find_by_name(tree, applier, protection.policy_name(namespace), deletion.policy_name(namespace))
    return labels | {Safeguard(owner.identity, found.kind, found.name) for owner, found in bindings + policies}


def _is_gate_disabled(tree: Tree, applier: Applier, namespace: str) -> bool:
    return any(
        (manifest.group, manifest.kind) == NAMESPACE_KIND and manifest.label(GATE_LABEL) == GATE_DISABLED
        for _, manifest in _find_by_name(tree, applier, namespace)
    )


def _find_permit_labels(tree: Tree, applier: Applier, namespace: str, cluster: str) -> Iterator[Safeguard]:
    for owner, permit in _find_by_name(tree, applier, permit_name(cluster)):
        for key in (protection.BUDGET_LABEL, SCALE_DOWN_STEP_LABEL):
            if permit.label(key) and may_be_same_namespace(permit.namespace, namespace):
                yield Safeguard(owner.identity, permit.kind, key)


def _find_by_name(tree: Tree, applier: Applier, *names: str) -> list[AppliedObject]:
    """Return the objects with these names at the applier's destination."""
    objects = []
    for name in names:
        objects += tree.index_visible_objects(applier, name_of).get(name, [])
    return [(owner, other) for owner, other in objects if is_same_cluster(applier, owner)]
