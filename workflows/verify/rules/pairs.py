"""Determine which Cluster API objects must be applied before others, and how Argo CD and Flux order them.

An object's *applier* is the Argo CD Application, Flux object or plain folder that applies it.
"""

from collections.abc import Iterator

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, ROLLOUT_PERMIT
from guards.shared.naming import permit_name
from workflows.manifests.metadata import SYNC_WAVE
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import BOOTSTRAP_TEMPLATES, Object, may_be_same_namespace
from workflows.verify.rules.references import declared_cluster_name, list_references, resolve_references
from workflows.verify.tree import CLUSTERCTL_VARIABLE, AppliedObject, Tree, closest_candidates
from workflows.yamls.located import YamlNode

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


def get_sync_wave(item: Object) -> int | None:
    """Return the object's Argo CD sync wave: 0 if absent, None if it is not a number."""
    annotation = item.annotation_node(SYNC_WAVE)
    return parse_int_annotation(annotation) if annotation else 0


def parse_int_annotation(annotation: YamlNode) -> int | None:
    """Parse an annotation as an integer.

    Return None if it is invalid or unquoted, since annotations must be strings.
    """
    try:
        return int(annotation.value) if isinstance(annotation.value, str) else None
    except ValueError:
        return None


def waits_for(tree: Tree, applier: Applier, other: Applier) -> bool:
    """Whether a Flux Kustomization or HelmRelease waits for another one, directly or not."""
    return other.manifest is not None and other.manifest.name in _transitive_dependencies(tree, applier)


def _transitive_dependencies(tree: Tree, applier: Applier) -> set[str]:
    """Return the names that `dependsOn` leads to, through the appliers with the same destination."""
    dependencies: set[str] = set()
    pending = [applier]
    while pending:
        manifest = pending.pop().manifest
        if manifest is None:
            continue
        names = {entry.text("name") for entry in manifest.root.items("spec", "dependsOn")} - dependencies
        dependencies |= names
        pending += [
            peer
            for peer in tree.appliers
            if peer.destination_cluster_id == applier.destination_cluster_id and _is_named(peer, names)
        ]
    return dependencies


def _is_named(applier: Applier, names: set[str]) -> bool:
    return applier.flux_manifest is not None and applier.flux_manifest.name in names
