"""Combine the parsed Cluster API objects into a Snapshot, without any I/O.

The input consists of *rows*, each of which holds the parsed fields of one API object. This module assigns each Machine
to its pool by following the owner references, such as Machine -> MachineSet -> MachineDeployment. Owners are matched by
UID, because a recreated object can have the same name. It then determines which machines are outdated.

`assemble_snapshot` works in three steps, and the file has the same order:

1. `_index_owners` decides what is outdated. Workers are judged by MachineSet. Control-plane machines are judged one by
   one, by the provider's adapter. Its input for each Machine is the row's `member`, and its answer is an `Assessment`.
2. A `Pool` is built for the control plane and for each MachineDeployment. A `ParsedPool` holds either, or a MachineSet.
3. A `Machine` is built from each `ParsedMachine`. One whose owners lead to no pool is kept, with the reason in `foreign`.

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
from guards.kube.capi.health_checks import ParsedHealthCheck, match_health_checks
from guards.kube.capi.machine_health import MachineHealth
from guards.kube.capi.machines import ParsedMachine
from guards.kube.capi.rows import ParsedPool
from guards.kube.capi.templates import describe_revert_values, template_fingerprint
from guards.parameters import Role, Scope
from guards.shared.values import Reference

UNKNOWN_HEALTH = MachineHealth()
"""The health status of a Machine that has no conditions."""


@dataclass(frozen=True, slots=True)
class ParsedObjects:
    """The parsed Cluster API objects of one poll.

    `control_plane` is None if the Cluster has no control plane of a supported kind, or if the run covers only the
    workers.
    """

    cluster: ClusterFacts
    control_plane: ParsedPool | None
    deployments: tuple[ParsedPool, ...]
    machine_sets: tuple[ParsedPool, ...]
    machines: tuple[ParsedMachine, ...]
    talos_config_hashes: Mapping[str, Fingerprints]
    """The field hashes of each TalosConfig, by its name."""
    source_templates: Mapping[Reference, Reference | None]
    """The template that each infrastructure machine was cloned from, or None if it does not record one."""
    health_checks: tuple[ParsedHealthCheck, ...] = ()
    unknown_template_reasons: tuple[str, ...] = ()
    """The reasons why the templates of some control-plane machines cannot be determined."""
    machine_events: Mapping[str, MachineEvent] | None = None
    """The control-plane provider's Kubernetes Event about each Machine, by Machine name.

    None if Events cannot be read.
    """


@dataclass(frozen=True, slots=True)
class _Owners:
    """The possible owners of this Cluster's Machines, indexed by UID."""

    deployments: Mapping[str, ParsedPool]
    sets: Mapping[str, ParsedPool]
    sets_by_deployment: Mapping[str, list[ParsedPool]]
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
        machine_health_checks=match_health_checks(rows.health_checks, rows.cluster.name, machine_labels),
        server_clock_offset=server_ahead,
    )


def _index_owners(rows: ParsedObjects, now: datetime) -> _Owners:
    """Index the Cluster's MachineDeployments and MachineSets, and determine what is outdated."""
    deployments = {row.uid: row for row in rows.deployments if row.cluster_name == rows.cluster.name}
    sets = {row.uid: row for row in rows.machine_sets if _is_owned_by(row, "MachineDeployment", deployments)}
    sets_by_deployment: dict[str, list[ParsedPool]] = {uid: [] for uid in deployments}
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


def _is_owned_by(row: ParsedMachine | ParsedPool, kind: str, owners: Mapping[str, ParsedPool]) -> bool:
    return row.owner.kind == kind and row.owner.uid in owners


def _version_notes(rows: ParsedObjects, is_legacy_capi: bool) -> Iterator[str]:
    if is_legacy_capi and any(row.legacy_health for row in rows.machines):
        yield (
            "Cluster API before 1.9 writes no v1beta2 conditions: NodeHealthy stands in for Ready, "
            "upgrade to see deleting and provisioning states"
        )


# pools


def _adapter_for(row: ParsedPool) -> Adapter:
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
        if machine.control_plane_machine and _is_member_of(machine, pool):
            origin = rows.source_templates.get(machine.infrastructure_ref)
            config = rows.talos_config_hashes.get(machine.bootstrap_config_name)
            members.append(replace(machine.control_plane_machine, source_template=origin, config_hashes=config))

    paused_object = ""
    if rows.cluster.paused:
        paused_object = f"Cluster {rows.cluster.name}"
    elif pool.paused:
        paused_object = f"{pool.kind} {pool.name}"

    control_plane = ControlPlane(
        name=pool.name,
        state=pool.control_plane_state,
        machines=members,
        now=now,
        failure_domains=rows.cluster.failure_domains,
        paused_object_name=paused_object,
        machine_events=rows.machine_events,
    )
    return _adapter_for(pool).assess(control_plane)


def _build_control_plane_pool(control_plane: ParsedPool, rows: ParsedObjects, assessment: Assessment) -> Pool:
    """Build the control plane's Pool from its parsed object and its adapter's assessment."""
    adapter = _adapter_for(control_plane)
    remediating = []
    if adapter.remediates_itself:
        remediating = [machine.name for machine in rows.machines if _is_remediation_requested(machine, control_plane)]
    return replace(
        _build_base_pool(control_plane, Scope.CONTROL_PLANE),
        unknown_state_reasons=(*rows.unknown_template_reasons, *assessment.unknown),
        version=control_plane.control_plane_state.version,
        health_problems=control_plane.control_plane_state.health_problems,
        etcd_healthy=control_plane.control_plane_state.etcd_healthy,
        cert_rotation_lead_time=control_plane.control_plane_state.rotates_before,
        provider=adapter.provider,
        remediating_machine_names=tuple(remediating),
        is_topology_managed=rows.cluster.topology is not None,
        pending_upgrade_message=topology.pending_control_plane_upgrade(
            rows.cluster.topology, control_plane.control_plane_state.version
        ),
        removal_order=assessment.removal_order,
        etcd_safe_to_remove_names=assessment.expendable,
        deletions=assessment.deletions,
        ungated_reason=assessment.ungated,
    )


def _is_remediation_requested(machine: ParsedMachine, control_plane: ParsedPool) -> bool:
    """Return whether a MachineHealthCheck has asked the control plane to replace this Machine."""
    if not machine.control_plane_machine or not _is_member_of(machine, control_plane):
        return False
    health_check = machine.control_plane_machine.conditions.get("HealthCheckSucceeded", MISSING_CONDITION)
    remediation = machine.control_plane_machine.conditions.get("OwnerRemediated", MISSING_CONDITION)
    return health_check.status is Ready.FALSE and remediation.status is Ready.FALSE


def _build_worker_pool(deployment: ParsedPool, owners: _Owners, cluster_topology: Topology | None) -> Pool:
    """Build a MachineDeployment's Pool, including any upgrade that a ClusterClass has yet to apply to it."""
    sets = owners.sets_by_deployment[deployment.uid]
    pending = topology.pending_worker_upgrade(cluster_topology, deployment.topology_name, deployment.template.version)
    pending_template = ""
    if cluster_topology and pending:
        upgraded = replace(deployment.template, version=cluster_topology.version)
        pending_template = template_fingerprint(upgraded, deployment.rollout_after)
    return replace(
        _build_base_pool(deployment, Scope.WORKERS),
        paused_object_names=_paused_objects(deployment, *sets),
        unfinished_reasons=machine_sets.find_unfinished_reasons(deployment, sets, owners.outdated),
        machine_sets=tuple(_sets_oldest_first(deployment, owners)),
        is_topology_managed=cluster_topology is not None and bool(deployment.topology_name),
        pending_upgrade_message=pending,
        pending_template_fingerprint=pending_template,
        joins_with_kubeadm=deployment.template.bootstrap_ref.kind == KUBEADM.bootstrap_template.name,
        template_fingerprint=template_fingerprint(deployment.template, deployment.rollout_after),
        blocked_reason=_why_blocked(deployment, sets),
    )


def _sets_oldest_first(deployment: ParsedPool, owners: _Owners) -> Iterator[MachineSet]:
    sets = owners.sets_by_deployment[deployment.uid]

    # For an in-place update, the current MachineSet lists the old sets whose Machines move to it. An outdated set
    # may still have such a list from an earlier rollout.
    move_sources: set[str] = set()
    for machine_set in sets:
        if not owners.outdated[machine_set.uid]:
            move_sources.update(machine_set.source_machine_set_names)

    for machine_set in sorted(sets, key=lambda machine_set: (machine_set.created_at, machine_set.name)):
        yield MachineSet(
            name=machine_set.name,
            uid=machine_set.uid,
            generation=machine_set.generation,
            replicas=machine_set.replicas,
            is_outdated=bool(owners.outdated[machine_set.uid]),
            updates_in_place=machine_set.name in move_sources,
            ready_replicas=machine_set.ready_replicas,
            outdated_template_values=describe_revert_values(machine_set.template, deployment.template),
        )


def _why_blocked(deployment: ParsedPool, sets: list[ParsedPool]) -> str:
    """Return why the pool cannot create a Machine, preferring the reason of a MachineSet that lacks one."""
    for machine_set in sets:
        if machine_set.blocked_reason and machine_set.replicas > machine_set.status_replicas:
            return machine_set.blocked_reason
    return deployment.blocked_reason


def _paused_objects(*rows: ParsedPool) -> tuple[str, ...]:
    return tuple(f"{row.kind} {row.name}" for row in rows if row.paused)


def _build_base_pool(row: ParsedPool, scope: Role) -> Pool:
    """Return a Pool with the fields that are read alike for a control plane and a MachineDeployment."""
    return Pool(
        kind=row.kind,
        name=row.name,
        uid=row.uid,
        scope=scope,
        generation=row.generation,
        spec_changed_at=row.spec_changed_at,
        replicas=row.replicas,
        strategy=row.strategy,
        paused_object_names=_paused_objects(row),
        deleting=row.deleting,
        unfinished_reasons=(),
        unknown_state_reasons=(),
        min_ready_duration=row.min_ready_duration,
        has_readiness_requirements=row.has_readiness_gates
        or row.min_ready_duration > timedelta(0),  # unrelated to the rollout's gate
        version=row.template.version,
        deletion_order=row.deletion_order,
        skipped_preflight_checks=row.skipped_preflight_checks,
        blocked_reason=row.blocked_reason,
    )


# machines

_COPIED_FIELDS = tuple(fact.name for fact in fields(MachineFacts))
"""The fields that a MachineRow and a Machine both inherit from MachineFacts."""


def _build_machine(row: ParsedMachine, rows: ParsedObjects, owners: _Owners, is_legacy_capi: bool) -> Machine:
    """Build a Machine with its pool and health. Legacy conditions are used only for Cluster API before 1.9."""
    membership = _find_membership(row, rows, owners)
    reported_health = row.health
    if reported_health is None and is_legacy_capi:
        reported_health = row.legacy_health
    health = reported_health or UNKNOWN_HEALTH

    facts = {name: getattr(row, name) for name in _COPIED_FIELDS}
    # A stale status does not show whether the kubelet is reporting now.
    facts["is_kubelet_unresponsive"] = row.is_kubelet_unresponsive and not health.is_status_stale
    is_unread = reported_health is None and row.has_only_legacy_conditions and bool(row.node_name)
    return Machine(
        **facts,
        scope=Scope.CONTROL_PLANE if row.is_control_plane else Scope.WORKERS,
        pool=membership.pool,
        orphan_reason=membership.why_orphaned,
        ready_status=health.ready_condition.status,
        ready_reason=health.ready_condition.reason,
        ready_since=health.ready_condition.last_transition_at,
        is_status_stale=health.is_status_stale,
        has_only_legacy_conditions=is_unread,
        is_connection_down=health.is_connection_down,
        available_status=health.available_status,
        outdated_reasons=membership.why_outdated,
        machine_set_uid=row.owner.uid if row.owner.uid in owners.sets else "",
    )


def _find_membership(machine: ParsedMachine, rows: ParsedObjects, owners: _Owners) -> _Membership:
    """Follow a Machine's owner references to its pool."""
    if machine.cluster_name != rows.cluster.name:
        return _Membership(why_orphaned=f"belongs to Cluster {machine.cluster_name or '(none)'} by spec.clusterName")
    if rows.control_plane and _is_member_of(machine, rows.control_plane):
        return _Membership(rows.control_plane.name, owners.assessment.outdated[machine.name])
    if not machine.is_control_plane and _is_owned_by(machine, "MachineSet", owners.sets):
        machine_set = owners.sets[machine.owner.uid]
        deployment = owners.deployments[machine_set.owner.uid]
        return _Membership(deployment.name, owners.outdated[machine_set.uid])
    if machine.owner.kind:
        return _Membership(why_orphaned=f"is owned by an unknown {machine.owner.kind}")
    return _Membership(why_orphaned="has no owner")


def _is_member_of(machine: ParsedMachine, control_plane: ParsedPool) -> bool:
    return machine.is_control_plane and machine.owner == (control_plane.kind, control_plane.uid)
