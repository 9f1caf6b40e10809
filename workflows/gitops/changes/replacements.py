"""Find the pools whose machines are replaced between two trees, and the fields that cause it.

Each object of the later tree is paired with its earlier version. If a MachineDeployment has a new Kubernetes version,
for example, its pair becomes a `PoolChange`.

The pools of a ClusterClass have no manifests of their own: Cluster API generates them from the Cluster's
`spec.topology`. They are reconstructed here for both commits.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.model import Pool
from guards.judge.successor import Capabilities, Successor
from guards.judge.talos_version_sources import name_running_talos
from guards.kube.access import CLUSTER
from guards.kube.capi.rows import parse_skipped_checks
from guards.parameters import Scope
from guards.shared.groups import group_pairs
from workflows.gitops.changes.model import PoolChange
from workflows.gitops.clusters import comparison, topology
from workflows.gitops.clusters.pairs import ClusterKey, cluster_key_of
from workflows.gitops.clusters.references import resolve_references
from workflows.gitops.clusters.successor_reader import SuccessorReader
from workflows.gitops.edits.effect import Effect, pool_version, short_field_name
from workflows.gitops.objects import Object
from workflows.gitops.rules import pools, rejected
from workflows.gitops.rules.parallel import TopologyCluster, find_rolling_pools
from workflows.gitops.tree import ObjectChange, Tree


def find_replaced_pools(new_tree: Tree, old_tree: Tree) -> dict[ClusterKey, list[PoolChange]]:
    """Return the pools whose machines the change from `old_tree` to `new_tree` would replace, grouped by cluster.

    Raises Malformed.
    """
    by_cluster: dict[ClusterKey, list[PoolChange]] = {}
    reader = SuccessorReader(new_tree, Capabilities())
    old_reader = SuccessorReader(old_tree, Capabilities())
    for pair in comparison.pair_with_base_objects(new_tree, old_tree):
        for change in _changes_of(new_tree, old_tree, pair):
            # The first successor of a Cluster with a topology is that of its control plane.
            if change.pool.scope is Scope.CONTROL_PLANE or not change.pool.is_topology_managed:
                new = next(reader.successors(*pair.after), None)
                old = next(old_reader.successors(*pair.before), None)
                change = _with_successors(change, new, old)
            by_cluster.setdefault(cluster_key_of(new_tree, pair.after), []).append(change)
    return by_cluster


def _with_successors(change: PoolChange, new: Successor | None, old: Successor | None) -> PoolChange:
    """Add what the pool's next machine shows, after the commit and before it."""
    return replace(
        change,
        successor=new if change.pool.scope is Scope.CONTROL_PLANE else None,
        old_talos=name_running_talos(old) if old else "",
        new_talos=name_running_talos(new) if new else "",
    )


def _changes_of(new_tree: Tree, old_tree: Tree, pair: ObjectChange) -> Iterator[PoolChange]:
    """Yield the rollouts that one edited object causes: a pool's own, or those of a Cluster's topology."""
    new_applier, new = pair.after
    old_applier, old = pair.before
    if new.is_scaled_to_zero or old.is_scaled_to_zero:
        return  # machines are only created or deleted, and none is replaced

    if new.is_pool:
        reasons = tuple(dict.fromkeys(_replacement_reasons(new_tree, old_tree, pair)))
        if reasons:
            cluster_key = cluster_key_of(new_tree, pair.after)
            yield PoolChange(
                cluster_name=cluster_key.cluster_name,
                namespace=cluster_key.namespace,
                pool=_as_pool(new),
                old_version=pool_version(old),
                reasons=reasons,
            )
    elif new.is_kind(CLUSTER):
        new_cluster = TopologyCluster(new_tree, new_applier, new)
        old_cluster = TopologyCluster(old_tree, old_applier, old)
        yield from _find_topology_changes(new_cluster, old_cluster)


def _as_pool(manifest: Object) -> Pool:
    """Convert a pool's manifest to the model that the rollout rules use."""
    return replace(
        pools.parse_pool(manifest),
        kind=manifest.kind,
        api_version=manifest.version,
        name=manifest.name,
        version=pool_version(manifest),
        skipped_preflight_checks=parse_skipped_checks(manifest.plain_data),
    )


def _replacement_reasons(new_tree: Tree, old_tree: Tree, pair: ObjectChange) -> Iterator[str]:
    """Yield each change that replaces the pool's machines, including the fields in which a renamed template differs."""
    for consequence in pair.consequences:
        if consequence.effect is Effect.REPLACES:
            yield consequence.description
    for new, old in find_renamed_templates(new_tree, old_tree, pair):
        for path in rejected.find_template_edits(new, old):
            yield f"{new.kind} {short_field_name(path)}"


def find_renamed_templates(new_tree: Tree, old_tree: Tree, pair: ObjectChange) -> Iterator[tuple[Object, Object]]:
    """Yield each template that a pool now references under a new name, with the old template."""
    old_targets = resolve_references(old_tree, *pair.before)
    old_by_kind = {old.kind: old for _, old in old_targets if not old.is_kind(CLUSTER)}
    for _, new in resolve_references(new_tree, *pair.after):
        old = old_by_kind.get(new.kind)
        if old is not None and new.name != old.name:
            yield new, old


def _find_topology_changes(after: TopologyCluster, before: TopologyCluster) -> list[PoolChange]:
    """Return how a commit changes the pools that a Cluster gets from its ClusterClass, if any. Raises Malformed."""
    edited_pools = {pool.name: pool for pool, _ in find_rolling_pools(after, before)}
    # For a pool that is in both, the generated manifest wins, because it includes the rollout strategy.
    manifests = edited_pools | _generated_pools(after)
    new_version = after.cluster.root.text(*topology.TOPOLOGY_PATH, "version")
    old_version = before.cluster.root.text(*topology.TOPOLOGY_PATH, "version")

    changes = []
    for name, reasons in group_pairs(_topology_reasons(after, before)).items():
        manifest = manifests[name]
        pool = replace(
            pools.parse_pool(manifest),
            kind=manifest.kind,
            name=name,
            version=new_version,
            is_topology_managed=True,
        )
        change = PoolChange(
            cluster_name=after.cluster.name,
            namespace=after.cluster.namespace,
            pool=pool,
            old_version=old_version,
            reasons=tuple(reasons),
            is_topology_version_only=name not in edited_pools,
        )
        changes.append(change)
    return changes


def _generated_pools(revision: TopologyCluster) -> dict[str, Object]:
    """Return the manifests that Cluster API would generate for the Cluster's pools, by name."""
    control_plane = topology.derive_control_plane(revision.tree, revision.applier, revision.cluster)
    deployments = topology.derive_machine_deployments(revision.tree, revision.applier, revision.cluster)
    return {pool.name: pool for pool in (*control_plane, *deployments)}


def _topology_reasons(after: TopologyCluster, before: TopologyCluster) -> Iterator[tuple[str, str]]:
    """Yield the name of each pool whose machines the commit replaces, once with each reason."""
    new_version = after.version_node.value
    old_version = before.version_node.value
    if after.cluster.root.at(*topology.TOPOLOGY_PATH) and new_version != old_version:
        # A new version reaches the control plane, and each worker pool that has machines at both ends of the range.
        nonempty_before = set(_workers_with_machines(before.cluster))
        for name, pool in _generated_pools(after).items():
            is_control_plane = bool(pool.control_plane_adapter)  # only control-plane kinds have an adapter
            if is_control_plane or (name in nonempty_before and not pool.is_scaled_to_zero):
                yield name, f"topology.version {old_version} → {new_version}"

    for pool, place in find_rolling_pools(after, before):
        yield pool.name, f"ClusterClass or topology change in {place.path}:{place.line}"


def _workers_with_machines(cluster: Object) -> Iterator[str]:
    for entry in topology.list_worker_pools(cluster):
        if entry.text("replicas") != "0":
            yield f"{cluster.name}-{entry.text('name')}"
