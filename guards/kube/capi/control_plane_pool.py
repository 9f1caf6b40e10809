"""Build the control plane's Pool for a Snapshot.

Providers differ in which machines they replace, and in which order. The provider's adapter therefore assesses the
machines first, and the Pool is built from its answer.
"""

from dataclasses import replace
from datetime import datetime

from guards.core.model import Pool, Ready
from guards.kube.capi import topology
from guards.kube.capi.base_pool import build_base_pool
from guards.kube.capi.conditions import MISSING_CONDITION
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, Assessment, ControlPlane
from guards.kube.capi.fingerprints import hash_json
from guards.kube.capi.machines import ParsedMachine
from guards.kube.capi.parsed_objects import ParsedObjects
from guards.kube.capi.rows import ParsedPool
from guards.parameters import Scope


def assess_control_plane(objects: ParsedObjects, now: datetime) -> Assessment:
    """Ask the provider's adapter which control-plane machines are outdated, and which is removed next."""
    pool = objects.control_plane
    if pool is None:
        return Assessment(outdated={})

    members = []
    for machine in objects.machines:
        if machine.control_plane_machine and is_member_of(machine, pool):
            template = objects.source_templates.get(machine.infrastructure_ref)
            config = objects.talos_config_hashes.get(machine.bootstrap_config_name)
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
        paused_object_name=paused_object,
        machine_events=objects.machine_events,
    )
    return _adapter_for(pool).assess(control_plane)


def build_control_plane_pool(control_plane: ParsedPool, objects: ParsedObjects, assessment: Assessment) -> Pool:
    """Build the control plane's Pool from its parsed object and its adapter's assessment."""
    adapter = _adapter_for(control_plane)
    state = control_plane.control_plane_state
    infrastructure = state.infrastructure
    remediating = []
    if adapter.remediates_itself:
        remediating = [
            machine.name for machine in objects.machines if _is_remediation_requested(machine, control_plane)
        ]
    return replace(
        build_base_pool(control_plane, Scope.CONTROL_PLANE),
        unknown_state_reasons=(*objects.unknown_template_reasons, *assessment.unknown),
        version=state.version,
        spec_parts={
            "template": hash_json([infrastructure.kind_and_group, infrastructure.name]),
            f"config/{control_plane.api_version}": state.config_hash,
        },
        infrastructure_provider=(infrastructure.group, infrastructure.kind),
        health_problems=state.health_problems,
        etcd_healthy=state.etcd_healthy,
        cert_rotation_lead_time=state.rotates_before,
        provider=adapter.provider,
        remediating_machine_names=tuple(remediating),
        is_topology_managed=objects.cluster.topology is not None,
        pending_upgrade_message=topology.pending_control_plane_upgrade(objects.cluster.topology, state.version),
        removal_order=assessment.removal_order,
        etcd_safe_to_remove_names=assessment.expendable,
        deletions=assessment.deletions,
        ungated_reason=assessment.ungated,
    )


def is_member_of(machine: ParsedMachine, control_plane: ParsedPool) -> bool:
    return machine.is_control_plane and machine.owner == (control_plane.kind, control_plane.uid)


def _is_remediation_requested(machine: ParsedMachine, control_plane: ParsedPool) -> bool:
    """Return whether a MachineHealthCheck has asked the control plane to replace this Machine."""
    if not machine.control_plane_machine or not is_member_of(machine, control_plane):
        return False
    health_check = machine.control_plane_machine.conditions.get("HealthCheckSucceeded", MISSING_CONDITION)
    remediation = machine.control_plane_machine.conditions.get("OwnerRemediated", MISSING_CONDITION)
    return health_check.status is Ready.FALSE and remediation.status is Ready.FALSE


def _adapter_for(row: ParsedPool) -> Adapter:
    adapter = registry.adapter_for_version(row.kind, row.api_version)
    assert adapter is not None, "an adapter has read the row"
    return adapter
