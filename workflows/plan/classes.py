"""Detection of the ClusterClass pools whose machines a commit replaces.

These pools have no manifests of their own: Cluster API generates them from the Cluster's `spec.topology`. They are
reconstructed here for both commits. A `TopologyCluster` is the Cluster at one commit, with the tree that has its class.
"""

from collections.abc import Iterator
from dataclasses import replace

from workflows.plan.commit import PoolChange
from workflows.verify.objects import Object, group_pairs
from workflows.verify.rules import pool_manifest, topology, topology_pools
from workflows.verify.rules.class_changes import TopologyCluster, find_rolling_pools


def find_topology_changes(after: TopologyCluster, before: TopologyCluster) -> list[PoolChange]:
    """Return how a commit changes the pools that a Cluster gets from its ClusterClass.

    Empty if the Cluster has no ClusterClass. Raises Malformed.
    """
    edited_pools = {pool.name: pool for pool, _ in find_rolling_pools(after, before)}
    # For a pool that is in both, the generated manifest wins, because it includes the rollout strategy.
    manifests = edited_pools | _generated_pools(after)
    new_version = after.cluster.root.text(*topology.TOPOLOGY_PATH, "version")
    old_version = before.cluster.root.text(*topology.TOPOLOGY_PATH, "version")

    changes = []
    for name, reasons in group_pairs(_replacement_reasons(after, before)).items():
        manifest = manifests[name]
        pool = replace(
            pool_manifest.parse_pool(manifest),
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
    control_plane = topology_pools.derive_control_plane(revision.tree, revision.applier, revision.cluster)
    deployments = topology_pools.derive_machine_deployments(revision.tree, revision.applier, revision.cluster)
    return {pool.name: pool for pool in (*control_plane, *deployments)}


def _replacement_reasons(after: TopologyCluster, before: TopologyCluster) -> Iterator[tuple[str, str]]:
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
