"""Combine the parsed Cluster API objects into a Snapshot, without any I/O.

This verifies owner chains by UID, and compares each machine with its pool's spec.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, fields, replace
from datetime import datetime, timedelta

from guards.core.model import ClusterFacts, Machine, MachineFacts, MachineSet, Pool, Ready, Snapshot, Topology
from guards.kube.capi import machine_sets, topology
from guards.kube.capi.conditions import MISSING
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, Assessment, ControlPlane, MachineEvent
from guards.kube.capi.control_planes.kubeadm import KUBEADM
from guards.kube.capi.health_checks import HealthCheckRow, health_checks
from guards.kube.capi.machines import MachineRow, Sight
from guards.kube.capi.references import Reference
from guards.kube.capi.rows import PoolRow
from guards.kube.capi.templates import Fingerprints, earlier_values, template_fingerprint
from guards.parameters import Role, Scope

UNSEEN = Sight()
"""The health status of a Machine that has no conditions."""


@dataclass(frozen=True, slots=True)
class Rows:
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
    infrastructure: Mapping[Reference, Reference | None]
    health_checks: tuple[HealthCheckRow, ...] = ()
    unknown: tuple[str, ...] = ()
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
    sets_of: Mapping[str, list[PoolRow]]
    """UID of a MachineDeployment -> its MachineSets."""
    why: machine_sets.Reasons
    """The reasons why each MachineSet's machines are outdated, by MachineSet UID."""
    assessment: Assessment
    """The control-plane adapter's prediction of which machines are outdated and which is removed next."""


def assemble(rows: Rows, taken_at: datetime, server_ahead: timedelta = timedelta(0)) -> Snapshot:
    owners = _owners(rows, taken_at + server_ahead)
    before_1_9 = not any(row.sight for row in rows.machines)
    pools = [_control_plane(rows.control_plane, rows, owners.assessment)] if rows.control_plane else []
    pools += [_deployment(row, owners, rows.cluster.topology) for row in owners.deployments.values()]
    return Snapshot(
        taken_at=taken_at,
        cluster=rows.cluster,
        pools=tuple(sorted(pools, key=lambda pool: (pool.scope, pool.name))),
        machines=tuple(
            sorted((_machine(row, rows, owners, before_1_9) for row in rows.machines), key=lambda one: one.name)
        ),
        notes=(*_notes(rows, before_1_9), *owners.assessment.notes),
        health_checks=health_checks(
            rows.health_checks, rows.cluster.name, [(row.name, row.labels) for row in rows.machines]
        ),
        server_ahead=server_ahead,
    )


def _owners(rows: Rows, now: datetime) -> _Owners:
    deployments = {row.uid: row for row in rows.deployments if row.cluster == rows.cluster.name}
    sets = {row.uid: row for row in rows.machine_sets if _owned_by(row, "MachineDeployment", deployments)}
    sets_of: dict[str, list[PoolRow]] = {uid: [] for uid in deployments}
    for one in sets.values():
        sets_of[one.owner.uid].append(one)
    why: dict[str, tuple[str, ...]] = {}
    for uid, row in deployments.items():
        why |= machine_sets.reasons(row, sets_of[uid], now)
    return _Owners(deployments, sets, sets_of, why, _assessment(rows, now))


def _owned_by(row: MachineRow | PoolRow, kind: str, owners: Mapping[str, PoolRow]) -> bool:
    return row.owner.kind == kind and row.owner.uid in owners


def _notes(rows: Rows, before_1_9: bool) -> Iterator[str]:
    if before_1_9 and any(row.stand_in for row in rows.machines):
        yield (
            "Cluster API before 1.9 writes no v1beta2 conditions: NodeHealthy stands in for Ready, "
            "upgrade to see deleting and provisioning states"
        )


# pools


def _adapter(row: PoolRow) -> Adapter:
    adapter = registry.of_version(row.kind, row.api_version)
    assert adapter is not None, "an adapter has read the row"
    return adapter


def _assessment(rows: Rows, now: datetime) -> Assessment:
    if (plane := rows.control_plane) is None:
        return Assessment({})
    members = [
        replace(m.member, origin=rows.infrastructure.get(m.infrastructure), config=rows.talos_configs.get(m.bootstrap))
        for m in rows.machines
        if m.member and _is_of(m, plane)
    ]
    cluster = rows.cluster
    paused = f"Cluster {cluster.name}" if cluster.paused else f"{plane.kind} {plane.name}" if plane.paused else ""
    return _adapter(plane).assess(
        ControlPlane(plane.name, plane.state, members, now, cluster.failure_domains, paused, rows.events)
    )


def _control_plane(row: PoolRow, rows: Rows, assessment: Assessment) -> Pool:
    paused, adapter = (f"{row.kind} {row.name}",) if row.paused else (), _adapter(row)
    return replace(
        _pool(row, Scope.CONTROL_PLANE, paused, (), (*rows.unknown, *assessment.unknown)),
        version=row.state.version,
        held_up=row.state.held_up,
        etcd_healthy=row.state.etcd_healthy,
        rotates_before=row.state.rotates_before,
        provider=adapter.provider,
        remediating=tuple(m.name for m in rows.machines if adapter.remediates_itself and _is_handed_over(m, row)),
        from_topology=rows.cluster.topology is not None,
        pending=topology.pending_for_control_plane(rows.cluster.topology, row.state.version),
        removal_order=assessment.removal_order,
        expendable=assessment.expendable,
        deletions=assessment.deletions,
        ungated=assessment.ungated,
    )


def _is_handed_over(row: MachineRow, control_plane: PoolRow) -> bool:
    """Return whether a MachineHealthCheck has asked the control plane to replace this Machine."""
    found = row.member.conditions if row.member and _is_of(row, control_plane) else {}
    return all(found.get(kind, MISSING).status is Ready.FALSE for kind in ("HealthCheckSucceeded", "OwnerRemediated"))


def _deployment(row: PoolRow, owners: _Owners, wanted: Topology | None) -> Pool:
    sets = owners.sets_of[row.uid]
    paused = tuple(f"{one.kind} {one.name}" for one in (row, *sets) if one.paused)
    pool = _pool(row, Scope.WORKERS, paused, machine_sets.unfinished(row, sets, owners.why), ())
    oldest_first = sorted(sets, key=lambda one: (one.created_at, one.name))
    moving = {name for one in sets if not owners.why[one.uid] for name in one.move_sources}
    pending = topology.pending_for_workers(wanted, row.topology_name, row.template.version)
    upgraded = replace(row.template, version=wanted.version) if wanted and pending else None
    return replace(
        pool,
        sets=tuple(_machine_set(one, row, owners, moves=one.name in moving) for one in oldest_first),
        from_topology=wanted is not None and bool(row.topology_name),
        pending=pending,
        pending_template=template_fingerprint(upgraded, row.rollout_after) if upgraded else "",
        joins_with_kubeadm=row.template.bootstrap.kind == KUBEADM.bootstrap_template.name,
        template=template_fingerprint(row.template, row.rollout_after),
        blocked=next((s.blocked for s in sets if s.blocked and s.replicas > s.status_replicas), row.blocked),
    )


def _machine_set(row: PoolRow, deployment: PoolRow, owners: _Owners, *, moves: bool) -> MachineSet:
    outdated, values = bool(owners.why[row.uid]), earlier_values(row.template, deployment.template)
    return MachineSet(row.name, row.uid, row.generation, row.replicas, outdated, moves, row.ready, values)


def _pool(
    row: PoolRow, scope: Role, paused: tuple[str, ...], unfinished: tuple[str, ...], unknown: tuple[str, ...]
) -> Pool:
    return Pool(
        kind=row.kind,
        name=row.name,
        uid=row.uid,
        scope=scope,
        generation=row.generation,
        changed_at=row.changed_at,
        replicas=row.replicas,
        strategy=row.strategy,
        paused=paused,
        deleting=row.deleting,
        unfinished=unfinished,
        unknown=unknown,
        min_ready=row.min_ready,
        gated=row.gates or row.min_ready > timedelta(0),
        version=row.template.version,
        deletion_order=row.deletion_order,
        skipped_checks=row.skipped_checks,
        blocked=row.blocked,
    )


# machines

_FACTS = tuple(each.name for each in fields(MachineFacts))


def _machine(row: MachineRow, rows: Rows, owners: _Owners, before_1_9: bool) -> Machine:
    pool, foreign, outdated = _belongs(row, rows, owners)
    sight = row.sight or (row.stand_in if before_1_9 else None)
    seen = sight or UNSEEN
    facts = {name: getattr(row, name) for name in _FACTS}
    facts["kubelet_silent"] = row.kubelet_silent and not seen.stale
    return Machine(
        **facts,
        scope=Scope.CONTROL_PLANE if row.control_plane else Scope.WORKERS,
        pool=pool,
        foreign=foreign,
        ready=seen.ready.status,
        ready_reason=seen.ready.reason,
        ready_since=seen.ready.since,
        stale=seen.stale,
        unread=sight is None and row.only_old_conditions and bool(row.node),
        connection_down=seen.connection_down,
        available=seen.available,
        outdated=outdated,
        machine_set=row.owner.uid if row.owner.uid in owners.sets else "",
    )


def _belongs(row: MachineRow, rows: Rows, owners: _Owners) -> tuple[str, str, tuple[str, ...]]:
    """Return (pool name, reason for being orphaned, reasons for being outdated) for a Machine.

    If the Machine is in a pool, the second value is empty. If it is orphaned, which means that it is in no pool, the
    other two are empty.
    """
    if row.cluster != rows.cluster.name:
        return "", f"belongs to Cluster {row.cluster or '(none)'} by spec.clusterName", ()
    if rows.control_plane and _is_of(row, rows.control_plane):
        return rows.control_plane.name, "", owners.assessment.outdated[row.name]
    if not row.control_plane and _owned_by(row, "MachineSet", owners.sets):
        machine_set = owners.sets[row.owner.uid]
        return owners.deployments[machine_set.owner.uid].name, "", owners.why[machine_set.uid]
    return "", f"is owned by an unknown {row.owner.kind}" if row.owner.kind else "has no owner", ()


def _is_of(row: MachineRow, control_plane: PoolRow) -> bool:
    return row.control_plane and row.owner == (control_plane.kind, control_plane.uid)
