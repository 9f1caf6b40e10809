"""Build each `Volume` from LINSTOR's objects and the PersistentVolumes (PVs) that refer to it. No I/O.

LINSTOR calls a volume a *definition*, and each of its replicas a *resource*, which has the definition's name.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping

from guards.checks.linstor.controller import DefinitionRow, GroupRow, Listing, Properties, ResourceRow
from guards.checks.linstor.kubernetes_objects import (
    PersistentVolume,
)
from guards.checks.linstor.replicas import build_replica
from guards.checks.linstor.state import Node, Replica, Volume
from guards.kube.errors import Unreachable


def build_volumes(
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
    missing_volumes = [
        _build_missing_volume(pvs[0]) for name, pvs in pvs_by_resource.items() if name not in known_names
    ]
    return sorted(volumes + missing_volumes, key=lambda volume: volume.name)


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
        replicas = tuple(build_replica(row, rows, nodes[row.node_name], node_by_host) for row in rows)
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
