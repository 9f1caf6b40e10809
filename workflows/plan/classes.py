"""Detection of the ClusterClass pools whose machines a commit replaces."""

from collections.abc import Iterator
from dataclasses import replace

from workflows.plan.commit import Change
from workflows.verify.objects import Object
from workflows.verify.rules import pools, topology
from workflows.verify.rules.class_changes import Seen, rolling


def of_class(now: Seen, was: Seen) -> list[Change]:
    """Return how a commit changes the pools that a Cluster gets from its ClusterClass.

    Empty if the Cluster has no ClusterClass. Raises Malformed.
    """
    edited = {item.name: item for item, _ in rolling(now, was)}
    made = edited | _pools(now)  # the latter have their strategies
    reasons: dict[str, list[str]] = {}
    for item, why in _rolling(now, was):
        reasons.setdefault(item.name, []).append(why)
    version, before = (each.cluster.root.text(*topology.TOPOLOGY, "version") for each in (now, was))
    return [
        Change(
            cluster=now.cluster.name,
            namespace=now.cluster.namespace,
            pool=replace(
                pools.written(made[name]), kind=made[name].kind, name=name, version=version, from_topology=True
            ),
            before=before,
            why=tuple(why),
            only_topology_version=name not in edited,
        )
        for name, why in reasons.items()
    ]


def _pools(seen: Seen) -> dict[str, Object]:
    of_cluster = seen.tree, seen.applier, seen.cluster
    return {item.name: item for item in (*topology.control_plane(*of_cluster), *topology.deployments(*of_cluster))}


def _rolling(now: Seen, was: Seen) -> Iterator[tuple[Object, str]]:
    """Yield each pool of a ClusterClass-based Cluster whose machines a commit replaces, with the reason.

    `was` and `now` are the Cluster before and after the commit. A new Kubernetes version affects all pools, one after
    another.
    """
    version, before = now.version.value, was.version.value
    if now.cluster.root.at(*topology.TOPOLOGY) and version != before:
        filled = (pool for pool in topology.pools_of(was.cluster) if pool.text("replicas") != "0")
        had = {f"{was.cluster.name}-{pool.text('name')}" for pool in filled}
        for name, item in _pools(now).items():
            if item.adapter or (name in had and not item.is_empty):
                yield item, f"topology.version {before} → {version}"
    for item, place in rolling(now, was):
        yield item, f"ClusterClass or topology change in {place.path}:{place.line}"
