"""Read the pools and their sizes from manifests: a pool's own, or a Cluster with a `spec.topology`."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from guards.kube.access import CLUSTER, CONTROL_PLANE_GROUP, MACHINE_DEPLOYMENT
from guards.parameters import Scope
from workflows.plan.changes import ClusterKey, cluster_key_of
from workflows.plan.commit import PoolReduction
from workflows.plan.machines import is_control_plane_machine
from workflows.verify.objects import AUTOSCALER_PREFIX, Object
from workflows.verify.rules import pruned, topology
from workflows.verify.tree import Tree
from workflows.yamls.located import YamlNode

_DEFAULT_REPLICAS = 1
"""Cluster API's default for a pool without an autoscaler."""
_MAX_COUNT_DIGITS = 9
"""Every number of this length fits into `replicas`, which is a 32-bit integer."""


class DeclaredPool(NamedTuple):
    """A pool as its manifest, or the topology of its Cluster, declares it."""

    kind: str
    name: str
    scope: Scope
    replicas: int | None
    """None if the manifest does not determine the number."""

    def deletion(self, reason: str) -> PoolReduction:
        """Describe the deletion of the pool itself, with all its machines."""
        return replace(self.reduction(remaining_count=0, reason=reason), deletes_pool=True)

    def reduction(self, remaining_count: int | None, reason: str) -> PoolReduction:
        """Describe a reduction to `remaining_count` machines. None means that it is dropped, but not pruned."""
        return PoolReduction(
            kind=self.kind,
            name=self.name,
            scope=self.scope,
            machine_count=self.replicas,
            remaining_count=remaining_count,
            reason=reason,
        )


PoolsByKey = dict[tuple[str, str], DeclaredPool]
"""Pools by their kind and name."""


def group_pools_by_cluster(tree: Tree) -> dict[ClusterKey, PoolsByKey]:
    pools_by_cluster: dict[ClusterKey, PoolsByKey] = {}
    for applier, manifest in tree.checked_objects:
        if pruned.has_machines(manifest):
            cluster_key = cluster_key_of(tree, (applier, manifest))
            pools_by_cluster.setdefault(cluster_key, {}).update(declared_pools(manifest))
    return pools_by_cluster


def declared_pools(manifest: Object) -> PoolsByKey:
    """Return the pools that an object defines: itself, or those in a Cluster's topology."""
    if manifest.is_kind(CLUSTER):
        return {(pool.kind, pool.name): pool for pool in _topology_pools(manifest)}

    is_control_plane = manifest.group == CONTROL_PLANE_GROUP or is_control_plane_machine(manifest)
    scope = Scope.CONTROL_PLANE if is_control_plane else Scope.WORKERS
    default = None if autoscaler_maximum(manifest) else _DEFAULT_REPLICAS
    replicas = parse_count(manifest.root.at("spec", "replicas"), default)
    return {(manifest.kind, manifest.name): DeclaredPool(manifest.kind, manifest.name, scope, replicas)}


def _topology_pools(cluster: Object) -> Iterator[DeclaredPool]:
    spec = cluster.root.at(*topology.TOPOLOGY_PATH)
    if not spec:
        return
    replicas = parse_count(spec.at("controlPlane", "replicas"))
    yield DeclaredPool("ControlPlane", f"{cluster.name}-control-plane", Scope.CONTROL_PLANE, replicas)
    for kind, field in ((MACHINE_DEPLOYMENT.name, "machineDeployments"), ("MachinePool", "machinePools")):
        for entry in spec.items("workers", field):
            name = f"{cluster.name}-{entry.text('name')}"
            yield DeclaredPool(kind, name, Scope.WORKERS, replicas=parse_count(entry.at("replicas")))


def autoscaler_maximum(manifest: Object) -> YamlNode | None:
    return manifest.annotation_node(f"{AUTOSCALER_PREFIX}-max-size")


def parse_count(node: YamlNode | None, default: int | None = None) -> int | None:
    """Return the node's whole number, `default` if the node is absent, or None for a value such as `${COUNT}`."""
    if node is None:
        return default
    text = node.text()
    if text.isdecimal() and len(text) <= _MAX_COUNT_DIGITS:
        return int(text)
    return None
