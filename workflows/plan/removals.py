"""Detect the machines that a commit deletes without replacing them.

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

from guards.kube.access import CLUSTER
from workflows.plan.changes import ClusterKey, cluster_key_of
from workflows.plan.commit import PoolReduction
from workflows.plan.declared_pools import (
    DeclaredPool,
    PoolsByKey,
    autoscaler_maximum,
    declared_pools,
    group_pools_by_cluster,
    parse_count,
)
from workflows.verify.appliers.model import Applier
from workflows.verify.appliers.pruning import PruneOutcome, predict_pruning
from workflows.verify.objects import Object, group_pairs
from workflows.verify.rules import pruned
from workflows.verify.rules.changes import pair_with_base_objects
from workflows.verify.rules.losses import find_teardowns
from workflows.verify.tree import Tree


def find_pool_reductions(after: Tree, before: Tree) -> dict[ClusterKey, list[PoolReduction]]:
    """Return the pools that are scaled down or dropped between two git trees, by cluster, control plane first."""
    pools_by_cluster = group_pools_by_cluster(before)
    deletions = [*_dropped_pools(after, before, pools_by_cluster), *_torn_down_pools(after, before, pools_by_cluster)]
    by_cluster = group_pairs([*_scale_downs(after, before), *deletions])
    for cluster_key, reductions in by_cluster.items():
        # A pool can be both scaled down and deleted. The deletions were listed last, so they win.
        by_pool = {(reduction.kind, reduction.name): reduction for reduction in reductions}
        by_cluster[cluster_key] = sorted(by_pool.values(), key=lambda reduction: (reduction.scope, reduction.name))
    return by_cluster


def _scale_downs(after: Tree, before: Tree) -> Iterator[tuple[ClusterKey, PoolReduction]]:
    """Yield the pools that shrink or leave a topology, among the manifests that both commits have."""
    for change in pair_with_base_objects(after, before):
        _, new = change.after
        _, old = change.before
        if not pruned.has_machines(new):
            continue
        new_pools = declared_pools(new)
        for key, old_pool in declared_pools(old).items():
            if reduction := _scale_down(new, new_pools.get(key), old_pool):
                cluster_key = cluster_key_of(after, change.after)
                yield cluster_key, replace(reduction, is_from_topology=new.is_kind(CLUSTER))


def _scale_down(manifest: Object, new: DeclaredPool | None, old: DeclaredPool) -> PoolReduction | None:
    """Compare the two sizes of a pool. Return None unless it is known to shrink."""
    if new is None:
        return old.deletion(f"removed from the topology of Cluster {manifest.name}")

    remaining_count = new.replicas
    if remaining_count is None:  # Cluster API then keeps the current number, up to the autoscaler's maximum
        remaining_count = parse_count(autoscaler_maximum(manifest))
    if old.replicas is None or remaining_count is None or remaining_count >= old.replicas:
        return None
    return old.reduction(remaining_count=remaining_count, reason=f"replicas {old.replicas} → {remaining_count}")


def _dropped_pools(
    after: Tree, before: Tree, pools_by_cluster: dict[ClusterKey, PoolsByKey]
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
            pools = pools_by_cluster[cluster_key] if is_cluster else declared_pools(manifest)
            reductions = [pool.deletion(reason) for pool in pools.values()]
        else:
            reason = _why_kept(applier, manifest, pruner)
            pools = declared_pools(manifest)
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
    after: Tree, before: Tree, pools_by_cluster: dict[ClusterKey, PoolsByKey]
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
            pools = pools_by_cluster[cluster_key] if manifest.is_kind(CLUSTER) else declared_pools(manifest)
            for pool in pools.values():
                yield cluster_key, replace(pool.deletion(reason), is_teardown=True)
