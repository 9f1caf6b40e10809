"""The simulated Machine controller, which reports the actual state of a machine in its status.

The status falls behind while the controller is paused, is delayed, or cannot reach the workload cluster.
"""

from datetime import timedelta

from guards.simulator.conditions import WAITING_FOR_MIN_READY, ConditionValue, apply_transitions
from guards.simulator.machine_conditions import machine_conditions
from guards.simulator.node_conditions import (
    NodeConditions,
    connection_down_conditions,
    last_node_conditions,
    node_conditions,
)
from guards.simulator.records import MachineRecord
from guards.simulator.state import ClusterState

CONDITIONS_GRACE = timedelta(minutes=5)
"""How long Cluster API keeps the last node conditions without contact (--remote-conditions-grace-period)."""


def update_machine_status(world: ClusterState, machine: MachineRecord) -> None:
    """Update the Machine's status as the Machine controller does. If it is paused, write only the Paused condition."""
    if not world.exists(machine):
        return
    if world.is_paused(machine):
        _write_paused_condition(world, machine)
        return
    if world.engine.elapsed_seconds < machine.status_stale_until_second:
        return  # a test delays the controller, and has scheduled another update for when the delay ends

    values = machine_conditions(machine, world.wall_clock(), _observed_node_conditions(world, machine))
    conditions = apply_transitions(machine.conditions, values, world.wall_clock())
    node_name = machine.node_seen  # the name in status.nodeRef
    if machine.node and world.workload_reachable:
        node_name = machine.node.name

    is_unchanged = conditions == machine.conditions and node_name == machine.node_seen
    if is_unchanged and machine.generation == machine.observed_generation:
        return

    if node_name and not machine.has_node_ref:
        machine.node_seen_at = world.wall_clock()
    machine.conditions = conditions
    machine.node_seen = node_name
    machine.observed_generation = machine.generation
    if conditions["Available"].reason == WAITING_FOR_MIN_READY:
        # Look again just after minReadySeconds, when the Machine becomes Available.
        world.engine.after(machine.pool.min_ready + 1, lambda: update_machine_status(world, machine))
    world.touch(machine)
    world.schedule_reconcile(machine.pool)


def _write_paused_condition(world: ClusterState, machine: MachineRecord) -> None:
    """Set Paused to True, unless the Machine has no status yet."""
    values = {"Paused": ConditionValue("True", "Paused")}
    paused = apply_transitions(machine.conditions, values, world.wall_clock())
    if machine.conditions and machine.conditions.get("Paused") != paused["Paused"]:
        machine.conditions = machine.conditions | paused
        world.touch(machine)


def _observed_node_conditions(world: ClusterState, machine: MachineRecord) -> NodeConditions:
    """Return the simulated Machine's NodeReady and NodeHealthy conditions.

    If the workload cluster is unreachable, both keep their last values for a grace period and then report
    ConnectionDown.
    """
    lost_at = world.cluster.contact_lost_at
    if lost_at is None:
        return node_conditions(machine)
    last = last_node_conditions(machine)
    if last is not None and not has_lost_contact(world):
        return last
    return connection_down_conditions(lost_at)


def has_lost_contact(world: ClusterState) -> bool:
    """Return whether the workload cluster has been unreachable for so long that Cluster API reports ConnectionDown."""
    lost_at = world.cluster.contact_lost_at
    return lost_at is not None and world.now() - lost_at > CONDITIONS_GRACE
