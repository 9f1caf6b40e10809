"""Read LINSTOR's state with the read-only account.

LINSTOR knows where the replicas are, and Kubernetes knows which claims use them and which Nodes are Ready. This module
joins both into a `LinstorState`. A *row* is an object as LINSTOR's API returns it. That API calls a volume a
*definition*, and each of its replicas a *resource*, which has the definition's name. A PV is a PersistentVolume.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import UTC, datetime

from guards.checks.linstor import controller, metrics
from guards.checks.linstor.controller import DefinitionRow, GroupRow, Listing, NodeRow, PoolRow, Properties, ResourceRow
from guards.checks.linstor.kubernetes_objects import (
    KubernetesNode,
    PersistentVolume,
    list_nodes,
    list_persistent_volumes,
    list_satellites,
)
from guards.checks.linstor.state import LinstorState, Node, Replica, Satellite, StoragePool, Volume
from guards.kube.api.client import Client
from guards.kube.errors import Unreachable

_ERROR_BITS = 0xC000_0000_0000_0000  # the bits of `ret_code` that an error sets; a warning sets only the first
_DEFAULT_PERIOD_SECONDS = 3600  # LINSTOR's default for `BalanceResourcesInterval` and `BalanceResourcesGracePeriod`

_UNKNOWN_DISK_STATE = ""
_INACTIVE_FLAGS = frozenset({"DELETE", "DRBD_DELETE", "INACTIVE", "INACTIVATING", "EVICTED"})
_DISK_REMOVAL_FLAGS = frozenset({"EVACUATE", "DISK_REMOVE_REQUESTED", "DISK_REMOVING"})
_DISKLESS_FLAGS = frozenset({"DISKLESS", "DRBD_DISKLESS", "TIE_BREAKER"})


def read_state(client: Client, namespace: str) -> LinstorState:
    """Join LINSTOR's objects with the Nodes, satellites and PersistentVolumes of Kubernetes. Raises KubeError."""
    # Each object is read before those that it refers to, so that a new volume is either absent or complete.
    persistent_volumes = list_persistent_volumes(client)
    satellites = list_satellites(client)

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

    volumes = _build_volumes(listing, nodes, persistent_volumes)
    if is_from_metrics:
        volumes = [_fill_gaps_of_metrics(volume, listing) for volume in volumes]

    properties = listing.controller_properties
    balancing_delay = _period_seconds(properties.balancing_interval) + _period_seconds(properties.balancing_grace)
    return LinstorState(
        namespace=namespace,
        nodes=nodes,
        volumes=tuple(volumes),
        balancing_delay_seconds=balancing_delay,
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
    pools_with_disks = {}
    for pool in pools:
        if pool.node_name == row.name and pool.provider_kind != "DISKLESS":
            pools_with_disks[pool.storage_pool_name] = _build_pool(pool)

    is_online = row.connection_status == "ONLINE" and {"DELETE", "EVICTED"}.isdisjoint(row.flags)
    return Node(
        name=row.name,
        online=is_online,
        accepts_new_replicas="EVACUATE" not in row.flags and row.autoplace_target.lower() != "false",
        pools=pools_with_disks,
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


def _period_seconds(value: str | None) -> int:
    return int(value) if value and value.isdecimal() else _DEFAULT_PERIOD_SECONDS


def _build_volumes(
    listing: Listing, nodes: Mapping[str, Node], persistent_volumes: list[PersistentVolume]
) -> list[Volume]:
    """Return all volumes in order of name, including PVs of which LINSTOR has no replica.

    Raise Unreachable if LINSTOR's lists disagree, because an object was deleted between two requests.
    """
    pvs_by_resource: dict[str, list[PersistentVolume]] = defaultdict(list)
    for pv in persistent_volumes:
        pvs_by_resource[pv.resource].append(pv)

    volumes = _build_existing_volumes(listing, nodes, pvs_by_resource)
    known_names = {volume.resource_name for volume in volumes}
    known_names.update(definition.name for definition in listing.definitions if _is_being_deleted(definition))
    for name, pvs in pvs_by_resource.items():
        if name not in known_names:
            volumes.append(_build_missing_volume(pvs[0]))
    return sorted(volumes, key=lambda volume: volume.name)


def _build_existing_volumes(
    listing: Listing, nodes: Mapping[str, Node], pvs_by_resource: Mapping[str, list[PersistentVolume]]
) -> list[Volume]:
    """Return the volumes that have replicas. LINSTOR also keeps definitions without any, for their snapshots."""
    rows_by_resource = _group_replica_rows(listing, nodes)
    node_by_host = {(row.uname or row.name).lower(): row.name for row in listing.nodes}

    volumes = []
    for definition in listing.definitions:
        rows = rows_by_resource.get(definition.name)
        if not rows or _is_being_deleted(definition):
            continue
        group = listing.group_by_definition[definition.name]
        if group is None:
            raise _inconsistency_error(f"resource {definition.name}")
        replicas = tuple(_build_replica(row, rows, nodes[row.node_name], node_by_host) for row in rows)
        pvs = pvs_by_resource.get(definition.name, [])
        volumes.append(_build_volume(definition, group, listing.controller_properties, pvs, replicas))
    return volumes


def _is_being_deleted(definition: DefinitionRow) -> bool:
    # LINSTOR cannot finish deleting a volume while one of its nodes is dead. Such a volume is left out, or it would
    # hold the repair of that node.
    return "DELETE" in definition.flags


def _group_replica_rows(listing: Listing, nodes: Mapping[str, Node]) -> dict[str, list[ResourceRow]]:
    """Group the replicas by volume. Raise Unreachable if the volume or the node of one is not listed."""
    rows_by_resource = defaultdict(list)
    defined_names = {definition.name for definition in listing.definitions}
    for row in listing.resources:
        if row.name not in defined_names or row.node_name not in nodes:
            raise _inconsistency_error(f"resource {row.name} on {row.node_name}")
        rows_by_resource[row.name].append(row)
    return rows_by_resource


def _build_volume(
    definition: DefinitionRow,
    group: GroupRow,
    controller_properties: Properties,
    pvs: list[PersistentVolume],
    replicas: tuple[Replica, ...],
) -> Volume:
    """Return a volume with its settings: the definition overrides the group, which overrides the controller."""
    uses_drbd = all(replica.uses_drbd for replica in replicas)
    desired_copies = 1
    if uses_drbd and group.place_count:
        desired_copies = max(group.place_count, 1)

    levels = (definition.props, group.props, controller_properties)
    balancing = _most_specific(level.balancing for level in levels)
    initial_sync = _most_specific(level.initial_sync for level in levels)
    inherited_action = _most_specific(level.evacuation_action for level in levels)
    actions = [_most_specific([pv.evacuation_action, inherited_action]) for pv in pvs]

    return Volume(
        resource_name=definition.name,
        claim_name=pvs[0].claim if pvs else "",
        resource_group_name=group.name,
        desired_copies=desired_copies,
        uses_drbd=uses_drbd,
        replicas=replicas,
        allowed_pool_names=frozenset(group.pools),
        is_auto_balanced=balancing != "false",
        forces_initial_sync=initial_sync == "true",
        deleted_by_evacuation="delete" in actions,
    )


def _build_missing_volume(pv: PersistentVolume) -> Volume:
    """Return a volume that Kubernetes has, and of which LINSTOR reports nothing."""
    return Volume(
        resource_name=pv.resource,
        claim_name=pv.claim,
        resource_group_name="",
        desired_copies=1,
        uses_drbd=False,
        replicas=(),
        allowed_pool_names=frozenset(),
        is_auto_balanced=False,
        forces_initial_sync=False,
        deleted_by_evacuation=False,
    )


def _most_specific(values: Iterable[str | None]) -> str:
    """Return the value of the most specific level that sets a property, in lower case."""
    return next((value.lower() for value in values if value), "")


def _inconsistency_error(subject: str) -> Unreachable:
    return Unreachable(f"LINSTOR's lists disagree about {subject}, as they do while it is being deleted")


def _build_replica(
    row: ResourceRow, siblings: list[ResourceRow], node: Node, node_by_host: Mapping[str, str]
) -> Replica:
    """Return the replica in `row`. `siblings` has the rows of all replicas of the same volume.

    DRBD knows its peers by host name, which `node_by_host` translates to the names of their nodes.
    """
    connected_peers = set()
    standalone_peers = set()
    for host, connection in (row.connections or {}).items():
        peer = node_by_host.get(host.lower())
        if peer is None:
            continue
        if connection.connected:
            connected_peers.add(peer)
        if connection.message == "StandAlone":
            standalone_peers.add(peer)

    return Replica(
        node=node,
        uses_drbd=row.top_layer == "DRBD",
        has_disk=_DISKLESS_FLAGS.isdisjoint(row.flags),
        active=_INACTIVE_FLAGS.isdisjoint(row.flags),
        is_disk_being_removed=not _DISK_REMOVAL_FLAGS.isdisjoint(row.flags),
        has_temporary_disk="AUTO_DISKFUL" in row.flags,
        disk_states=_disk_states(row, siblings),
        pool_names=frozenset(volume.storage_pool_name for volume in row.volumes),
        allocated_kib=sum(volume.allocated_size_kib or 0 for volume in row.volumes),
        connected_peer_names=frozenset(connected_peers),
        standalone_peer_names=frozenset(standalone_peers),
        created_at=_parse_creation_time(row.create_timestamp),
    )


def _disk_states(row: ResourceRow, siblings: list[ResourceRow]) -> frozenset[str]:
    """Return the states of the replica's DRBD volumes. One that only a sibling has counts as unknown."""
    states: dict[int, str] = {}
    for sibling in siblings:
        for volume in sibling.volumes:
            states[volume.volume_number] = _UNKNOWN_DISK_STATE
    for volume in row.volumes:
        states[volume.volume_number] = volume.disk_state or _UNKNOWN_DISK_STATE
    return frozenset(states.values())


def _parse_creation_time(milliseconds: int | None) -> datetime | None:
    seconds = (milliseconds or 0) // 1000
    if seconds <= 1:  # until a replica is complete, its timestamp is a placeholder of one second
        return None
    return datetime.fromtimestamp(seconds, UTC)
