"""Determine which Cluster API objects must be applied before others, and how Argo CD and Flux order them.

An object's *applier* is the Argo CD Application, Flux object or plain folder that applies it.
"""

from collections.abc import Iterator

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, ROLLOUT_PERMIT
from guards.shared.naming import permit_name
from workflows.manifests.metadata import SYNC_WAVE
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import BOOTSTRAP_TEMPLATES, Object, same_namespace
from workflows.verify.rules.references import cluster_of, references_of, referred
from workflows.verify.tree import PLACEHOLDER, Applied, Tree, closest
from workflows.yamls.located import Node

NO_POOL = "\0"
"""A dummy key for the objects to skip when objects are grouped by name. It matches no real name.

For example, when MachineDeployments are grouped by cluster name, or Clusters by control-plane name, all other kinds get
this key.
"""


def pairs(tree: Tree) -> Iterator[tuple[Applied, Applied]]:
    """Return each pair of objects (first, second) in which the first must be applied before the second.

    The required order is: bootstrap templates, then the MachineDeployments that use them, then the cluster's control
    plane.
    """
    for (first_applier, first), (second_applier, second) in _find_all_pairs(tree):
        if first_applier.by_unseen_flux or second_applier.by_unseen_flux:
            continue  # the tree does not show their order
        # A name with an unfilled clusterctl variable links objects only within one template.
        if first_applier is second_applier or PLACEHOLDER not in second.name:
            yield (first_applier, first), (second_applier, second)


def _find_all_pairs(tree: Tree) -> Iterator[tuple[Applied, Applied]]:
    for applier, item in tree.judged:
        if item.is_a(MACHINE_DEPLOYMENT):
            for owner, template in referred(tree, applier, item):
                if any(map(template.is_a, BOOTSTRAP_TEMPLATES)):
                    yield (owner, template), (applier, item)
        elif item.adapter:
            for workers in _find_workers(tree, applier, item):
                yield workers, (applier, item)


def _find_workers(tree: Tree, applier: Applier, item: Object) -> list[Applied]:
    """Return the MachineDeployments of a control plane's cluster, including any whose cluster is unknown."""
    cluster = cluster_of_control_plane(tree, applier, item)
    pools = tree.around(applier, _worker_cluster_key)
    names = (cluster, "") if cluster else pools.keys() - {NO_POOL}

    workers = []
    for name in names:
        for owner, pool in pools.get(name, []):
            if same_namespace(pool.namespace, item.namespace):
                workers.append((owner, pool))
    return closest(applier, workers)


def _worker_cluster_key(item: Object) -> str:
    return cluster_of(item) if item.is_a(MACHINE_DEPLOYMENT) else NO_POOL


def cluster_of_control_plane(tree: Tree, applier: Applier, item: Object) -> str:
    """Return a control plane's cluster name, from its label or from the Cluster that refers to it. Empty if unknown."""
    if name := cluster_of(item):
        return name
    for _, cluster in tree.around(applier, _control_plane_key).get(item.name, []):
        if any(reference.means(item) for reference in references_of(cluster)):
            return cluster.name
    return ""


def cluster_name(tree: Tree, applied: Applied) -> str:
    """Return the name of the cluster of a Cluster, a pool or a RolloutPermit. Empty if it is unknown."""
    applier, item = applied
    if item.is_a(ROLLOUT_PERMIT):
        return item.name.removeprefix(permit_name(""))
    return item.name if item.is_a(CLUSTER) else cluster_of_control_plane(tree, applier, item)


def _control_plane_key(item: Object) -> str:
    return item.root.text("spec", "controlPlaneRef", "name") if item.is_a(CLUSTER) else NO_POOL


def wave(item: Object) -> int | None:
    """Return the object's Argo CD sync wave: 0 if absent, None if it is not a number."""
    annotation = item.annotation(SYNC_WAVE)
    return number(annotation) if annotation else 0


def number(annotation: Node) -> int | None:
    """Parse an annotation as an integer.

    Return None if it is invalid or unquoted, since annotations must be strings.
    """
    try:
        return int(annotation.value) if isinstance(annotation.value, str) else None
    except ValueError:
        return None


def depends(tree: Tree, applier: Applier, other: Applier) -> bool:
    """Whether a Flux Kustomization or HelmRelease waits for another one, directly or not."""
    seen: set[str] = set()
    pending = [applier]
    while pending:
        manifest = pending.pop().by
        if manifest is None:
            continue
        names = {entry.text("name") for entry in manifest.root.items("spec", "dependsOn")} - seen
        seen |= names
        pending += [peer for peer in tree.appliers if peer.realm == applier.realm and _is_named(peer, names)]
    return other.by is not None and other.by.name in seen


def _is_named(applier: Applier, names: set[str]) -> bool:
    return applier.by_flux is not None and applier.by_flux.name in names
