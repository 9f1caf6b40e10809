"""Combine the parsed Cluster API objects into a Snapshot, without any I/O.

Each Machine is assigned to its pool by its owner references, such as Machine -> MachineSet -> MachineDeployment. Owners
are matched by UID, because a recreated object can have the same name. A Machine whose owners lead to no pool is kept,
with an `orphan_reason`.

Control-plane providers differ in which machines they replace, and in which order. The provider's adapter therefore
assesses the machines first, and the Pool is built from its `Assessment`. A worker is outdated if its MachineSet is.

A Cluster has a topology if a ClusterClass manages it. A new Kubernetes version is then set on the Cluster, and is
pending for a pool until Cluster API passes it on.
"""

from collections.abc import Container, Iterator, Mapping
from dataclasses import dataclass, fields, replace
from datetime import datetime, timedelta
from operator import attrgetter
from typing import NamedTuple

from guards.core.model import ClusterFacts, Machine, MachineFacts, MachineSet, Pool, Snapshot, Topology
from guards.kube.capi import machine_sets, topology
from guards.kube.capi.control_planes.adapter import Adapter, Assessment, ControlPlane, MachineEvent
from guards.kube.capi.control_planes.kubeadm import KUBEADM
from guards.kube.capi.fingerprints import Fingerprints, hash_json
from guards.kube.capi.health_checks import ParsedHealthCheck, match_health_checks
from guards.kube.capi.machine_health import MachineHealth
from guards.kube.capi.machines import ParsedMachine
from guards.kube.capi.provider import find_provider_doubt
from guards.kube.capi.rows import ParsedPool
from guards.kube.capi.templates import describe_revert_values, template_fingerprint
from guards.kube.fields import Owner
from guards.parameters import Role, Scope
from guards.shared.values import Reference

_COPIED_FIELDS = tuple(fact.name for fact in fields(MachineFacts))  # ParsedMachine and Machine both inherit them
_UNKNOWN_HEALTH = MachineHealth()  # of a Machine that has no conditions


@dataclass(frozen=True, slots=True)
class ParsedObjects:
    """The parsed Cluster API objects of one poll."""

    cluster: ClusterFacts
    control_plane: ParsedPool | None  # None if its kind is unsupported, or if the run covers only the workers
    deployments: tuple[ParsedPool, ...]
    machine_sets: tuple[ParsedPool, ...]
    machines: tuple[ParsedMachine, ...]
    talos_config_hashes: Mapping[str, Fingerprints] | None  # by the TalosConfig's name; None if they were not read
    source_templates: Mapping[Reference, Reference | None]  # what each infrastructure machine was cloned from
    health_checks: tuple[ParsedHealthCheck, ...] = ()
    unknown_template_reasons: tuple[str, ...] = ()  # why the templates of some control-plane machines are unknown
    machine_events: Mapping[str, MachineEvent] | None = None  # by Machine name; None if Events cannot be read


class _Membership(NamedTuple):
    """The pool of a Machine, or the reason why it has none."""

    pool: str = ""
    outdated_reasons: tuple[str, ...] = ()
    orphan_reason: str = ""


@dataclass(frozen=True, slots=True)
class _MachineContext:
    """Everything besides its own object from which a Machine is built. It rarely changes between two polls."""

    cluster_name: str
    control_plane: Owner | None
    membership_by_member: Mapping[str, _Membership]  # of the control plane's Machines, by name
    membership_by_set: Mapping[str, _Membership]  # by the MachineSet's UID
    is_legacy_capi: bool
    remediation_due: str  # the name of a control-plane Machine, or ""


@dataclass(frozen=True, slots=True)
class _WorkerOwners:
    """The Cluster's MachineDeployments and MachineSets, indexed by UID."""

    deployments: Mapping[str, ParsedPool]
    sets_by_deployment: Mapping[str, list[ParsedPool]]
    outdated: machine_sets.OutdatedReasons
    membership_by_set: Mapping[str, _Membership]


class MachineBuilder:
    """Builds the Machines of consecutive polls, and reuses each one whose inputs have not changed."""

    def __init__(self) -> None:
        self._context: _MachineContext | None = None
        self._parsed: tuple[ParsedMachine, ...] = ()
        self._built: list[Machine] = []  # in the order of `_parsed`
        self._sorted: tuple[Machine, ...] = ()

    def build_all(self, parsed: tuple[ParsedMachine, ...], context: _MachineContext) -> tuple[Machine, ...]:
        """Return the Machines, sorted by name. If none has changed, that is the very tuple of the last call."""
        if (context, parsed) != (self._context, self._parsed):
            # The cache of lists returns the same row for an unchanged object, and `_parsed` keeps its ID in use.
            reusable = dict(zip(map(id, self._parsed), self._built, strict=True)) if context == self._context else {}
            self._built = [reusable.get(id(each)) or _build_machine(each, context) for each in parsed]
            self._sorted = tuple(sorted(self._built, key=attrgetter("name")))
            self._context, self._parsed = context, parsed
        return self._sorted


def assemble_snapshot(
    objects: ParsedObjects,
    taken_at: datetime,
    server_ahead: timedelta = timedelta(0),
    builder: MachineBuilder | None = None,
) -> Snapshot:
    """Build the Snapshot of one poll. `server_ahead` is how far the API server's clock is ahead of `taken_at`."""
    server_time = taken_at + server_ahead
    owners = _index_worker_owners(objects, server_time)
    assessment = _assess_control_plane(objects, server_time)

    pools = []
    if objects.control_plane:
        pools.append(_build_control_plane_pool(objects.control_plane, objects, assessment))
    for deployment in owners.deployments.values():
        pools.append(_build_worker_pool(deployment, owners, objects.cluster.topology))

    # Since 1.9, Cluster API writes v1beta2 conditions. One Machine without them may just be new.
    is_legacy_capi = not any(parsed.health for parsed in objects.machines)
    control_plane = objects.control_plane
    context = _MachineContext(
        objects.cluster.name,
        Owner(control_plane.kind, control_plane.uid) if control_plane else None,
        {name: _Membership(control_plane.name, why) for name, why in assessment.outdated.items() if control_plane},
        owners.membership_by_set,
        is_legacy_capi,
        assessment.remediation_due,
    )

    names_and_labels = [(parsed.name, parsed.labels) for parsed in objects.machines] if objects.health_checks else []
    return Snapshot(
        taken_at=taken_at,
        cluster=objects.cluster,
        pools=tuple(sorted(pools, key=lambda pool: (pool.scope, pool.name))),
        machines=(builder or MachineBuilder()).build_all(objects.machines, context),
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


def _build_machine(parsed: ParsedMachine, context: _MachineContext) -> Machine:
    """Build a Machine with its pool and health. Legacy conditions are used only for Cluster API before 1.9."""
    membership = _find_membership(parsed, context)
    reported_health = parsed.health
    if reported_health is None and context.is_legacy_capi:
        reported_health = parsed.legacy_health
    health = reported_health or _UNKNOWN_HEALTH

    copied_fields = {name: getattr(parsed, name) for name in _COPIED_FIELDS}
    # A stale status does not show whether the kubelet is reporting now.
    copied_fields["is_kubelet_unresponsive"] = parsed.is_kubelet_unresponsive and not health.is_status_stale
    if parsed.is_control_plane:
        copied_fields["is_remediation_due"] = parsed.name == context.remediation_due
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
        machine_set_uid=parsed.owner.uid if parsed.owner.uid in context.membership_by_set else "",
    )


def _find_membership(machine: ParsedMachine, context: _MachineContext) -> _Membership:
    """Follow a Machine's owner references to its pool."""
    if machine.cluster_name != context.cluster_name:
        return _Membership(orphan_reason=f"belongs to Cluster {machine.cluster_name or '(none)'} by spec.clusterName")
    if machine.is_control_plane and machine.owner == context.control_plane:
        return context.membership_by_member[machine.name]
    if not machine.is_control_plane and _is_owned_by(machine, "MachineSet", context.membership_by_set):
        return context.membership_by_set[machine.owner.uid]
    if machine.owner.kind:
        return _Membership(orphan_reason=f"is owned by an unknown {machine.owner.kind}")
    return _Membership(orphan_reason="has no owner")


def _assess_control_plane(objects: ParsedObjects, now: datetime) -> Assessment:
    """Ask the provider's adapter which control-plane machines are outdated, and which is removed next."""
    pool = objects.control_plane
    if pool is None:
        return Assessment(outdated={})

    members = []
    for machine in objects.machines:
        if machine.control_plane_machine and _is_member_of(machine, pool):
            template = objects.source_templates.get(machine.infrastructure_ref)
            config = (objects.talos_config_hashes or {}).get(machine.bootstrap_config_name)
            members.append(replace(machine.control_plane_machine, source_template=template, config_hashes=config))

    paused_object = ""
    if objects.cluster.paused:
        paused_object = f"Cluster {objects.cluster.name}"
    elif pool.paused:
        paused_object = f"{pool.kind} {pool.name}"

    control_plane = ControlPlane(
        name=pool.name,
        state=pool.control_plane_state,
        machines=members,
        now=now,
        failure_domains=objects.cluster.failure_domains,
        all_failure_domains=objects.cluster.all_failure_domains,
        paused_object_name=paused_object,
        machine_events=objects.machine_events,
        has_configs=objects.talos_config_hashes is not None,
        spec_changed_at=pool.spec_changed_at,
    )
    return _adapter_for(pool).assess(control_plane)


def _build_control_plane_pool(control_plane: ParsedPool, objects: ParsedObjects, assessment: Assessment) -> Pool:
    adapter = _adapter_for(control_plane)
    state = control_plane.control_plane_state
    infrastructure = state.infrastructure
    remediating = []
    if adapter.remediates_itself:
        for machine in objects.machines:
            if _is_remediation_requested(machine, control_plane):
                remediating.append(machine.name)
    return replace(
        _build_base_pool(control_plane, Scope.CONTROL_PLANE),
        unknown_state_reasons=(*objects.unknown_template_reasons, *assessment.unknown),
        version=state.version,
        spec_parts={
            "template": hash_json([infrastructure.kind_and_group, infrastructure.name]),
            f"config/{adapter.version}": state.config_hash,
        },
        rollout_after=state.rollout_after,
        infrastructure_provider=(infrastructure.group, infrastructure.kind),
        health_problems=state.health_problems,
        etcd_healthy=state.etcd_healthy,
        etcd_unhealthy_since=state.etcd_unhealthy_since,
        cert_rotation_lead_time=state.rotates_before,
        provider=adapter.provider,
        provider_doubt=find_provider_doubt(control_plane, objects.machines),
        api_version=adapter.version,
        backs_off=adapter.backs_off,
        withdraws_removals=adapter.withdraws_removals,
        gates_remediation=adapter.gates_remediation,
        remediating_machine_names=tuple(remediating),
        is_topology_managed=objects.cluster.topology is not None,
        pending_upgrade_message=topology.pending_control_plane_upgrade(objects.cluster.topology, state.version),
        removal_order=assessment.removal_order,
        etcd_safe_to_remove_names=assessment.expendable,
        deletions=assessment.deletions,
        ungated_reason=assessment.ungated,
    )


def _is_member_of(machine: ParsedMachine, control_plane: ParsedPool) -> bool:
    return machine.is_control_plane and machine.owner == (control_plane.kind, control_plane.uid)


def _is_remediation_requested(machine: ParsedMachine, control_plane: ParsedPool) -> bool:
    member = machine.control_plane_machine
    return member is not None and _is_member_of(machine, control_plane) and member.is_marked_for_remediation


def _adapter_for(row: ParsedPool) -> Adapter:
    assert row.adapter is not None, "an adapter has read the row"
    return row.adapter


def _index_worker_owners(objects: ParsedObjects, now: datetime) -> _WorkerOwners:
    """Index the Cluster's MachineDeployments and MachineSets, and determine what is outdated."""
    deployments = {row.uid: row for row in objects.deployments if row.cluster_name == objects.cluster.name}
    sets = {row.uid: row for row in objects.machine_sets if _is_owned_by(row, "MachineDeployment", deployments)}
    sets_by_deployment: dict[str, list[ParsedPool]] = {uid: [] for uid in deployments}
    for machine_set in sets.values():
        sets_by_deployment[machine_set.owner.uid].append(machine_set)

    outdated: dict[str, tuple[str, ...]] = {}
    for uid, deployment in deployments.items():
        outdated |= machine_sets.find_outdated_reasons(deployment, sets_by_deployment[uid], now)
    memberships = {uid: _Membership(deployments[row.owner.uid].name, outdated[uid]) for uid, row in sets.items()}
    return _WorkerOwners(deployments, sets_by_deployment, outdated, memberships)


def _build_worker_pool(deployment: ParsedPool, owners: _WorkerOwners, cluster_topology: Topology | None) -> Pool:
    """Build a MachineDeployment's Pool, including any upgrade that a ClusterClass has yet to apply to it."""
    sets = owners.sets_by_deployment[deployment.uid]
    pending_upgrade = topology.pending_worker_upgrade(
        cluster_topology, deployment.topology_name, deployment.template.version
    )
    pending_template = ""
    if cluster_topology and pending_upgrade:
        upgraded = replace(deployment.template, version=cluster_topology.version)
        pending_template = template_fingerprint(upgraded, deployment.rollout_after)
    return replace(
        _build_base_pool(deployment, Scope.WORKERS),
        paused_object_names=_name_paused_objects(deployment, *sets),
        unfinished_reasons=machine_sets.find_unfinished_reasons(deployment, sets, owners.outdated),
        machine_sets=tuple(_sets_oldest_first(deployment, owners)),
        topology_name=deployment.topology_name,
        is_topology_managed=cluster_topology is not None and bool(deployment.topology_name),
        pending_upgrade_message=pending_upgrade,
        infrastructure_provider=(
            deployment.template.infrastructure_ref.group,
            deployment.template.infrastructure_ref.kind,
        ),
        pending_template_fingerprint=pending_template,
        joins_with_kubeadm=deployment.template.bootstrap_ref.kind == KUBEADM.bootstrap_template.name,
        template_fingerprint=template_fingerprint(deployment.template, deployment.rollout_after),
        spec_parts={"template": template_fingerprint(deployment.template, rollout_after=None)},
        blocked_reason=_why_blocked(deployment, sets),
    )


def _is_owned_by(row: ParsedMachine | ParsedPool, kind: str, owners: Container[str]) -> bool:
    return row.owner.kind == kind and row.owner.uid in owners


def _sets_oldest_first(deployment: ParsedPool, owners: _WorkerOwners) -> Iterator[MachineSet]:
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


def _build_base_pool(row: ParsedPool, scope: Role) -> Pool:
    """Return a Pool with the fields that are read alike for a control plane and a MachineDeployment."""
    return Pool(
        kind=row.kind,
        name=row.name,
        uid=row.uid,
        scope=scope,
        generation=row.generation,
        spec_changed_at=row.spec_changed_at,
        rolling_out_since=row.rolling_out_since,
        is_applied_by_argo_cd=row.is_applied_by_argo_cd,
        replicas=row.replicas,
        strategy=row.strategy,
        paused_object_names=_name_paused_objects(row),
        deleting=row.deleting,
        unfinished_reasons=(),
        unknown_state_reasons=(),
        min_ready_duration=row.min_ready_duration,
        has_readiness_requirements=row.has_readiness_gates or row.min_ready_duration > timedelta(0),
        version=row.template.version,
        deletion_order=row.deletion_order,
        skipped_preflight_checks=row.skipped_preflight_checks,
        blocked_reason=row.blocked_reason,
    )


def _name_paused_objects(*objects: ParsedPool) -> tuple[str, ...]:
    return tuple(f"{row.kind} {row.name}" for row in objects if row.paused)
