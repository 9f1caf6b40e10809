"""Combine the parsed Cluster API objects into a Snapshot, without any I/O.

Each Machine is assigned to its pool by its owner references, such as Machine -> MachineSet -> MachineDeployment. Owners
are matched by UID, because a recreated object can have the same name. A Machine whose owners lead to no pool is kept,
with an `orphan_reason`.

Why a Machine is outdated comes from the adapter's `Assessment` for the control plane, and from `WorkerOwners`, an
index of the MachineDeployments and MachineSets, for the workers.
"""

from collections.abc import Iterator
from dataclasses import fields
from datetime import datetime, timedelta
from typing import NamedTuple

from guards.core.model import Machine, MachineFacts, Snapshot
from guards.kube.capi.control_plane_pool import assess_control_plane, build_control_plane_pool, is_member_of
from guards.kube.capi.control_planes.adapter import Assessment
from guards.kube.capi.health_checks import match_health_checks
from guards.kube.capi.machine_health import MachineHealth
from guards.kube.capi.machines import ParsedMachine
from guards.kube.capi.parsed_objects import ParsedObjects
from guards.kube.capi.worker_pools import WorkerOwners, build_worker_pool, index_worker_owners, is_owned_by
from guards.parameters import Scope

_COPIED_FIELDS = tuple(fact.name for fact in fields(MachineFacts))
"""The fields that a ParsedMachine and a Machine both inherit from MachineFacts."""
UNKNOWN_HEALTH = MachineHealth()
"""The health status of a Machine that has no conditions."""


class _Membership(NamedTuple):
    """The pool of a Machine, or the reason why it has none."""

    pool: str = ""
    outdated_reasons: tuple[str, ...] = ()
    orphan_reason: str = ""


def assemble_snapshot(objects: ParsedObjects, taken_at: datetime, server_ahead: timedelta = timedelta(0)) -> Snapshot:
    """Build the Snapshot of one poll. `server_ahead` is how far the API server's clock is ahead of `taken_at`."""
    server_time = taken_at + server_ahead
    owners = index_worker_owners(objects, server_time)
    assessment = assess_control_plane(objects, server_time)

    pools = []
    if objects.control_plane:
        pools.append(build_control_plane_pool(objects.control_plane, objects, assessment))
    for deployment in owners.deployments.values():
        pools.append(build_worker_pool(deployment, owners, objects.cluster.topology))

    # Since 1.9, Cluster API writes v1beta2 conditions. One Machine without them may just be new.
    is_legacy_capi = not any(parsed.health for parsed in objects.machines)
    machines = []
    for machine in objects.machines:
        membership = _find_membership(machine, objects, owners, assessment)
        machines.append(_build_machine(machine, membership, owners, is_legacy_capi))

    names_and_labels = [(parsed.name, parsed.labels) for parsed in objects.machines]
    return Snapshot(
        taken_at=taken_at,
        cluster=objects.cluster,
        pools=tuple(sorted(pools, key=lambda pool: (pool.scope, pool.name))),
        machines=tuple(sorted(machines, key=lambda machine: machine.name)),
        notes=(*_version_notes(objects, is_legacy_capi), *assessment.notes),
        machine_health_checks=match_health_checks(objects.health_checks, objects.cluster.name, names_and_labels),
        server_clock_offset=server_ahead,
    )


def _version_notes(objects: ParsedObjects, is_legacy_capi: bool) -> Iterator[str]:
    if is_legacy_capi and any(parsed.legacy_health for parsed in objects.machines):
        yield (
            "Cluster API before 1.9 writes no v1beta2 conditions: NodeHealthy stands in for Ready, "
            "upgrade to see deleting and provisioning states"
        )


def _build_machine(
    parsed: ParsedMachine, membership: _Membership, owners: WorkerOwners, is_legacy_capi: bool
) -> Machine:
    """Build a Machine with its pool and health. Legacy conditions are used only for Cluster API before 1.9."""
    reported_health = parsed.health
    if reported_health is None and is_legacy_capi:
        reported_health = parsed.legacy_health
    health = reported_health or UNKNOWN_HEALTH

    copied_fields = {name: getattr(parsed, name) for name in _COPIED_FIELDS}
    # A stale status does not show whether the kubelet is reporting now.
    copied_fields["is_kubelet_unresponsive"] = parsed.is_kubelet_unresponsive and not health.is_status_stale
    has_only_legacy_conditions = (
        reported_health is None and parsed.has_only_legacy_conditions and bool(parsed.node_name)
    )
    return Machine(
        **copied_fields,
        scope=Scope.CONTROL_PLANE if parsed.is_control_plane else Scope.WORKERS,
        pool=membership.pool,
        orphan_reason=membership.orphan_reason,
        ready_status=health.ready_condition.status,
        ready_reason=health.ready_condition.reason,
        ready_since=health.ready_condition.last_transition_at,
        is_status_stale=health.is_status_stale,
        has_only_legacy_conditions=has_only_legacy_conditions,
        is_connection_down=health.is_connection_down,
        available_status=health.available_status,
        outdated_reasons=membership.outdated_reasons,
        machine_set_uid=parsed.owner.uid if parsed.owner.uid in owners.sets else "",
    )


def _find_membership(
    machine: ParsedMachine, objects: ParsedObjects, owners: WorkerOwners, assessment: Assessment
) -> _Membership:
    """Follow a Machine's owner references to its pool."""
    if machine.cluster_name != objects.cluster.name:
        return _Membership(orphan_reason=f"belongs to Cluster {machine.cluster_name or '(none)'} by spec.clusterName")
    if objects.control_plane and is_member_of(machine, objects.control_plane):
        return _Membership(objects.control_plane.name, assessment.outdated[machine.name])
    if not machine.is_control_plane and is_owned_by(machine, "MachineSet", owners.sets):
        machine_set = owners.sets[machine.owner.uid]
        deployment = owners.deployments[machine_set.owner.uid]
        return _Membership(deployment.name, owners.outdated[machine_set.uid])
    if machine.owner.kind:
        return _Membership(orphan_reason=f"is owned by an unknown {machine.owner.kind}")
    return _Membership(orphan_reason="has no owner")
