"""A simulation of version 0.6 of Sidero Labs' Talos control-plane provider.

It rolls out as 0.5 does, but sets UpToDate on its Machines, backs off after a rejected write, and keeps a Machine whose
etcd member it could not remove. It also remediates the Machines that a MachineHealthCheck has marked. Failure domains
and the limits on repeated remediations are not simulated.

Source: cluster-api-control-plane-provider-talos v0.6.0, controllers/{taloscontrolplane_controller,scale,etcd}.go and
remediation.go. A name in parentheses at the end of a docstring is the Go function that is simulated.
"""

import json
from datetime import datetime, timedelta
from enum import Enum, auto

from guards.shared.naming import DELETE_MACHINE, REMEDIATE_MACHINE, policy_name
from guards.simulator.admission import ETCD_LEAVING_ANNOTATION
from guards.simulator.conditions import ConditionValue
from guards.simulator.controllers.control_plane import (
    SIDEROLABS_FINALIZER,
    add_finalizer,
    find_outdated,
    is_etcd_healthy,
    max_surge_of,
    own_template,
    remove_leftover_members,
    watched_state,
    write_machine_conditions,
    write_status,
)
from guards.simulator.controllers.health_checks import check_health, set_condition
from guards.simulator.controllers.lifecycle import create_machine, delete_machine, provision, remove_node
from guards.simulator.controllers.machine_status import up_to_date_condition
from guards.simulator.etcd import quorum_size
from guards.simulator.records import MachineRecord, PoolRecord
from guards.simulator.state import ClusterState

_REQUEUE_SECONDS = 10.0
# controller-runtime's default rate limiter. The provider has no --sync-period, so no resync shortens the wait.
_FIRST_BACK_OFF_SECONDS = 0.005
_MAX_BACK_OFF_SECONDS = 1000.0
_MAX_DOUBLINGS = 18
_UNAVAILABLE_REQUEUE_SECONDS = 20.0

_REMEDIATION_IN_PROGRESS = "controlplane.cluster.x-k8s.io/remediation-in-progress"
_REMEDIATION_START_TIMEOUT = timedelta(minutes=1)
_REMEDIATION_TIMEOUT = timedelta(minutes=30)


class _Result(Enum):
    DONE = auto()
    REQUEUE = auto()
    ERROR = auto()


def reconcile_siderolabs_0_6(world: ClusterState, pool: PoolRecord) -> None:
    """Reconcile a TalosControlPlane, if that is due, and schedule the next reconcile (Reconcile)."""
    check_health(world, pool)
    if world.is_paused(pool):
        pool.watched_state = None  # so that resuming the pool ends its back-off
        return
    if watched_state(world, pool) == pool.watched_state and world.engine.elapsed_seconds < pool.retry_at_second:
        return  # still backing off, and nothing has changed

    add_finalizer(world, pool, SIDEROLABS_FINALIZER)
    machines = world.machines(pool)
    remove_leftover_members(world, machines)
    is_healthy = is_etcd_healthy(world, machines) and world.workload_reachable
    remediation = pool.annotations.get(_REMEDIATION_IN_PROGRESS)
    result, message = _take_next_step(world, pool, machines, is_healthy=is_healthy)

    machines = world.machines(pool)
    for machine in machines:
        if machine.conditions:  # the Machine controller writes the first status
            write_machine_conditions(world, machine, {"UpToDate": up_to_date_condition(machine)})
    write_status(world, pool, machines, resized=message)
    pool.watched_state = watched_state(world, pool)

    if pool.annotations.get(_REMEDIATION_IN_PROGRESS) != remediation:  # it watches its own write
        world.touch(pool)
        world.requeue(pool, 1)
    elif result is _Result.REQUEUE or not is_healthy:  # a requeue of any phase hides the errors of the others
        pool.failed_reconcile_count = 0
        world.requeue(pool, _REQUEUE_SECONDS)
    elif result is _Result.ERROR:
        delay = _FIRST_BACK_OFF_SECONDS * 2 ** min(pool.failed_reconcile_count, _MAX_DOUBLINGS)
        pool.failed_reconcile_count += 1
        world.requeue(pool, min(delay, _MAX_BACK_OFF_SECONDS))
    elif pool.status["unavailable"]:
        pool.failed_reconcile_count = 0
        world.requeue(pool, _UNAVAILABLE_REQUEUE_SECONDS)
    else:
        pool.failed_reconcile_count = 0
        pool.watched_state = None


def _take_next_step(
    world: ClusterState, pool: PoolRecord, machines: list[MachineRecord], *, is_healthy: bool
) -> tuple[_Result, str]:
    """Create or delete at most one Machine. Return the message of Resized=False too, or "" if nothing is scaled."""
    has_template = own_template(world, pool)
    marked = [machine for machine in machines if not machine.deleted and ETCD_LEAVING_ANNOTATION in machine.annotations]
    if marked and world.etcd.has_quorum:
        _settle_marked(world, marked[0])
        return _Result.REQUEUE, str(pool.status.get("resized", ""))
    if result := _remediate(world, pool, machines):
        return result, str(pool.status.get("resized", ""))
    return _scale(world, pool, machines, has_template=has_template, may_remove=is_healthy and not marked)


def _scale(
    world: ClusterState, pool: PoolRecord, machines: list[MachineRecord], *, has_template: bool, may_remove: bool
) -> tuple[_Result, str]:
    """Create a missing Machine, or delete an outdated or surplus one (reconcileMachines)."""
    outdated = find_outdated(pool, machines)
    size = f"control plane to {pool.replicas} replicas (actual {len(machines)})"
    if len(machines) < pool.replicas + (max_surge_of(pool) if outdated else 0):
        if has_template:
            provision(world, create_machine(world, pool, pool.template, owner=pool))
        return _Result.REQUEUE, f"Scaling up {size}"
    if len(machines) == 1 or not (outdated or len(machines) > pool.replicas):
        return _Result.DONE, ""

    have_started = all((each.has_finished_boot or _is_unhealthy(each)) and each.has_node_ref for each in machines)
    is_busy = _REMEDIATION_IN_PROGRESS in pool.annotations or any(machine.deleted for machine in machines)
    if not may_remove or not have_started or is_busy:
        return _Result.REQUEUE, f"Scaling down {size}"

    leaving = _select_for_scale_down(machines, outdated)
    if error := _remove_from_etcd(world, leaving):
        return _Result.ERROR, f"Failed to remove machine {leaving.name} from etcd: {error}"
    if leaving.delete_fails:
        return _Result.ERROR, f"Scaling down {size}"
    delete_machine(world, leaving)
    remove_node(world, leaving)
    return _Result.REQUEUE, f"Scaling down {size}"


def _settle_marked(world: ClusterState, machine: MachineRecord) -> None:
    """Delete a Machine whose member has left, or else remove its annotation (reconcileEtcdLeavingMachines)."""
    if world.etcd.member_of(machine):
        del machine.annotations[ETCD_LEAVING_ANNOTATION]
        world.touch(machine)
    elif not machine.delete_fails:
        delete_machine(world, machine)


def _remediate(world: ClusterState, pool: PoolRecord, machines: list[MachineRecord]) -> _Result | None:
    """Remove one marked Machine. Return None if none was tried, so that scaling goes on (reconcileUnhealthyMachines).

    The attempt is recorded on the control plane first, and stays there for a minute if the gate rejects it.
    """
    if _is_remediation_over(world, pool, machines):
        del pool.annotations[_REMEDIATION_IN_PROGRESS]
    target = min(
        filter(_is_unhealthy, machines),
        key=lambda each: (REMEDIATE_MACHINE not in each.annotations, each.has_node_ref, each.created_at, each.name),
        default=None,
    )
    if target is None or target.deleted:
        return None

    reason, result = _why_not_remediated(world, pool, target, machines), None
    if not reason:
        record = {"machine": target.name, "timestamp": f"{world.wall_clock():%FT%TZ}", "retryCount": 0}
        pool.annotations[_REMEDIATION_IN_PROGRESS] = json.dumps(record, separators=(",", ":"))
        if _remove_from_etcd(world, target) or target.delete_fails:
            reason, result = "InternalError", _Result.ERROR
        else:
            delete_machine(world, target)  # unlike a scale-down, this leaves the Node to Cluster API
            reason, result = "MachineDeleting", _Result.REQUEUE
    set_condition(world, target, "OwnerRemediated", ConditionValue("False", reason))
    return result


def _is_unhealthy(machine: MachineRecord) -> bool:
    return machine.has_condition("HealthCheckSucceeded", "False") and machine.has_condition("OwnerRemediated", "False")


def _is_leaving(machine: MachineRecord) -> bool:
    return machine.deleted is not None or ETCD_LEAVING_ANNOTATION in machine.annotations


def _is_remediation_over(world: ClusterState, pool: PoolRecord, machines: list[MachineRecord]) -> bool:
    """Return whether the recorded one never began, has succeeded or has timed out (reconcileRemediationInProgress)."""
    if _REMEDIATION_IN_PROGRESS not in pool.annotations:
        return False
    record = json.loads(pool.annotations[_REMEDIATION_IN_PROGRESS])
    recorded_at = datetime.fromisoformat(record["timestamp"])
    age = world.wall_clock() - recorded_at
    target = next((machine for machine in machines if machine.name == record["machine"]), None)
    if target and not _is_leaving(target) and age > _REMEDIATION_START_TIMEOUT:
        return True

    others = [machine for machine in machines if machine is not target and not machine.deleted]
    successors = [machine for machine in others if machine.created_at > recorded_at]
    if successors and successors[0].is_reported_ready():
        return True
    if target is None and sum(machine.is_reported_ready() for machine in others) >= pool.replicas:
        return True
    return age > _REMEDIATION_TIMEOUT and (bool(successors) or target is None)


def _why_not_remediated(
    world: ClusterState, pool: PoolRecord, target: MachineRecord, machines: list[MachineRecord]
) -> str:
    """Return the reason for OwnerRemediated, or "" if the provider goes ahead. It asks only for a quorum."""
    others = [machine for machine in machines if machine is not target]
    is_provisioning = any(not machine.has_node_ref and not _is_unhealthy(machine) for machine in others)
    if _REMEDIATION_IN_PROGRESS in pool.annotations or is_provisioning or any(map(_is_leaving, machines)):
        return "RemediationDeferred"
    etcd = world.etcd
    remaining = [member for member in etcd.voters if member.machine is not target]
    keeps_quorum = etcd.has_quorum and sum(member.is_up for member in remaining) >= quorum_size(len(remaining))
    return "" if keeps_quorum and etcd.voters == etcd.members else "CannotBeRemediated"


def _select_for_scale_down(machines: list[MachineRecord], outdated: list[MachineRecord]) -> MachineRecord:
    """Return the oldest machine of the first group that is not empty (selectMachineForScaleDown)."""
    annotated = [machine for machine in machines if DELETE_MACHINE in machine.annotations]
    unhealthy = [machine for machine in machines if _is_unhealthy(machine)]
    eligible = (
        [machine for machine in annotated if machine in outdated]
        or annotated
        or [machine for machine in unhealthy if machine in outdated]
        or unhealthy
        or outdated
        or machines
    )
    return min(eligible, key=lambda machine: machine.created_at)


def _remove_from_etcd(world: ClusterState, machine: MachineRecord) -> str:
    """Annotate the Machine, and remove its member. Return the error, if any (removeMachineFromEtcd)."""
    if not world.admission.admits_leaving(machine):
        policy = policy_name(world.namespace)
        return f"machines.cluster.x-k8s.io \"{machine.name}\" is forbidden: ValidatingAdmissionPolicy '{policy}' denied"
    machine.annotations[ETCD_LEAVING_ANNOTATION] = "true"
    world.touch(machine)
    world.schedule_reconcile(machine.pool)

    if machine.etcd_leave_failures:
        machine.etcd_leave_failures -= 1
    elif world.etcd.leave(machine) or world.etcd.remove(machine):
        return ""
    return f'failed to remove machine "{machine.name}" from etcd'
