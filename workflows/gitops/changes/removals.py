"""Detect the machines that a commit deletes without replacing them, and those that it adds.

A commit can scale a pool down, drop it from the applied manifests, or tear its cluster down.

Whether a dropped pool loses its machines depends on its pruner: the Argo CD Application or Flux object that applied
it. With pruning on, the pool may be deleted. Otherwise it stays in the cluster, although git no longer has it.

`find_pool_reductions` compares the trees `before` and `after` the commits, and describes each case as a
`PoolReduction`. If several cases apply to one pool, the last in this list wins:

1. `_scale_downs`: the manifest stays, but has fewer replicas, or its Cluster's `spec.topology` no longer has the pool.
2. `_dropped_pools`: the manifest of the pool or of its Cluster is no longer applied.
3. `_torn_down_pools`: a *teardown*, in which the pool goes with something else, such as its Namespace or its CRD.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from guards.kube.access import CLUSTER, CONTROL_PLANE_GROUP, MACHINE_DEPLOYMENT
from guards.parameters import Scope
from guards.shared.groups import group_pairs
from guards.shared.located import SourceLocation, YamlNode
from guards.shared.naming import AUTOSCALER_PREFIX
from workflows.gitops.appliers.model import Applier
from workflows.gitops.appliers.pruning import PruneOutcome, predict_pruning
from workflows.gitops.changes.model import PoolGrowth, PoolReduction
from workflows.gitops.changes.standalone_machines import is_control_plane_machine
from workflows.gitops.clusters import topology
from workflows.gitops.clusters.comparison import pair_all_objects, pair_with_base_objects
from workflows.gitops.clusters.pairs import ClusterKey, cluster_key_of
from workflows.gitops.edits.kubeadm_webhooks import needs_odd_replicas
from workflows.gitops.objects import Object
from workflows.gitops.rules import pruned
from workflows.gitops.rules.teardown import find_teardowns
from workflows.gitops.tree import Tree

_DEFAULT_REPLICAS = 1  # Cluster API's default for a pool without an autoscaler
_MAX_COUNT_DIGITS = 9  # every number of this length fits into `replicas`, which is a 32-bit integer


class _DeclaredPool(NamedTuple):
    """A pool as its manifest, or the topology of its Cluster, declares it."""

    kind: str
    name: str
    scope: Scope
    replicas: int | None  # None if the manifest does not determine the number
    place: SourceLocation

    def deletion(self, reason: str) -> PoolReduction:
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
            place=self.place,
        )


_PoolsByKey = dict[tuple[str, str], _DeclaredPool]  # pools by their kind and name


def find_pool_reductions(after: Tree, before: Tree) -> dict[ClusterKey, list[PoolReduction]]:
    """Return the pools that are scaled down or dropped between two git trees, by cluster, control plane first."""
    pools_by_cluster = _group_pools_by_cluster(before)
    deletions = [*_dropped_pools(after, before, pools_by_cluster), *_torn_down_pools(after, before, pools_by_cluster)]
    by_cluster = group_pairs([*_scale_downs(after, before), *deletions])
    for cluster_key, reductions in by_cluster.items():
        # A pool can be both scaled down and deleted. The deletions were listed last, so they win.
        by_pool = {(reduction.kind, reduction.name): reduction for reduction in reductions}
        by_cluster[cluster_key] = sorted(by_pool.values(), key=lambda reduction: (reduction.scope, reduction.name))
    return by_cluster


def find_pool_growths(after: Tree, before: Tree) -> dict[ClusterKey, list[PoolGrowth]]:
    """Return the pools that are scaled up or new, by cluster.

    A cluster without a pool in the earlier commit is left out, because it may only be new to git.
    """
    old_manifests = {id(change.after[1]): change.before[1] for change in pair_all_objects(after, before)}
    known_clusters = {key for key, pools in _group_pools_by_cluster(before).items() if pools}
    growths = []
    for applier, manifest in after.readable_objects:
        if not pruned.has_machines(manifest):
            continue
        cluster_key = cluster_key_of(after, (applier, manifest))
        old_manifest = old_manifests.get(id(manifest))
        if old_manifest is None and cluster_key not in known_clusters:
            continue
        if old_manifest and old_manifest.unknown_version_reason:
            continue
        old_pools = _declared_pools(old_manifest) if old_manifest else {}
        for key, pool in _declared_pools(manifest).items():
            old_count = old_pools[key].replicas if key in old_pools else 0
            if old_count is not None and pool.replicas is not None and pool.replicas > old_count:
                growths.append((cluster_key, PoolGrowth(pool.kind, pool.name, pool.scope, old_count, pool.replicas)))
    return group_pairs(growths)


def _scale_downs(after: Tree, before: Tree) -> Iterator[tuple[ClusterKey, PoolReduction]]:
    """Yield the pools that shrink or leave a topology, among the manifests that both commits have."""
    for change in pair_with_base_objects(after, before):
        _, new = change.after
        _, old = change.before
        if not pruned.has_machines(new):
            continue
        new_pools = _declared_pools(new)
        for key, old_pool in _declared_pools(old).items():
            if reduction := _scale_down(new, new_pools.get(key), old_pool):
                cluster_key = cluster_key_of(after, change.after)
                yield cluster_key, replace(reduction, is_from_topology=new.is_kind(CLUSTER))


def _scale_down(manifest: Object, new: _DeclaredPool | None, old: _DeclaredPool) -> PoolReduction | None:
    """Compare the two sizes of a pool. Return None unless it is known to shrink."""
    if new is None:
        deletion = old.deletion(f"removed from the topology of Cluster {manifest.name}")
        return replace(deletion, place=manifest.place(*topology.TOPOLOGY_PATH, "workers"))

    remaining_count = new.replicas
    if remaining_count is None:  # Cluster API then keeps the current number, up to the autoscaler's maximum
        remaining_count = _parse_count(_autoscaler_maximum(manifest))
    if old.replicas is None or remaining_count is None or remaining_count >= old.replicas:
        return None
    reduction = old.reduction(remaining_count=remaining_count, reason=f"replicas {old.replicas} → {remaining_count}")
    return replace(reduction, place=new.place, has_odd_size=needs_odd_replicas(manifest))


def _dropped_pools(
    after: Tree, before: Tree, pools_by_cluster: dict[ClusterKey, _PoolsByKey]
) -> Iterator[tuple[ClusterKey, PoolReduction]]:
    """Yield each pool whose manifest the commits stop deploying, which may delete its machines.

    The pools of a Cluster that is no longer deployed come last. Deleting a Cluster deletes all its pools, even those
    that are exempt from pruning.
    """

    def drops_cluster(entry: tuple[Applier, Object, Object | None]) -> bool:
        _applier, manifest, _pruner = entry
        return manifest.is_kind(CLUSTER)

    dropped = pruned.find_dropped_pools(after, before)
    for applier, manifest, pruner in sorted(dropped, key=drops_cluster):
        cluster_key = cluster_key_of(before, (applier, manifest))
        is_cluster = manifest.is_kind(CLUSTER)
        if pruned.is_deleted_automatically(applier, manifest, pruner):
            reason = _why_deleted(applier, manifest, pruner)
            pools = pools_by_cluster[cluster_key] if is_cluster else _declared_pools(manifest)
            reductions = [pool.deletion(reason) for pool in pools.values()]
        else:
            reason = _why_kept(applier, manifest, pruner)
            pools = _declared_pools(manifest)
            # A `remaining_count` of None marks a pool that leaves git but keeps its machines.
            reductions = [pool.reduction(remaining_count=None, reason=reason) for pool in pools.values()]
        for reduction in reductions:
            yield cluster_key, replace(reduction, drops_cluster=is_cluster)


def _why_deleted(applier: Applier, manifest: Object, pruner: Object | None) -> str:
    if pruner is None:
        return pruned.describe_removal(applier, manifest)
    return f"{manifest} is no longer applied, and {pruner} prunes it: all its machines are deleted at once"


def _why_kept(applier: Applier, manifest: Object, pruner: Object | None) -> str:
    """Explain why the machines of a dropped pool stay. `pruner` is the applier's manifest after the commits."""
    is_argo_cd = pruner is not None and pruner.kind == "Application"
    is_kept_by_owner = is_argo_cd and not manifest.is_kind(CLUSTER)
    if is_kept_by_owner and predict_pruning(manifest, applier.manifest, pruner) is not PruneOutcome.KEPT:
        return (
            f"{manifest} is no longer applied, and {pruner} does not prune it, because Argo CD prunes nothing that "
            "has an owner, and its Cluster owns it: its machines stay until it is deleted"
        )
    return (
        f"{manifest} is no longer applied, and {pruner or 'its applier'} does not prune it: "
        "its machines stay until it is deleted"
    )


def _torn_down_pools(
    after: Tree, before: Tree, pools_by_cluster: dict[ClusterKey, _PoolsByKey]
) -> Iterator[tuple[ClusterKey, PoolReduction]]:
    """Yield each pool that goes with its Namespace or one of its CRDs, or together with its protection."""
    for teardown in find_teardowns(after, before):
        if teardown.prune_outcome is not PruneOutcome.DELETED:
            continue
        reason = f"{teardown.removed_object} is no longer applied: all its machines are deleted at once if it is pruned"
        for applier, manifest in teardown.lost_objects:
            if not pruned.has_machines(manifest):
                continue
            cluster_key = cluster_key_of(before, (applier, manifest))
            pools = pools_by_cluster[cluster_key] if manifest.is_kind(CLUSTER) else _declared_pools(manifest)
            for pool in pools.values():
                yield cluster_key, replace(pool.deletion(reason), is_teardown=True)


def _group_pools_by_cluster(tree: Tree) -> dict[ClusterKey, _PoolsByKey]:
    pools_by_cluster: dict[ClusterKey, _PoolsByKey] = {}
    for applier, manifest in tree.checked_objects:
        if pruned.has_machines(manifest):
            cluster_key = cluster_key_of(tree, (applier, manifest))
            pools_by_cluster.setdefault(cluster_key, {}).update(_declared_pools(manifest))
    return pools_by_cluster


def _declared_pools(manifest: Object) -> _PoolsByKey:
    """Return the pools that an object defines: itself, or those in a Cluster's topology."""
    if manifest.is_kind(CLUSTER):
        return {(pool.kind, pool.name): pool for pool in _topology_pools(manifest)}

    is_control_plane = manifest.group == CONTROL_PLANE_GROUP or is_control_plane_machine(manifest)
    scope = Scope.CONTROL_PLANE if is_control_plane else Scope.WORKERS
    default = None if _autoscaler_maximum(manifest) else _DEFAULT_REPLICAS
    replicas = _parse_count(manifest.root.at("spec", "replicas"), default)
    pool = _DeclaredPool(manifest.kind, manifest.name, scope, replicas, manifest.place("spec", "replicas"))
    return {(pool.kind, pool.name): pool}


def _topology_pools(cluster: Object) -> Iterator[_DeclaredPool]:
    spec = cluster.root.at(*topology.TOPOLOGY_PATH)
    if not spec:
        return
    replicas = _parse_count(spec.at("controlPlane", "replicas"))
    place = cluster.place(*topology.TOPOLOGY_PATH, "controlPlane", "replicas")
    yield _DeclaredPool("ControlPlane", f"{cluster.name}-control-plane", Scope.CONTROL_PLANE, replicas, place)
    for kind, field in ((MACHINE_DEPLOYMENT.name, "machineDeployments"), ("MachinePool", "machinePools")):
        for entry in spec.items("workers", field):
            name = f"{cluster.name}-{entry.text('name')}"
            yield _DeclaredPool(kind, name, Scope.WORKERS, _parse_count(entry.at("replicas")), entry.place)


def _autoscaler_maximum(manifest: Object) -> YamlNode | None:
    return manifest.annotation_node(f"{AUTOSCALER_PREFIX}-max-size")


def _parse_count(node: YamlNode | None, default: int | None = None) -> int | None:
    """Return the node's whole number, `default` if the node is absent, or None for a value such as `${COUNT}`."""
    if node is None:
        return default
    text = node.text()
    if text.isdecimal() and len(text) <= _MAX_COUNT_DIGITS:
        return int(text)
    return None
