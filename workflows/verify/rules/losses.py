"""Find the teardowns in a change: removals that delete machines in spite of the protection of their pools.

A commit can remove the Namespace of a cluster, or a CRD that its machines need. It can also remove the Cluster together
with the policies that protect it. If Argo CD or Flux then prunes the object, all the machines go at once.

The Clusters and pools that existed before the change, and that could be lost in this way, are called residents here.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from guards.kube.access import (
    CAPI,
    CLUSTER,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_SET,
    ROLLOUT_PERMIT,
    SIDERO,
    pluralized,
)
from guards.shared.naming import GATE_DISABLED, GATE_LABEL, permit_name
from guards.shared.strict import STEP_LABEL
from workflows.manifests.admission import deletion, namespaces, protection
from workflows.verify.appliers.model import Applier
from workflows.verify.appliers.pruning import Fate, fate
from workflows.verify.objects import Object, grouped, same_namespace
from workflows.verify.rules import topology
from workflows.verify.rules.pairs import cluster_name
from workflows.verify.rules.pruned import broken_appliers, has_machines
from workflows.verify.rules.references import references_of
from workflows.verify.tree import Applied, Tree, name_of

NAMESPACE, CRD = ("", "Namespace"), ("apiextensions.k8s.io", "CustomResourceDefinition")


@dataclass(frozen=True, slots=True)
class Teardown:
    """An object that its applier no longer applies, and whose deletion would remove machines."""

    item: Object
    """A Namespace, a CRD, or a Cluster or control plane that also loses its protection."""
    applier: Applier
    """What applied it before the change."""
    by: Object | None
    """That Application, Kustomization or HelmRelease after the change. None if it is gone, or was never known."""
    fate: Fate
    losses: tuple[Applied, ...]
    """The Clusters and pools that it takes along. A RolloutPermit that stays shows a cluster too."""


def teardowns(tree: Tree, before: Tree) -> Iterator[Teardown]:
    """Yield the teardowns between two states of a repository. An object that nothing would delete is left out."""
    permits = {(applier.identity, item.key) for applier, item in tree.applied if item.is_a(ROLLOUT_PERMIT)}
    residents = [
        (applier, item)
        for applier, item in before.applied
        if applier.reached and (has_machines(item) or (applier.identity, item.key) in permits)
    ]
    for applier, item, by in released(tree, before, _can_tear_down):
        losses = _losses(tree, before, (applier, item), residents)
        if losses and (outcome := _fate(applier, item, by)) is not Fate.KEPT:
            yield Teardown(item, applier, by, outcome, tuple(losses))


def _losses(tree: Tree, before: Tree, removed: Applied, residents: list[Applied]) -> list[Applied]:
    """Return the Clusters and pools that the deletion of one object would take along."""
    applier, item = removed
    near = ((owner, resident) for owner, resident in residents if is_same_cluster(applier, owner))
    if (item.group, item.kind) == NAMESPACE:
        if item.name in namespaces.PERMANENT:  # the API server refuses to delete it
            return []
        return [resident for resident in near if _is_in_namespace(applier, item, resident)]
    if (item.group, item.kind) == CRD:
        return [resident for resident in near if item.name in _required_crds(before, resident)]
    cluster = cluster_name(before, removed)
    lost_protection = _protection(before, applier, item, cluster) - _protection(tree, applier, item, cluster)
    return [removed] if lost_protection else []


def _fate(applier: Applier, item: Object, by: Object | None) -> Fate:
    is_owned = item.is_control_plane and by is not None and by.kind == "Application"  # which Argo CD does not prune
    return Fate.KEPT if is_owned else fate(item, applier.by, by)


def released(
    tree: Tree, before: Tree, matters: Callable[[Object], bool]
) -> Iterator[tuple[Applier, Object, Object | None]]:
    """Yield each object that `matters` and that its applier no longer applies, with that applier before and after.

    An object that moves to another applier counts: the old one prunes it unless the new one happens to be faster.
    """
    alike = grouped(((applier.label, applier.sign), applier) for applier in tree.appliers)
    counts = Counter((applier.label, applier.sign) for applier in before.appliers)
    broken = broken_appliers(tree)
    owners = grouped((_identity(applier, item), applier) for applier, item in tree.applied if matters(item))
    for applier, item in before.applied:
        if not matters(item) or applier.reached is not tree.reached or applier.identity in broken:
            continue
        namesakes = alike.get((applier.label, applier.sign), [])
        heirs = [namesake for namesake in namesakes if namesake.identity == applier.identity]
        if not heirs and len(namesakes) >= counts[applier.label, applier.sign]:
            heirs = namesakes  # none of that name is gone, so this one has only moved
        new_owners = owners.get(_identity(applier, item), [])
        if applier.by:
            stays = any(owner in heirs for owner in new_owners)
        else:
            stays = any(is_same_cluster(applier, owner) for owner in new_owners)
        if not stays and item.path not in tree.sources.problems:
            yield applier, item, heirs[0].by if heirs else None


def _can_tear_down(item: Object) -> bool:
    is_definition = item.key[:2] == CRD and item.name.endswith(f".{CAPI}")
    return is_definition or item.key[:2] == NAMESPACE or item.is_a(CLUSTER) or item.is_control_plane


def _identity(applier: Applier, item: Object) -> tuple[str, ...]:
    return (item.kind, item.name) if item.key[:2] in (NAMESPACE, CRD, (SIDERO, "Server")) else applier.key(item)


def is_same_cluster(applier: Applier, other: Applier) -> bool:
    """Return whether two appliers send their objects to the same cluster.

    A folder without an applier is taken to be applied where Argo CD or Flux runs.
    """
    is_local = applier.realm == applier.seat and other.realm == other.seat
    return applier.realm == other.realm or (is_local and not (applier.by and other.by))


def _is_in_namespace(applier: Applier, namespace: Object, resident: Applied) -> bool:
    """Return whether a Cluster or a pool is in the Namespace that `applier` applies.

    An object without a namespace is taken to be in the Namespace that is applied along with it.
    """
    owner, item = resident
    name = item.namespace or owner.namespace
    return name == namespace.name if name else owner is applier


def _required_crds(tree: Tree, resident: Applied) -> set[str]:
    """Return the names of the Cluster API CRDs without which the machines of a Cluster or a pool cannot exist."""
    applier, item = resident
    kinds = {(CAPI, CLUSTER.name), (CAPI, MACHINE.name), item.key[:2]}
    if item.is_a(MACHINE_DEPLOYMENT) or topology.pools_of(item):
        kinds |= {(CAPI, MACHINE_DEPLOYMENT.name), (CAPI, MACHINE_SET.name)}
    cluster_class = topology.class_of(tree, applier, item) if item.root.at(*topology.TOPOLOGY) else None
    references = (*references_of(item), *(references_of(cluster_class) if cluster_class else ()))
    kinds |= {(reference.group, reference.kind.removesuffix("Template")) for reference in references}
    return {f"{pluralized(kind)}.{group}" for group, kind in kinds if not group.startswith("bootstrap.")}


def _protection(tree: Tree, applier: Applier, item: Object, cluster: str) -> set[tuple[str, str, str]]:
    """Return the parts of a cluster's `protect`, each as its applier, its kind, and its name or its label."""
    namespace = item.namespace or applier.namespace or "default"

    def named(*names: str) -> list[Applied]:
        objects = []
        for name in names:
            objects += tree.around(applier, name_of).get(name, [])
        return [(owner, other) for owner, other in objects if is_same_cluster(applier, owner)]

    if any(part.key[:2] == NAMESPACE and part.label(GATE_LABEL) == GATE_DISABLED for _, part in named(namespace)):
        return set()
    settings = set()
    for owner, permit in named(permit_name(cluster)):
        for key in (protection.BUDGET_LABEL, STEP_LABEL):
            if permit.label(key) and same_namespace(permit.namespace, namespace):
                settings.add((owner.identity, permit.kind, key))
    parts = named(protection.binding_name(namespace, cluster))
    if settings or parts:  # the policies serve the whole namespace, so alone they show nothing about this cluster
        parts += named(protection.policy_name(namespace), deletion.name(namespace))
    return settings | {(by.identity, part.kind, part.name) for by, part in parts}
