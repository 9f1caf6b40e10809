"""List the control planes and worker pools that a manifest defines, and that a gate should therefore hold."""

from collections.abc import Iterator

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT
from guards.kube.capi.control_planes import registry
from guards.parameters import Scope
from workflows.holding.evidence import GatedPool
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import Object
from workflows.verify.rules import topology
from workflows.verify.rules.references import NO_WORKER_CLASS, class_template_refs, resolve_references
from workflows.verify.tree import CLUSTERCTL_VARIABLE, Tree


def find_pools(tree: Tree, applier: Applier, manifest: Object) -> Iterator[GatedPool]:
    """Yield the pools that a manifest defines: the object itself, or those that a Cluster describes."""
    if manifest.is_control_plane:
        yield _describe_control_plane(manifest.kind, manifest.name, manifest.version)
    elif manifest.is_machine_kind:
        yield GatedPool(manifest.kind, manifest.name, Scope.WORKERS)
    elif manifest.is_kind(CLUSTER):
        yield from _control_plane_without_manifest(tree, applier, manifest)
        for kind, key in ((MACHINE_DEPLOYMENT.name, "machineDeployments"), ("MachinePool", "machinePools")):
            for pool in manifest.root.items(*topology.TOPOLOGY_PATH, "workers", key):
                yield GatedPool(kind, f"{manifest.name}-{pool.text('name')}", Scope.WORKERS)


def _control_plane_without_manifest(tree: Tree, applier: Applier, cluster: Object) -> Iterator[GatedPool]:
    """Yield a Cluster's control plane if it has no manifest of its own, as when a ClusterClass creates it."""
    cluster_class = topology.find_cluster_class(tree, applier, cluster)
    references = class_template_refs(cluster_class) if cluster_class else {}
    if reference := references.get((NO_WORKER_CLASS, "controlPlane")):
        template = topology.find_referenced_object(tree, applier, reference)
        kind = reference.kind.removesuffix("Template")
        version = template.version if template else ""
        yield _describe_control_plane(kind, f"{cluster.name}-control-plane", version)
        return

    kind = cluster.root.text("spec", "controlPlaneRef", "kind")
    name = cluster.root.text("spec", "controlPlaneRef", "name")
    version = cluster.root.text("spec", "controlPlaneRef", "apiVersion")
    has_manifest = any(other.is_control_plane for _, other in resolve_references(tree, applier, cluster))
    if kind and CLUSTERCTL_VARIABLE not in kind and not has_manifest:
        yield _describe_control_plane(kind, name, version.rpartition("/")[2])


def _describe_control_plane(kind: str, name: str, version: str) -> GatedPool:
    """Describe a control plane, with the providers that may be running it.

    A provider also serves the older versions of its kind, so only a newer version rules one out.
    """
    providers: list[str] = []
    for adapter in registry.adapters_for_kind(kind):  # newest first
        providers.insert(0, adapter.provider)
        if adapter.version == version:
            break
    return GatedPool(kind, name, Scope.CONTROL_PLANE, tuple(dict.fromkeys(providers)))
