"""Find the teardowns in a change: removals that delete machines in spite of the protection of their pools.

A commit can remove the Namespace of a cluster, or a CRD that its machines need. It can also remove the Cluster together
with the policies that protect it. If Argo CD or Flux then prunes the object, all the machines go at once.

The Clusters and pools that existed before the change, and that could be lost in this way, are called residents here.

`find_teardowns` compares `before` with `tree`, the repository after the change. For each removed object it asks which
residents would go with it, and then whether its applier would really delete it. For example, removing the Namespace
`prod` takes every resident in `prod` along, but is no teardown if its Flux Kustomization never prunes.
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
    for applier, manifest, new_applier_manifest in find_removed_objects(tree, before, _can_tear_down):
        lost_objects = _find_lost_objects(tree, before, (applier, manifest), residents)
        if not lost_objects:
            continue
        outcome = _predict_deletion(applier, manifest, new_applier_manifest)
        if outcome is not PruneOutcome.KEPT:
            yield Teardown(
                manifest,
                applier,
                new_applier_manifest=new_applier_manifest,
                prune_outcome=outcome,
                lost_objects=tuple(lost_objects),
            )


def _list_residents(tree: Tree, before: Tree) -> list[AppliedObject]:
    """Return the Clusters and pools that were deployed before the change.

    A RolloutPermit that is still applied is included too. It shows that a cluster exists in its namespace, even if the
    Cluster is not in this repository.
    """
    permits = {
        (applier.identity, manifest.key)
        for applier, manifest in tree.applied_objects
        if manifest.is_kind(ROLLOUT_PERMIT)
    }
    return [
        (applier, manifest)
        for applier, manifest in before.applied_objects
        if applier.is_deployed and (has_machines(manifest) or (applier.identity, manifest.key) in permits)
    ]


def _find_lost_objects(
    tree: Tree, before: Tree, removed: AppliedObject, residents: list[AppliedObject]
) -> list[AppliedObject]:
    """Return the Clusters and pools that the deletion of one object would take along."""
    applier, manifest = removed
    in_management_cluster = (
        (resident_applier, resident)
        for resident_applier, resident in residents
        if is_same_cluster(applier, resident_applier)
    )
    if (manifest.group, manifest.kind) == NAMESPACE_KIND:
        if manifest.name in namespaces.UNDELETABLE_NAMESPACES:  # the API server refuses to delete it
            return []
        return [resident for resident in in_management_cluster if _is_in_namespace(applier, manifest, resident)]
    if (manifest.group, manifest.kind) == CRD_KIND:
        return [
            resident for resident in in_management_cluster if manifest.name in _required_crd_names(before, resident)
        ]

    # A Cluster or a control plane counts only if it also loses some of its protection.
    cluster = find_cluster_name(before, removed)
    old_protection = find_protection(before, applier, manifest, cluster)
    new_protection = find_protection(tree, applier, manifest, cluster)
    lost_protection = old_protection - new_protection
    return [removed] if lost_protection else []


def _predict_deletion(applier: Applier, manifest: Object, new_applier_manifest: Object | None) -> PruneOutcome:
    # A control plane is owned by its Cluster, and Argo CD prunes no object that has an owner.
    is_owned = (
        manifest.is_control_plane and new_applier_manifest is not None and new_applier_manifest.kind == "Application"
    )
    return PruneOutcome.KEPT if is_owned else predict_pruning(manifest, applier.manifest, new_applier_manifest)


def _can_tear_down(manifest: Object) -> bool:
    group_kind = manifest.group, manifest.kind
    is_capi_crd = group_kind == CRD_KIND and manifest.name.endswith(f".{CAPI_GROUP}")
    return is_capi_crd or group_kind == NAMESPACE_KIND or manifest.is_kind(CLUSTER) or manifest.is_control_plane


def _is_in_namespace(applier: Applier, namespace: Object, resident: AppliedObject) -> bool:
    """Return whether a Cluster or a pool is in the Namespace that `applier` applies.

    An object without a namespace is taken to be in the Namespace that is applied along with it.
    """
    resident_applier, manifest = resident
    name = manifest.namespace or resident_applier.default_namespace
    if not name:
        return resident_applier is applier
    return name == namespace.name


def _required_crd_names(tree: Tree, resident: AppliedObject) -> set[str]:
    """Return the names of the Cluster API CRDs without which the machines of a Cluster or a pool cannot exist."""
    applier, manifest = resident
    kinds = {(CAPI_GROUP, CLUSTER.name), (CAPI_GROUP, MACHINE.name), (manifest.group, manifest.kind)}
    if manifest.is_kind(MACHINE_DEPLOYMENT) or topology.list_worker_pools(manifest):
        kinds |= {(CAPI_GROUP, MACHINE_DEPLOYMENT.name), (CAPI_GROUP, MACHINE_SET.name)}

    references = list(list_references(manifest))
    if manifest.root.at(*topology.TOPOLOGY_PATH):
        cluster_class = topology.find_cluster_class(tree, applier, manifest)
        if cluster_class:
            references += list_references(cluster_class)
    # Machines need the kind that a template creates, such as Metal3Machine for a Metal3MachineTemplate.
    kinds |= {(reference.group, reference.kind.removesuffix("Template")) for reference in references}
    return {f"{pluralize_kind(kind)}.{group}" for group, kind in kinds if not group.startswith("bootstrap.")}
