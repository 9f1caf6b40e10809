"""Find the teardowns in a change: removals that delete machines in spite of the protection of their pools.

A commit can remove the Namespace of a cluster, or a CRD that its machines need. It can also remove the Cluster together
with the policies that protect it. If Argo CD or Flux then prunes the object, all the machines go at once.

The Clusters and pools that existed before the change, and that could be lost in this way, are called residents here.

`find_teardowns` compares `before` with `tree`, the repository after the change. For each removed object it asks which
residents would go with it, and then whether its applier would really delete it. For example, removing the Namespace
`prod` takes every resident in `prod` along, but is no teardown if its Flux Kustomization never prunes.

`is_same_cluster` compares the destinations of two appliers, which here are management clusters.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.kube.access import (
    CAPI_GROUP,
    CLUSTER,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_SET,
    ROLLOUT_PERMIT,
    pluralize_kind,
)
from guards.shared.naming import GATE_DISABLED, GATE_LABEL, permit_name
from guards.shared.strict import SCALE_DOWN_STEP_LABEL
from workflows.manifests.admission import deletion, namespaces, protection
from workflows.verify.appliers.model import Applier
from workflows.verify.appliers.pruning import PruneOutcome, predict_pruning
from workflows.verify.objects import Object, may_be_same_namespace
from workflows.verify.rules import topology
from workflows.verify.rules.pairs import find_cluster_name
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import list_references
from workflows.verify.rules.removed_objects import CRD_KIND, NAMESPACE_KIND, find_removed_objects, is_same_cluster
from workflows.verify.tree import AppliedObject, Tree, name_of


@dataclass(frozen=True, slots=True)
class Teardown:
    """An object that its applier no longer applies, and whose deletion would remove machines."""

    item: Object
    """A Namespace, a CRD, or a Cluster or control plane that also loses its protection."""
    applier: Applier
    """What applied it before the change."""
    new_manifest: Object | None
    """That Application, Kustomization or HelmRelease after the change. None if it is gone, or was never known."""
    outcome: PruneOutcome
    lost_objects: tuple[AppliedObject, ...]
    """The Clusters and pools that are deleted with it. A RolloutPermit that is still applied stands for its cluster."""


def find_teardowns(tree: Tree, before: Tree) -> Iterator[Teardown]:
    """Yield the teardowns between two states of a repository. An object that nothing would delete is left out."""
    permits = {(applier.identity, item.key) for applier, item in tree.applied_objects if item.is_a(ROLLOUT_PERMIT)}
    residents = [
        (applier, item)
        for applier, item in before.applied_objects
        if applier.is_deployed and (has_machines(item) or (applier.identity, item.key) in permits)
    ]

    for applier, item, new_manifest in find_removed_objects(tree, before, _can_tear_down):
        losses = _find_lost_objects(tree, before, (applier, item), residents)
        if not losses:
            continue
        outcome = _predict_deletion(applier, item, new_manifest)
        if outcome is not PruneOutcome.KEPT:
            yield Teardown(item, applier, new_manifest=new_manifest, outcome=outcome, lost_objects=tuple(losses))


def _find_lost_objects(
    tree: Tree, before: Tree, removed: AppliedObject, residents: list[AppliedObject]
) -> list[AppliedObject]:
    """Return the Clusters and pools that the deletion of one object would take along."""
    applier, item = removed
    in_same_cluster = ((owner, resident) for owner, resident in residents if is_same_cluster(applier, owner))
    if (item.group, item.kind) == NAMESPACE_KIND:
        if item.name in namespaces.UNDELETABLE_NAMESPACES:  # the API server refuses to delete it
            return []
        return [resident for resident in in_same_cluster if _is_in_namespace(applier, item, resident)]
    if (item.group, item.kind) == CRD_KIND:
        return [resident for resident in in_same_cluster if item.name in _required_crds(before, resident)]

    cluster = find_cluster_name(before, removed)
    old_protection = _find_protection(before, applier, item, cluster)
    new_protection = _find_protection(tree, applier, item, cluster)
    lost_protection = old_protection - new_protection
    return [removed] if lost_protection else []


def _predict_deletion(applier: Applier, item: Object, new_manifest: Object | None) -> PruneOutcome:
    # A control plane is owned by its Cluster, and Argo CD prunes no object that has an owner.
    is_owned = item.is_control_plane and new_manifest is not None and new_manifest.kind == "Application"
    return PruneOutcome.KEPT if is_owned else predict_pruning(item, applier.manifest, new_manifest)


def _can_tear_down(item: Object) -> bool:
    group_kind = item.group, item.kind
    is_capi_crd = group_kind == CRD_KIND and item.name.endswith(f".{CAPI_GROUP}")
    return is_capi_crd or group_kind == NAMESPACE_KIND or item.is_a(CLUSTER) or item.is_control_plane


def _is_in_namespace(applier: Applier, namespace: Object, resident: AppliedObject) -> bool:
    """Return whether a Cluster or a pool is in the Namespace that `applier` applies.

    An object without a namespace is taken to be in the Namespace that is applied along with it.
    """
    owner, item = resident
    name = item.namespace or owner.namespace
    if not name:
        return owner is applier
    return name == namespace.name


def _required_crds(tree: Tree, resident: AppliedObject) -> set[str]:
    """Return the names of the Cluster API CRDs without which the machines of a Cluster or a pool cannot exist."""
    applier, item = resident
    kinds = {(CAPI_GROUP, CLUSTER.name), (CAPI_GROUP, MACHINE.name), (item.group, item.kind)}
    if item.is_a(MACHINE_DEPLOYMENT) or topology.list_worker_pools(item):
        kinds |= {(CAPI_GROUP, MACHINE_DEPLOYMENT.name), (CAPI_GROUP, MACHINE_SET.name)}

    references = list(list_references(item))
    if item.root.at(*topology.TOPOLOGY_PATH):
        cluster_class = topology.find_cluster_class(tree, applier, item)
        if cluster_class:
            references += list_references(cluster_class)
    kinds |= {(reference.group, reference.kind.removesuffix("Template")) for reference in references}
    return {f"{pluralize_kind(kind)}.{group}" for group, kind in kinds if not group.startswith("bootstrap.")}


def _find_protection(tree: Tree, applier: Applier, item: Object, cluster: str) -> set[tuple[str, str, str]]:
    """Return the policies, bindings and RolloutPermit labels that implement a cluster's `protect` setting.

    Each is returned as (its applier's identity, its kind, its name or label), so that two commits can be compared.
    """
    namespace = item.namespace or applier.namespace or "default"

    def find_objects(*names: str) -> list[AppliedObject]:
        objects = []
        for name in names:
            objects += tree.index_visible_objects(applier, name_of).get(name, [])
        return [(owner, other) for owner, other in objects if is_same_cluster(applier, owner)]

    for _, manifest in find_objects(namespace):
        if (manifest.group, manifest.kind) == NAMESPACE_KIND and manifest.label(GATE_LABEL) == GATE_DISABLED:
            return set()

    safeguards = set()
    for owner, permit in find_objects(permit_name(cluster)):
        for key in (protection.BUDGET_LABEL, SCALE_DOWN_STEP_LABEL):
            if permit.label(key) and may_be_same_namespace(permit.namespace, namespace):
                safeguards.add((owner.identity, permit.kind, key))

    admission_objects = find_objects(protection.binding_name(namespace, cluster))
    # The policies serve the whole namespace, so alone they show nothing about this cluster.
    if safeguards or admission_objects:
        admission_objects += find_objects(protection.policy_name(namespace), deletion.policy_name(namespace))
    for owner, manifest in admission_objects:
        safeguards.add((owner.identity, manifest.kind, manifest.name))
    return safeguards
