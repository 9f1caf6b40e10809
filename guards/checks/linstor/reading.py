"""Read LINSTOR's state with the read-only account.

LINSTOR knows where the replicas are, and Kubernetes knows which claims use them and which Nodes are Ready. This module
joins both into a `LinstorState`. A *row* is an object as LINSTOR's API returns it.
"""

from dataclasses import replace

from guards.checks.linstor import controller, metrics
from guards.checks.linstor.controller import Listing, NodeRow, PoolRow, Properties
from guards.checks.linstor.kubernetes_objects import (
    KubernetesNode,
    list_nodes,
    list_persistent_volumes,
    list_satellites,
)
from guards.checks.linstor.state import LinstorState, Node, Satellite, StoragePool, Volume
from guards.checks.linstor.volumes import build_volumes
from guards.kube.api.client import Client
from guards.kube.errors import Unreachable

_ERROR_BITS = 0xC000_0000_0000_0000
"""The bits of `ret_code` that an error sets. A warning sets only the first."""
_DEFAULT_PERIOD_SECONDS = 3600
"""LINSTOR's default for `BalanceResourcesInterval` and `BalanceResourcesGracePeriod`."""


def read_state(client: Client, namespace: str) -> LinstorState:
    """Join LINSTOR's objects with the Nodes, satellites and PersistentVolumes of Kubernetes. Raises KubeError."""
    # Each object is read before those that it refers to, so that a new volume is either absent or complete.
    persistent_volumes = list_persistent_volumes(client)
    satellites = list_satellites(client)

    # With `apiTLS`, LINSTOR's API needs a client certificate, which the API server's proxy cannot present. Its metrics
    # stay on plain HTTP, so the rows are rebuilt from those, without flags, connections or settings.
    is_from_metrics = any(satellite.uses_api_tls for satellite in satellites.values())
    if is_from_metrics:
        class_names = {pv.resource: pv.storage_class for pv in persistent_volumes}
        listing = metrics.read_listing(client, namespace, class_names)
    else:
        listing = controller.read_listing(client, namespace)
    if not listing.nodes:  # LINSTOR answers a request that it denies with an empty list
        raise Unreachable(f"LINSTOR in {namespace} lists no node: it is not set up, or denies access")

    kubernetes_nodes = list_nodes(client)
    nodes = {}
    for row in listing.nodes:
        nodes[row.name] = _build_node(row, listing.pools, satellites.get(row.name), kubernetes_nodes.get(row.name))

    volumes = build_volumes(listing, nodes, persistent_volumes)
    if is_from_metrics:
        volumes = [_fill_gaps_of_metrics(volume, listing) for volume in volumes]

    return LinstorState(
        namespace=namespace,
        nodes=nodes,
        volumes=tuple(volumes),
        balancing_delay_seconds=_balancing_delay_seconds(listing.controller_properties),
        is_from_metrics=is_from_metrics,
    )


def _fill_gaps_of_metrics(volume: Volume, listing: Listing) -> Volume:
    """Return the volume with assumptions in place of what the metrics do not report.

    The metrics have no connections, so replicas on online nodes count as connected. Each run warns of this assumption.
    """
    online = frozenset(replica.node.name for replica in volume.replicas if replica.node.online)
    replicas = []
    for replica in volume.replicas:
        peers = online if replica.node.online else replica.connected_peer_names
        replicas.append(replace(replica, connected_peer_names=peers))

    group = listing.group_by_definition.get(volume.resource_name)
    has_count = group is not None and group.place_count is not None
    return replace(volume, replicas=tuple(replicas), is_replica_count_unknown=volume.uses_drbd and not has_count)


def _build_node(
    row: NodeRow, pools: list[PoolRow], satellite: Satellite | None, kubernetes: KubernetesNode | None
) -> Node:
    with_disks = [pool for pool in pools if pool.node_name == row.name and pool.provider_kind != "DISKLESS"]
    return Node(
        name=row.name,
        online=row.connection_status == "ONLINE" and {"DELETE", "EVICTED"}.isdisjoint(row.flags),
        accepts_new_replicas="EVACUATE" not in row.flags and row.autoplace_target.lower() != "false",
        pools={pool.storage_pool_name: _build_pool(pool) for pool in with_disks},
        satellite=satellite,
        has_kubernetes_node=kubernetes is not None,
        ready=kubernetes is not None and kubernetes.ready,
        down_since=kubernetes.down_since if kubernetes else None,
        registered_at=kubernetes.created_at if kubernetes else None,
    )


def _build_pool(row: PoolRow) -> StoragePool:
    failed = any(report.ret_code & _ERROR_BITS == _ERROR_BITS for report in row.reports)
    # LINSTOR clears the errors of a thick pool whenever the pools are listed. A missing volume group may therefore
    # show only as a capacity of zero.
    usable = not failed and (row.total_capacity or 0) > 0
    return StoragePool(
        name=row.storage_pool_name, provider_kind=row.provider_kind, usable=usable, free_kib=row.free_capacity or 0
    )


def _balancing_delay_seconds(properties: Properties) -> int:
    return _period_seconds(properties.balancing_interval) + _period_seconds(properties.balancing_grace)


def _period_seconds(value: str | None) -> int:
    return int(value) if value and value.isdecimal() else _DEFAULT_PERIOD_SECONDS
