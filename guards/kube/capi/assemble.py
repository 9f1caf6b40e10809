"""Combine the parsed Cluster API objects into a Snapshot, without any I/O.

The input consists of *rows*, each of which holds the parsed fields of one API object. This module assigns each Machine
to its pool by following the owner references, such as Machine -> MachineSet -> MachineDeployment. Owners are matched by
UID, because a recreated object can have the same name. It then determines which machines are outdated.

`assemble_snapshot` works in three steps, and the file has the same order:

1. `_index_owners` decides what is outdated. Workers are judged by MachineSet. Control-plane machines are judged one by
   one, by the provider's adapter. Its input for each Machine is the row's `member`, and its answer is an `Assessment`.
2. A `Pool` is built for the control plane and for each MachineDeployment. A `PoolRow` holds either, or a MachineSet.
3. A `Machine` is built from each `MachineRow`. One whose owners lead to no pool is kept, with the reason in `foreign`.

A Cluster has a *topology* if a ClusterClass manages it. A new Kubernetes version is then set on the Cluster, and is
`pending` for a pool until Cluster API passes it on. `guards.core.model` describes each field of the result.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, fields, replace
from datetime import datetime, timedelta
from typing import NamedTuple

from guards.core.model import ClusterFacts, Machine, MachineFacts, MachineSet, Pool, Ready, Snapshot, Topology
from guards.kube.capi import machine_sets, topology
from guards.kube.capi.conditions import MISSING_CONDITION
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, Assessment, ControlPlane, MachineEvent
from guards.kube.capi.control_planes.kubeadm import KUBEADM
from guards.kube.capi.fingerprints import Fingerprints
from guards.kube.capi.health_checks import HealthCheckRow, match_health_checks
from guards.kube.capi.machine_health import Health
from guards.kube.capi.machines import MachineRow
from guards.kube.capi.rows import PoolRow
from guards.kube.capi.templates import describe_revert_values, template_fingerprint
from guards.parameters import Role, Scope
from guards.shared.values import Reference

UNKNOWN_HEALTH = Health()
"""The health status of a Machine that has no conditions."""


@dataclass(frozen=True, slots=True)
class ParsedObjects:
    """The parsed Cluster API objects of one poll.

    `control_plane` is None if the Cluster has no control plane of a supported kind, or if the run covers only the
    workers.
    """

    cluster: ClusterFacts
    control_plane: PoolRow | None
    deployments: tuple[PoolRow, ...]
    machine_sets: tuple[PoolRow, ...]
    machines: tuple[MachineRow, ...]
    talos_configs: Mapping[str, Fingerprints]
    """The field hashes of each TalosConfig, by its name."""
    infrastructure: Mapping[Reference, Reference | None]
    """The template that each infrastructure machine was cloned from, or None if it does not record one."""
    health_checks: tuple[HealthCheckRow, ...] = ()
    unknown_reasons: tuple[str, ...] = ()
    """The reasons why the templates of some control-plane machines cannot be determined."""
    events: Mapping[str, MachineEvent] | None = None
    """The control-plane provider's Kubernetes Event about each Machine, by Machine name.

    None if Events cannot be read.
    """


@dataclass(frozen=True, slots=True)
class _Owners:
    """The possible owners of this Cluster's Machines, indexed by UID."""

    deployments: Mapping[str, PoolRow]
    sets: Mapping[str, PoolRow]
    sets_by_deployment: Mapping[str, list[PoolRow]]
    """The MachineSets of each MachineDeployment, by the MachineDeployment's UID."""
    outdated: machine_sets.OutdatedReasons
    """The reasons why each MachineSet's machines are outdated, by MachineSet UID."""
    assessment: Assessment
    """The control-plane adapter's prediction of which machines are outdated and which is removed next."""


class _Membership(NamedTuple):
    """The pool of a Machine, or the reason why it has none."""

    pool: str = ""
    why_outdated: tuple[str, ...] = ()
    why_orphaned: str = ""


def assemble_snapshot(rows: ParsedObjects, taken_at: datetime, server_ahead: timedelta = timedelta(0)) -> Snapshot:
    """Build the Snapshot of one poll. `server_ahead` is how far the API server's clock is ahead of `taken_at`."""
    owners = _index_owners(rows, taken_at + server_ahead)
    pools = []
    if rows.control_plane:
        pools.append(_build_control_plane_pool(rows.control_plane, rows, owners.assessment))
    for deployment in owners.deployments.values():
        pools.append(_build_worker_pool(deployment, owners, rows.cluster.topology))

    # Since 1.9, Cluster API writes v1beta2 conditions. One Machine without them may just be new.
    is_legacy_capi = not any(row.health for row in rows.machines)
    machines = [_build_machine(row, rows, owners, is_legacy_capi) for row in rows.machines]

    machine_labels = [(row.name, row.labels) for row in rows.machines]
    return Snapshot(
        taken_at=taken_at,
        cluster=rows.cluster,
        pools=tuple(sorted(pools, key=lambda pool: (pool.scope, pool.name))),
        machines=tuple(sorted(machines, key=lambda machine: machine.name)),
        notes=(*_version_notes(rows, is_legacy_capi), *owners.assessment.notes),
        health_checks=match_health_checks(rows.health_checks, rows.cluster.name, machine_labels),
        server_ahead=server_ahead,
    )


def _index_owners(rows: ParsedObjects, now: datetime) -> _Owners:
    """Index the Cluster's MachineDeployments and MachineSets, and determine what is outdated."""
    deployments = {row.uid: row for row in rows.deployments if row.cluster == rows.cluster.name}
    sets = {row.uid: row for row in rows.machine_sets if _is_owned_by(row, "MachineDeployment", deployments)}
    sets_by_deployment: dict[str, list[PoolRow]] = {uid: [] for uid in deployments}
    for machine_set in sets.values():
        sets_by_deployment[machine_set.owner.uid].append(machine_set)

    outdated: dict[str, tuple[str, ...]] = {}
    for uid, deployment in deployments.items():
        outdated |= machine_sets.find_outdated_reasons(deployment, sets_by_deployment[uid], now)
    return _Owners(
        deployments=deployments,
        sets=sets,
        sets_by_deployment=sets_by_deployment,
        outdated=outdated,
        assessment=_assess_control_plane(rows, now),
    )


def _is_owned_by(row: MachineRow | PoolRow, kind: str, owners: Mapping[str, PoolRow]) -> bool:
    return row.owner.kind == kind and row.owner.uid in owners


def _version_notes(rows: ParsedObjects, is_legacy_capi: bool) -> Iterator[str]:
    if is_legacy_capi and any(row.legacy_health for row in rows.machines):
        yield (
            "Cluster API before 1.9 writes no v1beta2 conditions: NodeHealthy stands in for Ready, "
            "upgrade to see deleting and provisioning states"
        )


# pools


def _adapter_for(row: PoolRow) -> Adapter:
    adapter = registry.adapter_for_version(row.kind, row.api_version)
    assert adapter is not None, "an adapter has read the row"
    return adapter


def _assess_control_plane(rows: ParsedObjects, now: datetime) -> Assessment:
    """Ask the provider's adapter which control-plane machines are outdated, and which is removed next."""
    pool = rows.control_plane
    if pool is None:
        return Assessment(outdated={})

    members = []
    for machine in rows.machines:
        if machine.member and _is_member_of(machine, pool):
            origin = rows.infrastructure.get(machine.infrastructure)
            config = rows.talos_configs.get(machine.bootstrap)
            members.append(replace(machine.member, origin=origin, config=config))

    paused_object = ""
    if rows.cluster.paused:
        paused_object = f"Cluster {rows.cluster.name}"
    elif pool.paused:
        paused_object = f"{pool.kind} {pool.name}"

    control_plane = ControlPlane(
        name=pool.name,
        state=pool.state,
        members=members,
        now=now,
        failure_domains=rows.cluster.failure_domains,
        paused_object=paused_object,
        events=rows.events,
    )
    return _adapter_for(pool).assess(control_plane)


def _build_control_plane_pool(control_plane: PoolRow, rows: ParsedObjects, assessment: Assessment) -> Pool:
    """Build the control plane's Pool from its parsed object and its adapter's assessment."""
    adapter = _adapter_for(control_plane)
    remediating = []
    if adapter.remediates_itself:
        remediating = [machine.name for machine in rows.machines if _is_remediation_requested(machine, control_plane)]
    return replace(
        _build_base_pool(control_plane, Scope.CONTROL_PLANE),
        unknown=(*rows.unknown_reasons, *assessment.unknown),
        version=control_plane.state.version,
        held_up=control_plane.state.health_problems,
        etcd_healthy=control_plane.state.etcd_healthy,
        rotates_before=control_plane.state.rotates_before,
        provider=adapter.provider,
        remediating=tuple(remediating),
        from_topology=rows.cluster.topology is not None,
        pending=topology.pending_control_plane_upgrade(rows.cluster.topology, control_plane.state.version),
        removal_order=assessment.removal_order,
        expendable=assessment.expendable,
        deletions=assessment.deletions,
        ungated=assessment.ungated,
    )


def _is_remediation_requested(machine: MachineRow, control_plane: PoolRow) -> bool:
    """Return whether a MachineHealthCheck has asked the control plane to replace this Machine."""
    if not machine.member or not _is_member_of(machine, control_plane):
        return False
    health_check = machine.member.conditions.get("HealthCheckSucceeded", MISSING_CONDITION)
    remediation = machine.member.conditions.get("OwnerRemediated", MISSING_CONDITION)
    return health_check.status is Ready.FALSE and remediation.status is Ready.FALSE


def _build_worker_pool(deployment: PoolRow, owners: _Owners, cluster_topology: Topology | None) -> Pool:
    """Build a MachineDeployment's Pool, including any upgrade that a ClusterClass has yet to apply to it."""
    sets = owners.sets_by_deployment[deployment.uid]
    pending = topology.pending_worker_upgrade(cluster_topology, deployment.topology_name, deployment.template.version)
    pending_template = ""
    if cluster_topology and pending:
        upgraded = replace(deployment.template, version=cluster_topology.version)
        pending_template = template_fingerprint(upgraded, deployment.rollout_after)
    return replace(
        _build_base_pool(deployment, Scope.WORKERS),
        paused=_paused_objects(deployment, *sets),
        unfinished=machine_sets.why_unfinished(deployment, sets, owners.outdated),
        sets=tuple(_sets_oldest_first(deployment, owners)),
        from_topology=cluster_topology is not None and bool(deployment.topology_name),
        pending=pending,
        pending_template=pending_template,
        joins_with_kubeadm=deployment.template.bootstrap.kind == KUBEADM.bootstrap_template.name,
        template=template_fingerprint(deployment.template, deployment.rollout_after),
        blocked=_why_blocked(deployment, sets),
    )


def _sets_oldest_first(deployment: PoolRow, owners: _Owners) -> Iterator[MachineSet]:
    sets = owners.sets_by_deployment[deployment.uid]

    # For an in-place update, the current MachineSet lists the old sets whose Machines move to it. An outdated set
    # may still have such a list from an earlier rollout.
    move_sources: set[str] = set()
    for machine_set in sets:
        if not owners.outdated[machine_set.uid]:
            move_sources.update(machine_set.move_sources)

    for machine_set in sorted(sets, key=lambda machine_set: (machine_set.created_at, machine_set.name)):
        yield MachineSet(
            name=machine_set.name,
            uid=machine_set.uid,
            generation=machine_set.generation,
            replicas=machine_set.replicas,
            outdated=bool(owners.outdated[machine_set.uid]),
            moves=machine_set.name in move_sources,
            ready=machine_set.ready_replicas,
            earlier_values=describe_revert_values(machine_set.template, deployment.template),
        )


def _why_blocked(deployment: PoolRow, sets: list[PoolRow]) -> str:
    """Return why the pool cannot create a Machine, preferring the reason of a MachineSet that lacks one."""
    for machine_set in sets:
        if machine_set.blocked_reason and machine_set.replicas > machine_set.status_replicas:
            return machine_set.blocked_reason
    return deployment.blocked_reason


def _paused_objects(*rows: PoolRow) -> tuple[str, ...]:
    return tuple(f"{row.kind} {row.name}" for row in rows if row.paused)


def _build_base_pool(row: PoolRow, scope: Role) -> Pool:
    """Return a Pool with the fields that are read alike for a control plane and a MachineDeployment."""
    return Pool(
        kind=row.kind,
        name=row.name,
        uid=row.uid,
        scope=scope,
        generation=row.generation,
        changed_at=row.changed_at,
        replicas=row.replicas,
        strategy=row.strategy,
        paused=_paused_objects(row),
        deleting=row.deleting,
        unfinished=(),
        unknown=(),
        min_ready=row.min_ready,
        gated=row.has_readiness_gates or row.min_ready > timedelta(0),  # unrelated to the rollout's gate
        version=row.template.version,
        deletion_order=row.deletion_order,
        skipped_checks=row.skipped_checks,
        blocked=row.blocked_reason,
    )


# machines

_COPIED_FIELDS = tuple(fact.name for fact in fields(MachineFacts))
"""The fields that a MachineRow and a Machine both inherit from MachineFacts."""


def _build_machine(row: MachineRow, rows: ParsedObjects, owners: _Owners, is_legacy_capi: bool) -> Machine:
    """Build a Machine with its pool and health. Legacy conditions are used only for Cluster API before 1.9."""
    membership = _find_membership(row, rows, owners)
    reported_health = row.health
    if reported_health is None and is_legacy_capi:
        reported_health = row.legacy_health
    health = reported_health or UNKNOWN_HEALTH

    facts = {name: getattr(row, name) for name in _COPIED_FIELDS}
    # A stale status does not show whether the kubelet is reporting now.
    facts["kubelet_silent"] = row.kubelet_silent and not health.stale
    is_unread = reported_health is None and row.only_old_conditions and bool(row.node)
    return Machine(
        **facts,
        scope=Scope.CONTROL_PLANE if row.control_plane else Scope.WORKERS,
        pool=membership.pool,
        foreign=membership.why_orphaned,
        ready=health.ready.status,
        ready_reason=health.ready.reason,
        ready_since=health.ready.since,
        stale=health.stale,
        unread=is_unread,
        connection_down=health.connection_down,
        available=health.available,
        outdated=membership.why_outdated,
        machine_set=row.owner.uid if row.owner.uid in owners.sets else "",
    )


def _find_membership(machine: MachineRow, rows: ParsedObjects, owners: _Owners) -> _Membership:
    """Follow a Machine's owner references to its pool."""
    if machine.cluster != rows.cluster.name:
        return _Membership(why_orphaned=f"belongs to Cluster {machine.cluster or '(none)'} by spec.clusterName")
    if rows.control_plane and _is_member_of(machine, rows.control_plane):
        return _Membership(rows.control_plane.name, owners.assessment.outdated[machine.name])
    if not machine.control_plane and _is_owned_by(machine, "MachineSet", owners.sets):
        machine_set = owners.sets[machine.owner.uid]
        deployment = owners.deployments[machine_set.owner.uid]
        return _Membership(deployment.name, owners.outdated[machine_set.uid])
    if machine.owner.kind:
        return _Membership(why_orphaned=f"is owned by an unknown {machine.owner.kind}")
    return _Membership(why_orphaned="has no owner")


def _is_member_of(machine: MachineRow, control_plane: PoolRow) -> bool:
    return machine.control_plane and machine.owner == (control_plane.kind, control_plane.uid)
