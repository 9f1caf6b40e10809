"""Detection of the ClusterClass pools whose machines a commit replaces.

These pools have no manifests of their own: Cluster API generates them from the Cluster's `spec.topology`. They are
reconstructed here for both commits. A `Seen` is the Cluster at one commit, with the tree that has its class.
"""

from collections.abc import Iterator
from dataclasses import replace

from workflows.plan.commit import Change
from workflows.verify.objects import Object, grouped
from workflows.verify.rules import pools, topology
from workflows.verify.rules.class_changes import Seen, rolling


def of_class(after: Seen, before: Seen) -> list[Change]:
    """Return how a commit changes the pools that a Cluster gets from its ClusterClass.

    Empty if the Cluster has no ClusterClass. Raises Malformed.
    """
    edited = {pool.name: pool for pool, _ in rolling(after, before)}
    manifests = edited | _pools(after)  # `_pools` wins, because its manifests include the rollout strategy
    new_version = after.cluster.root.text(*topology.TOPOLOGY, "version")
    old_version = before.cluster.root.text(*topology.TOPOLOGY, "version")

    changes = []
    for name, reasons in grouped(_reasons(after, before)).items():
        manifest = manifests[name]
        pool = replace(pools.written(manifest), kind=manifest.kind, name=name, version=new_version, from_topology=True)
        change = Change(
            cluster=after.cluster.name,
            namespace=after.cluster.namespace,
            pool=pool,
            before=old_version,
            why=tuple(reasons),
            only_topology_version=name not in edited,
        )
        changes.append(change)
    return changes


def _pools(seen: Seen) -> dict[str, Object]:
    control_plane = topology.control_plane(seen.tree, seen.applier, seen.cluster)
    deployments = topology.deployments(seen.tree, seen.applier, seen.cluster)
    return {pool.name: pool for pool in (*control_plane, *deployments)}


def _reasons(after: Seen, before: Seen) -> Iterator[tuple[str, str]]:
    """Yield the name of each pool whose machines the commit replaces, once with each reason."""
    new_version = after.version.value
    old_version = before.version.value
    if after.cluster.root.at(*topology.TOPOLOGY) and new_version != old_version:
        # A new version reaches the control plane, and each worker pool that has machines at both ends of the range.
        had_machines = set(_workers_with_machines(before.cluster))
        for name, pool in _pools(after).items():
            if pool.adapter or (name in had_machines and not pool.is_empty):
                yield name, f"topology.version {old_version} → {new_version}"
    for pool, place in rolling(after, before):
        yield pool.name, f"ClusterClass or topology change in {place.path}:{place.line}"


def _workers_with_machines(cluster: Object) -> Iterator[str]:
    for entry in topology.pools_of(cluster):
        if entry.text("replicas") != "0":
            yield f"{cluster.name}-{entry.text('name')}"
