"""Read LINSTOR's state with the read-only account.

LINSTOR knows where the replicas are, and Kubernetes knows which claims use them and which Nodes are Ready. This module
joins both into the model of `state`, which also explains LINSTOR's terms. A *row* is an object of LINSTOR's API, and a
*PV* is a PersistentVolume.

LINSTOR calls a volume a *definition*, and each of its replicas a *resource*, which has the definition's name. A *group*
sets the number of replicas, a *satellite* is the agent on a node, and a *pool* here is a node's storage pool. A
replica's *peers* are the nodes to which it is connected.

`read_state` is the only entry point. It reads the objects of Kubernetes and a `Listing` of all rows, builds the nodes,
and then builds each volume with its replicas on those nodes.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from guards.checks.linstor import controller, metrics
from guards.checks.linstor.controller import DefinitionRow, GroupRow, Listing, NodeRow, PoolRow, Properties, ResourceRow
from guards.checks.linstor.declared import CSI_DRIVER
from guards.checks.linstor.state import LinstorState, Node, Replica, Satellite, StoragePool, Volume
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import NotServed, Unreachable
from guards.kube.fields import (
    get_annotation,
    get_field,
    get_list,
    get_str,
    get_str_list,
    get_time,
    is_deleting,
    require_str,
)
from guards.kube.ports import Object

SATELLITE = Kind("LinstorSatellite", "piraeus.io", "linstorsatellites", ("v1",))
_NODE = Kind("Node", "", "nodes", ("v1",))
_PERSISTENT_VOLUME = Kind("PersistentVolume", "", "persistentvolumes", ("v1",))

_ERROR_BITS = 0xC000_0000_0000_0000
"""The bits of `ret_code` that an error sets. A warning sets only the first."""
_DEFAULT_PERIOD_SECONDS = 3600
"""LINSTOR's default for `BalanceResourcesInterval` and `BalanceResourcesGracePeriod`."""
_UNKNOWN_DISK_STATE = ""
_INACTIVE_FLAGS = frozenset({"DELETE", "DRBD_DELETE", "INACTIVE", "INACTIVATING", "EVICTED"})
_DISK_REMOVAL_FLAGS = frozenset({"EVACUATE", "DISK_REMOVE_REQUESTED", "DISK_REMOVING"})
_DISKLESS_FLAGS = frozenset({"DISKLESS", "DRBD_DISKLESS", "TIE_BREAKER"})


@dataclass(frozen=True, slots=True)
class _PersistentVolume:
    resource: str
    claim: str
    storage_class: str
    evacuation_action: str | None


@dataclass(frozen=True, slots=True)
class _KubernetesNode:
    ready: bool
    down_since: datetime | None
    created_at: datetime | None


def read_state(client: Client, namespace: str) -> LinstorState:
    """Join LINSTOR's objects with the Nodes, satellites and PersistentVolumes of Kubernetes. Raises KubeError."""
    # Each object is read before those that it refers to, so that a new volume is either absent or complete.
    parsed_volumes = client.list(_PERSISTENT_VOLUME, CLUSTER_WIDE, ANY_LABELS, _parse_persistent_volume)
    persistent_volumes = [volume for volume in parsed_volumes if volume]
    satellites = dict(client.list(SATELLITE, CLUSTER_WIDE, ANY_LABELS, _parse_satellite))

    # With `apiTLS`, LINSTOR's API needs a client certificate, which the API server's proxy cannot present. Its metrics
    # stay on plain HTTP, so the rows are rebuilt from those, without flags, connections or settings.
    from_metrics = any(satellite.uses_api_tls for satellite in satellites.values())
    if from_metrics:
        class_names = {pv.resource: pv.storage_class for pv in persistent_volumes}
        listing = metrics.read_listing(client, namespace, class_names)
    else:
        listing = controller.read_listing(client, namespace)
    if not listing.nodes:  # LINSTOR answers a request that it denies with an empty list
        raise Unreachable(f"LINSTOR in {namespace} lists no node: it is not set up, or denies access")

    kubernetes_nodes = dict(client.list(_NODE, CLUSTER_WIDE, ANY_LABELS, _parse_kubernetes_node))
    nodes = {}
    for row in listing.nodes:
        nodes[row.name] = _build_node(row, listing.pools, satellites.get(row.name), kubernetes_nodes.get(row.name))

    volumes = _build_volumes(listing, nodes, persistent_volumes)
    if from_metrics:
        volumes = [_fill_gaps_of_metrics(volume, listing) for volume in volumes]

    delay = _period_seconds(listing.controller_properties.balancing_interval) + _period_seconds(
        listing.controller_properties.balancing_grace
    )
    return LinstorState(
        namespace=namespace,
        nodes=nodes,
        volumes=tuple(volumes),
        balancing_delay_seconds=delay,
        is_from_metrics=from_metrics,
    )


def _build_volumes(
    listing: Listing, nodes: Mapping[str, Node], persistent_volumes: list[_PersistentVolume]
) -> list[Volume]:
    """Return all volumes, including PersistentVolumes that LINSTOR does not list.

    Raise Unreachable if LINSTOR's lists disagree, because an object was deleted between two requests.
    """
    rows_by_resource: dict[str, list[ResourceRow]] = defaultdict(list)
    defined_names = {definition.name for definition in listing.definitions}
    for row in listing.resources:
        if row.name not in defined_names or row.node_name not in nodes:
            raise _inconsistency_error(f"resource {row.name} on {row.node_name}")
        rows_by_resource[row.name].append(row)

    # DRBD knows a peer by its host name, which need not be the name of its node.
    node_by_host = {(row.uname or row.name).lower(): row.name for row in listing.nodes}

    # By resource. Each definition takes its PVs out, so that those without a volume in LINSTOR remain.
    unmatched_pvs: dict[str, list[_PersistentVolume]] = defaultdict(list)
    for pv in persistent_volumes:
        unmatched_pvs[pv.resource].append(pv)

    volumes = []
    for definition in listing.definitions:
        rows = rows_by_resource[definition.name]
        # LINSTOR cannot finish deleting a volume while one of its nodes is dead. Such a volume is left out, or it
        # would hold the repair of that node.
        if "DELETE" in definition.flags:
            unmatched_pvs.pop(definition.name, None)
            continue
        if not rows:
            # LINSTOR keeps a definition without replicas for its snapshots. If a PersistentVolume refers to it, it is
            # reported as missing below.
            continue

        group = listing.group_by_definition[definition.name]
        if group is None:
            raise _inconsistency_error(f"resource {definition.name}")
        replicas = tuple(_build_replica(row, rows, nodes[row.node_name], node_by_host) for row in rows)
        pvs = unmatched_pvs.pop(definition.name, [])
        volumes.append(_build_volume(definition, group, listing.controller_properties, pvs, replicas))

    for pvs in unmatched_pvs.values():
        volumes.append(_build_missing_volume(pvs[0]))
    return sorted(volumes, key=lambda volume: volume.name)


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


def _inconsistency_error(subject: str) -> Unreachable:
    return Unreachable(f"LINSTOR's lists disagree about {subject}, as they do while it is being deleted")


def _parse_persistent_volume(manifest: Object) -> _PersistentVolume | None:
    """Return a PersistentVolume of LINSTOR in any phase, because a Released one still has its data."""
    if get_str(manifest, "spec", "csi", "driver") != CSI_DRIVER:
        return None
    claim = get_str(manifest, "spec", "claimRef", "name")
    handle = require_str(manifest, "spec", "csi", "volumeHandle")  # RESOURCE, or RESOURCE/NUMBER
    if claim:
        namespace = get_str(manifest, "spec", "claimRef", "namespace")
        claim = f"{namespace}/{claim}"
    return _PersistentVolume(
        resource=handle.partition("/")[0],
        claim=claim,
        storage_class=get_str(manifest, "spec", "storageClassName"),
        evacuation_action=get_annotation(manifest, controller.EVACUATION_ACTION),
    )


def _parse_satellite(manifest: Object) -> tuple[str, Satellite]:
    name = require_str(manifest, "metadata", "name")
    if get_field(manifest, "spec", "clusterRef", "externalController"):
        raise NotServed(
            f"LinstorSatellite {name} uses an external controller, which the entry does not support; "
            "see docs/storage.md#linstor"
        )

    pools = get_list(manifest, "spec", "storagePools")
    return name, Satellite(
        uses_api_tls=bool(get_str(manifest, "spec", "clusterRef", "clientSecretName")),
        deletion_policy=get_str(manifest, "spec", "deletionPolicy") or "Retain",
        pool_names=frozenset(get_str(pool, "name") for pool in pools),
        pools_with_devices=frozenset(
            get_str(pool, "name") for pool in pools if get_str_list(pool, "source", "hostDevices")
        ),
    )


def _parse_kubernetes_node(manifest: Object) -> tuple[str, _KubernetesNode]:
    ready = False
    down_since = None
    for condition in get_list(manifest, "status", "conditions"):
        if get_str(condition, "type") != "Ready":
            continue
        if get_str(condition, "status") == "True":
            ready = not is_deleting(manifest)
        else:
            down_since = get_time(condition, "lastTransitionTime")
    created_at = get_time(manifest, "metadata", "creationTimestamp")
    return require_str(manifest, "metadata", "name"), _KubernetesNode(ready, down_since, created_at)


def _build_node(
    row: NodeRow, pools: list[PoolRow], satellite: Satellite | None, kubernetes: _KubernetesNode | None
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


def _build_replica(
    row: ResourceRow, siblings: list[ResourceRow], node: Node, node_by_host: Mapping[str, str]
) -> Replica:
    """Return the replica in `row`. `siblings` has the rows of all replicas of the same volume."""
    # A resource can have several DRBD volumes. If this replica lacks one that a sibling has, its state is unknown.
    states: dict[int, str] = {}
    for sibling in siblings:
        for volume in sibling.volumes:
            states[volume.volume_number] = _UNKNOWN_DISK_STATE
    for volume in row.volumes:
        states[volume.volume_number] = volume.disk_state or _UNKNOWN_DISK_STATE

    connections = row.connections or {}
    connected = [host.lower() for host, connection in connections.items() if connection.connected]
    refused = [host.lower() for host, connection in connections.items() if connection.message == "StandAlone"]

    return Replica(
        node=node,
        uses_drbd=row.top_layer == "DRBD",
        has_disk=_DISKLESS_FLAGS.isdisjoint(row.flags),
        active=_INACTIVE_FLAGS.isdisjoint(row.flags),
        is_disk_being_removed=not _DISK_REMOVAL_FLAGS.isdisjoint(row.flags),
        has_temporary_disk="AUTO_DISKFUL" in row.flags,
        disk_states=frozenset(states.values()),
        pool_names=frozenset(volume.storage_pool_name for volume in row.volumes),
        allocated_kib=sum(volume.allocated_size_kib or 0 for volume in row.volumes),
        connected_peer_names=frozenset(node_by_host[host] for host in connected if host in node_by_host),
        standalone_peer_names=frozenset(node_by_host[host] for host in refused if host in node_by_host),
        created_at=_parse_creation_time(row.create_timestamp),
    )


def _parse_creation_time(milliseconds: int | None) -> datetime | None:
    seconds = (milliseconds or 0) // 1000
    if seconds <= 1:  # until a replica is complete, its timestamp is a placeholder of one second
        return None
    return datetime.fromtimestamp(seconds, UTC)


def _build_volume(
    definition: DefinitionRow,
    group: GroupRow,
    defaults: Properties,
    pvs: list[_PersistentVolume],
    replicas: tuple[Replica, ...],
) -> Volume:
    """Return a volume with its effective settings: the definition overrides the group, which overrides `defaults`."""
    replicated = all(replica.uses_drbd for replica in replicas)
    desired_copies = 1
    if replicated and group.place_count:
        desired_copies = max(group.place_count, 1)

    levels = (definition.props, group.props, defaults)
    balancing = _most_specific(level.balancing for level in levels)
    initial_sync = _most_specific(level.initial_sync for level in levels)
    inherited_action = _most_specific(level.evacuation_action for level in levels)
    actions = [_most_specific([pv.evacuation_action, inherited_action]) for pv in pvs]

    return Volume(
        resource_name=definition.name,
        claim_name=pvs[0].claim if pvs else "",
        resource_group_name=group.name,
        desired_copies=desired_copies,
        uses_drbd=replicated,
        replicas=replicas,
        allowed_pool_names=frozenset(group.pools),
        is_auto_balanced=balancing != "false",
        forces_initial_sync=initial_sync == "true",
        deleted_by_evacuation="delete" in actions,
    )


def _build_missing_volume(pv: _PersistentVolume) -> Volume:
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


def _period_seconds(value: str | None) -> int:
    return int(value) if value and value.isdecimal() else _DEFAULT_PERIOD_SECONDS
