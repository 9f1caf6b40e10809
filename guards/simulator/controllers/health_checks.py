"""The simulated MachineHealthCheck controller. It marks an unhealthy Machine for its owner.

Like the real one by default, it has no limit on the number of unhealthy Machines. Of the control planes, it checks only
that of Sidero Labs' 0.6.

Source: cluster-api v1.14, core/reconcilers/machinehealthcheck/machinehealthcheck_targets.go.
"""

import math
from collections.abc import Mapping

from guards.shared.naming import SKIP_REMEDIATION
from guards.simulator.conditions import ConditionValue, apply_transitions
from guards.simulator.records import HealthCheckRecord, MachineRecord, PoolRecord
from guards.simulator.state import ClusterState

_KIND = "MachineHealthCheck"
_REMEDIATE_MACHINE = "cluster.x-k8s.io/remediate-machine"


def add_health_check(
    world: ClusterState, name: str, selector: Mapping[str, str], unhealthy_seconds: float, startup_seconds: float = 0
) -> None:
    """Create a MachineHealthCheck for the Machines with these labels."""
    check = HealthCheckRecord(
        kind=_KIND,
        name=name,
        uid=world.make_uid(_KIND, name),
        created_at=world.wall_clock(),
        labels=dict(world.cluster.labels),
        owner=world.cluster,
        selector=dict(selector),
        unhealthy_seconds=unhealthy_seconds,
        startup_seconds=startup_seconds,
    )
    world.add(check)
    for pool in world.pools():
        world.schedule_reconcile(pool)


def check_health(world: ClusterState, pool: PoolRecord) -> None:
    """Mark the pool's Machines whose timeout has passed, and unmark those that have recovered."""
    if not world.workload_reachable:
        return
    for check in world.records_of_kind(_KIND):
        assert isinstance(check, HealthCheckRecord)
        for machine in world.machines(pool):
            is_skipped = machine.deleted or world.is_paused(machine) or SKIP_REMEDIATION in machine.annotations
            if machine.conditions and not is_skipped and check.selector.items() <= machine.labels.items():
                _check_machine(world, check, machine)


def _check_machine(world: ClusterState, check: HealthCheckRecord, machine: MachineRecord) -> None:
    seconds_left = _seconds_until_unhealthy(world, check, machine)
    if seconds_left <= 0:
        set_condition(world, machine, "HealthCheckSucceeded", ConditionValue("False", "UnhealthyNode"))
        if "OwnerRemediated" not in machine.conditions:
            set_condition(world, machine, "OwnerRemediated", ConditionValue("False", "WaitingForRemediation"))
    elif machine.has_condition("NodeReady"):
        set_condition(world, machine, "HealthCheckSucceeded", ConditionValue("True", "Succeeded"))
        if machine.conditions.pop("OwnerRemediated", None):
            world.touch(machine)
    elif seconds_left < math.inf:
        recheck_after(world, machine, seconds_left)


def _seconds_until_unhealthy(world: ClusterState, check: HealthCheckRecord, machine: MachineRecord) -> float:
    if _REMEDIATE_MACHINE in machine.annotations:
        return 0
    if machine.has_condition("NodeReady"):
        return math.inf
    if machine.has_node_ref:
        since, timeout = machine.conditions["NodeReady"].last_transition_at, check.unhealthy_seconds
    else:
        since, timeout = machine.created_at, check.startup_seconds or math.inf
    return timeout - (world.wall_clock() - since).total_seconds()


def recheck_after(world: ClusterState, machine: MachineRecord, seconds: float) -> None:
    """Reconcile the Machine's pool after `seconds`, unless that is already planned for an earlier time."""
    now = world.engine.elapsed_seconds
    if not now < machine.recheck_at_second <= now + seconds:
        machine.recheck_at_second = now + seconds
        world.engine.after(seconds + 0.01, lambda: world.schedule_reconcile(machine.pool))


def set_condition(world: ClusterState, machine: MachineRecord, type_: str, value: ConditionValue) -> None:
    """Write one condition of the Machine, if that changes it."""
    conditions = machine.conditions | apply_transitions(machine.conditions, {type_: value}, world.wall_clock())
    if conditions != machine.conditions:
        machine.conditions = conditions
        world.touch(machine)
