"""Determine which Cluster API objects must be applied before others, and to which cluster each belongs."""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, ROLLOUT_PERMIT
from guards.shared.naming import permit_name
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters.references import declared_cluster_name, list_references, resolve_references
from workflows.gitops.objects import BOOTSTRAP_TEMPLATES, Object, may_be_same_namespace
from workflows.gitops.tree import CLUSTERCTL_VARIABLE, AppliedObject, Tree, closest_candidates

_UNKNOWN_CLUSTER = ""
_SKIPPED_KEY = "\0"
"""The key for irrelevant kinds in `Tree.index_visible_objects`, which needs one for every object. No name equals it."""


@dataclass(frozen=True, slots=True, order=True)
class ClusterKey:
    """The identity of a Cluster in a GitOps repository.

    `destination` is the management cluster that the manifest is applied to, because two management clusters may each
    have a Cluster with the same namespace and name.
    """

    destination: str
    namespace: str
    cluster_name: str


def find_apply_order_pairs(tree: Tree) -> Iterator[tuple[AppliedObject, AppliedObject]]:
    """Return each pair of objects (first, second) in which the first must be applied before the second.

    The required order is: bootstrap templates, then the MachineDeployments that use them, then the cluster's control
    plane.
    """
    for first, second in _find_all_pairs(tree):
        if _can_check_order(first, second):
            yield first, second


def _can_check_order(first: AppliedObject, second: AppliedObject) -> bool:
    first_applier, _ = first
    second_applier, second_object = second
    if first_applier.has_external_flux or second_applier.has_external_flux:
        return False  # Flux objects outside this repository determine the order
    # A name such as ${CLUSTER_NAME}-cp may be filled in differently for each applier.
    return first_applier is second_applier or CLUSTERCTL_VARIABLE not in second_object.name


def _find_all_pairs(tree: Tree) -> Iterator[tuple[AppliedObject, AppliedObject]]:
    for applier, item in tree.checked_objects:
        if item.is_kind(MACHINE_DEPLOYMENT):
            for template_applier, template in resolve_references(tree, applier, item):
                if any(template.is_kind(kind) for kind in BOOTSTRAP_TEMPLATES):
                    yield (template_applier, template), (applier, item)
        elif item.control_plane_adapter:  # a control plane of a supported provider
            for worker_pool in _find_workers(tree, applier, item):
                yield worker_pool, (applier, item)


def _find_workers(tree: Tree, applier: Applier, control_plane: Object) -> list[AppliedObject]:
    """Return the MachineDeployments of a control plane's cluster, including any whose cluster is unknown."""
    cluster = _cluster_of_control_plane(tree, applier, control_plane)
    pools_by_cluster = tree.index_visible_objects(applier, _worker_cluster_key)
    if cluster == _UNKNOWN_CLUSTER:
        cluster_names = list(pools_by_cluster.keys() - {_SKIPPED_KEY})  # any pool may be its own
    else:
        cluster_names = [cluster, _UNKNOWN_CLUSTER]

    workers = []
    for name in cluster_names:
        for pool_applier, pool in pools_by_cluster.get(name, []):
            if may_be_same_namespace(pool.namespace, control_plane.namespace):
                workers.append((pool_applier, pool))
    return closest_candidates(applier, workers)


def _worker_cluster_key(item: Object) -> str:
    return declared_cluster_name(item) if item.is_kind(MACHINE_DEPLOYMENT) else _SKIPPED_KEY


def _cluster_of_control_plane(tree: Tree, applier: Applier, item: Object) -> str:
    """Return a control plane's cluster name, from its label or from the Cluster that refers to it. Empty if unknown."""
    if name := declared_cluster_name(item):
        return name
    clusters_by_control_plane = tree.index_visible_objects(applier, _control_plane_key)
    for _, cluster in clusters_by_control_plane.get(item.name, []):
        if any(reference.points_to(item) for reference in list_references(cluster)):
            return cluster.name
    return _UNKNOWN_CLUSTER


def cluster_key_of(tree: Tree, applied: AppliedObject) -> ClusterKey:
    applier, manifest = applied
    return ClusterKey(
        destination=applier.destination_cluster_id,
        namespace=manifest.namespace or applier.default_namespace,
        cluster_name=find_cluster_name(tree, applied),
    )


def find_cluster_name(tree: Tree, applied: AppliedObject) -> str:
    """Return the name of the cluster of a Cluster, a pool or a RolloutPermit. Empty if it is unknown."""
    applier, item = applied
    if item.is_kind(ROLLOUT_PERMIT):
        permit_prefix = permit_name("")
        return item.name.removeprefix(permit_prefix)
    if item.is_kind(CLUSTER):
        return item.name
    # This also works for a MachineDeployment, which declares its cluster's name.
    return _cluster_of_control_plane(tree, applier, item)


def _control_plane_key(item: Object) -> str:
    if item.is_kind(CLUSTER):
        return item.root.text("spec", "controlPlaneRef", "name")
    return _SKIPPED_KEY
