"""Build a `Replica` from what LINSTOR's API calls a resource: the part of a volume that is on one node."""

from collections.abc import Mapping
from datetime import UTC, datetime

from guards.checks.linstor.controller import ResourceRow
from guards.checks.linstor.state import Node, Replica

_UNKNOWN_DISK_STATE = ""
_INACTIVE_FLAGS = frozenset({"DELETE", "DRBD_DELETE", "INACTIVE", "INACTIVATING", "EVICTED"})
_DISK_REMOVAL_FLAGS = frozenset({"EVACUATE", "DISK_REMOVE_REQUESTED", "DISK_REMOVING"})
_DISKLESS_FLAGS = frozenset({"DISKLESS", "DRBD_DISKLESS", "TIE_BREAKER"})


def build_replica(
    row: ResourceRow, siblings: list[ResourceRow], node: Node, node_by_host: Mapping[str, str]
) -> Replica:
    """Return the replica in `row`. `siblings` has the rows of all replicas of the same volume.

    DRBD knows its peers by host name, which `node_by_host` translates to the names of their nodes.
    """
    connections = row.connections or {}
    connected = [host.lower() for host, connection in connections.items() if connection.connected]
    standalone = [host.lower() for host, connection in connections.items() if connection.message == "StandAlone"]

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
        connected_peer_names=frozenset(node_by_host[host] for host in connected if host in node_by_host),
        standalone_peer_names=frozenset(node_by_host[host] for host in standalone if host in node_by_host),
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
