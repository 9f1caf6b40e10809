"""Determine which Cluster API objects must be applied before others.

An object's *applier* is the Argo CD Application, Flux object or plain folder that applies it.
"""

from collections.abc import Iterator

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, ROLLOUT_PERMIT
from guards.shared.naming import permit_name
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import BOOTSTRAP_TEMPLATES, Object, may_be_same_namespace
from workflows.verify.rules.references import declared_cluster_name, list_references, resolve_references
from workflows.verify.tree import CLUSTERCTL_VARIABLE, AppliedObject, Tree, closest_candidates

_UNKNOWN_CLUSTER = ""
SKIPPED_KEY = "\0"
"""A dummy key for the objects to skip when objects are grouped by name. It matches no real name.

For example, when MachineDeployments are grouped by cluster name, or Clusters by control-plane name, all other kinds get
this key.
"""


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
        return False  # the tree does not show their order
    # A name with an unfilled clusterctl variable links objects only within one template.
    return first_applier is second_applier or CLUSTERCTL_VARIABLE not in second_object.name


def _find_all_pairs(tree: Tree) -> Iterator[tuple[AppliedObject, AppliedObject]]:
    for applier, item in tree.checked_objects:
        if item.is_kind(MACHINE_DEPLOYMENT):
            for owner, template in resolve_references(tree, applier, item):
                if any(map(template.is_kind, BOOTSTRAP_TEMPLATES)):
                    yield (owner, template), (applier, item)
        elif item.control_plane_adapter:  # a control plane of a supported provider
            for workers in _find_workers(tree, applier, item):
                yield workers, (applier, item)


def _find_workers(tree: Tree, applier: Applier, control_plane: Object) -> list[AppliedObject]:
    """Return the MachineDeployments of a control plane's cluster, including any whose cluster is unknown."""
    cluster = cluster_of_control_plane(tree, applier, control_plane)
    pools_by_cluster = tree.index_visible_objects(applier, _worker_cluster_key)
    if cluster == _UNKNOWN_CLUSTER:
        cluster_names = list(pools_by_cluster.keys() - {SKIPPED_KEY})  # any pool may be its own
    else:
        cluster_names = [cluster, _UNKNOWN_CLUSTER]

    workers = []
    for name in cluster_names:
        for owner, pool in pools_by_cluster.get(name, []):
            if may_be_same_namespace(pool.namespace, control_plane.namespace):
                workers.append((owner, pool))
    return closest_candidates(applier, workers)


def _worker_cluster_key(item: Object) -> str:
    return declared_cluster_name(item) if item.is_kind(MACHINE_DEPLOYMENT) else SKIPPED_KEY


def cluster_of_control_plane(tree: Tree, applier: Applier, item: Object) -> str:
    """Return a control plane's cluster name, from its label or from the Cluster that refers to it. Empty if unknown."""
    if name := declared_cluster_name(item):
        return name
    for _, cluster in tree.index_visible_objects(applier, _control_plane_key).get(item.name, []):
        if any(reference.points_to(item) for reference in list_references(cluster)):
            return cluster.name
    return ""


def find_cluster_name(tree: Tree, applied: AppliedObject) -> str:
    """Return the name of the cluster of a Cluster, a pool or a RolloutPermit. Empty if it is unknown."""
    applier, item = applied
    if item.is_kind(ROLLOUT_PERMIT):
        return item.name.removeprefix(permit_name(""))
    return item.name if item.is_kind(CLUSTER) else cluster_of_control_plane(tree, applier, item)


def _control_plane_key(item: Object) -> str:
    return item.root.text("spec", "controlPlaneRef", "name") if item.is_kind(CLUSTER) else SKIPPED_KEY
