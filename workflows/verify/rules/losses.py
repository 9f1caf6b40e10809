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
from workflows.manifests.admission import namespaces
from workflows.verify.appliers.model import Applier
from workflows.verify.appliers.pruning import PruneOutcome, predict_pruning
from workflows.verify.objects import Object
from workflows.verify.rules import topology
from workflows.verify.rules.cluster_protection import find_protection
from workflows.verify.rules.pairs import find_cluster_name
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import list_references
from workflows.verify.rules.removed_objects import CRD_KIND, NAMESPACE_KIND, find_removed_objects, is_same_cluster
from workflows.verify.tree import AppliedObject, Tree


@dataclass(frozen=True, slots=True)
class Teardown:
    """An object that its applier no longer applies, and whose deletion would remove machines."""

    removed_object: Object
    """A Namespace, a CRD, or a Cluster or control plane that also loses its protection."""
    old_applier: Applier
    """What applied it before the change."""
    new_applier_manifest: Object | None
    """That Application, Kustomization or HelmRelease after the change. None if it is gone, or was never known."""
    prune_outcome: PruneOutcome
    lost_objects: tuple[AppliedObject, ...]
    """The Clusters and pools that are deleted with it. A RolloutPermit that is still applied stands for its cluster."""


def find_teardowns(tree: Tree, before: Tree) -> Iterator[Teardown]:
    """Yield the teardowns between two states of a repository. An object that nothing would delete is left out."""
    residents = _list_residents(tree, before)
    for applier, item, new_manifest in find_removed_objects(tree, before, _can_tear_down):
        losses = _find_lost_objects(tree, before, (applier, item), residents)
        if not losses:
            continue
        outcome = _predict_deletion(applier, item, new_manifest)
        if outcome is not PruneOutcome.KEPT:
            yield Teardown(
                item, applier, new_applier_manifest=new_manifest, prune_outcome=outcome, lost_objects=tuple(losses)
            )


def _list_residents(tree: Tree, before: Tree) -> list[AppliedObject]:
    """Return the earlier Clusters and pools. A RolloutPermit that is still applied stands for its cluster."""
    permits = {(applier.identity, item.key) for applier, item in tree.applied_objects if item.is_kind(ROLLOUT_PERMIT)}
    return [
        (applier, item)
        for applier, item in before.applied_objects
        if applier.is_deployed and (has_machines(item) or (applier.identity, item.key) in permits)
    ]


def _find_lost_objects(
    tree: Tree, before: Tree, removed: AppliedObject, residents: list[AppliedObject]
) -> list[AppliedObject]:
    """Return the Clusters and pools that the deletion of one object would take along."""
    applier, item = removed
    at_destination = ((owner, resident) for owner, resident in residents if is_same_cluster(applier, owner))
    if (item.group, item.kind) == NAMESPACE_KIND:
        if item.name in namespaces.UNDELETABLE_NAMESPACES:  # the API server refuses to delete it
            return []
        return [resident for resident in at_destination if _is_in_namespace(applier, item, resident)]
    if (item.group, item.kind) == CRD_KIND:
        return [resident for resident in at_destination if item.name in _required_crds(before, resident)]

    # A Cluster or a control plane counts only if it also loses some of its protection.
    cluster = find_cluster_name(before, removed)
    old_protection = find_protection(before, applier, item, cluster)
    new_protection = find_protection(tree, applier, item, cluster)
    lost_protection = old_protection - new_protection
    return [removed] if lost_protection else []


def _predict_deletion(applier: Applier, item: Object, new_manifest: Object | None) -> PruneOutcome:
    # A control plane is owned by its Cluster, and Argo CD prunes no object that has an owner.
    is_owned = item.is_control_plane and new_manifest is not None and new_manifest.kind == "Application"
    return PruneOutcome.KEPT if is_owned else predict_pruning(item, applier.manifest, new_manifest)


def _can_tear_down(item: Object) -> bool:
    group_kind = item.group, item.kind
    is_capi_crd = group_kind == CRD_KIND and item.name.endswith(f".{CAPI_GROUP}")
    return is_capi_crd or group_kind == NAMESPACE_KIND or item.is_kind(CLUSTER) or item.is_control_plane


def _is_in_namespace(applier: Applier, namespace: Object, resident: AppliedObject) -> bool:
    """Return whether a Cluster or a pool is in the Namespace that `applier` applies.

    An object without a namespace is taken to be in the Namespace that is applied along with it.
    """
    owner, item = resident
    name = item.namespace or owner.default_namespace
    if not name:
        return owner is applier
    return name == namespace.name


def _required_crds(tree: Tree, resident: AppliedObject) -> set[str]:
    """Return the names of the Cluster API CRDs without which the machines of a Cluster or a pool cannot exist."""
    applier, item = resident
    kinds = {(CAPI_GROUP, CLUSTER.name), (CAPI_GROUP, MACHINE.name), (item.group, item.kind)}
    if item.is_kind(MACHINE_DEPLOYMENT) or topology.list_worker_pools(item):
        kinds |= {(CAPI_GROUP, MACHINE_DEPLOYMENT.name), (CAPI_GROUP, MACHINE_SET.name)}

    references = list(list_references(item))
    if item.root.at(*topology.TOPOLOGY_PATH):
        cluster_class = topology.find_cluster_class(tree, applier, item)
        if cluster_class:
            references += list_references(cluster_class)
    kinds |= {(reference.group, reference.kind.removesuffix("Template")) for reference in references}
    return {f"{pluralize_kind(kind)}.{group}" for group, kind in kinds if not group.startswith("bootstrap.")}
