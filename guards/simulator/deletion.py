"""Simulated Machine deletion: deleted, drained, wiped, removed. Each stage schedules the next.

`machine.plan` holds the seconds that each stage takes. `machine.deleted` is the deletionTimestamp, and
`machine.deleting_reason` is the current stage.
"""

from guards.simulator.conditions import WAITING_FOR_HOOK, WAITING_FOR_WIPE, pre_terminate_hooks
from guards.simulator.lifecycle import RETRY_SECONDS
from guards.simulator.machine_status import update_machine_status
from guards.simulator.ready_condition import DELETION_OVERDUE
from guards.simulator.records import MachineRecord
from guards.simulator.state import ClusterState
from guards.simulator.timing import NEVER


def delete_machine(world: ClusterState, machine: MachineRecord) -> None:
    """Set the Machine's deletionTimestamp, if unset. The finalizer keeps the object until the server is wiped."""
    if machine.deleted is not None:
        return
    machine.deleted = world.wall_clock()
    machine.generation += 1
    world.touch(machine)
    world.schedule_reconcile(machine.pool)
    world.engine.after(machine.plan.notice, lambda: _start_drain(world, machine))


def remove_node(world: ClusterState, machine: MachineRecord) -> None:
    """Delete the Node object, so that no drain happens.

    The Talos control-plane provider does this right after it deletes the Machine.
    """
    if machine.node is not None:
        machine.node.removed = True


def remove_finalizer(world: ClusterState, machine: MachineRecord) -> None:
    """Remove the finalizer of the Machine's infrastructure object, as an operator would.

    The deletion continues without a wipe, and the server does not return to its pool. If the object is not being
    deleted, its provider restores the finalizer and nothing changes.
    """
    if machine.deleting_reason == WAITING_FOR_WIPE:
        machine.server_address = ""  # leaves no server to release
        _remove_infrastructure(world, machine)


def _start_drain(world: ClusterState, machine: MachineRecord) -> None:
    """Begin to drain the Node, or go straight to the wipe if there is no Node. A paused Machine is retried."""
    if world.is_paused(machine):
        world.engine.after(RETRY_SECONDS, lambda: _start_drain(world, machine))
        return
    if machine.node is None or machine.node.removed:
        _start_wipe(world, machine)
        return

    machine.deleting_reason = "DrainingNode"
    machine.drain_started_at = world.wall_clock()
    update_machine_status(world, machine)

    drain_seconds = min(machine.plan.drain, machine.pool.drain_timeout)
    world.engine.after(drain_seconds, lambda: _start_wipe(world, machine))
    # The message of the Ready condition changes when the deletion becomes overdue.
    seconds_until_overdue = DELETION_OVERDUE.total_seconds() + 1
    world.engine.after(seconds_until_overdue, lambda: update_machine_status(world, machine))


def _start_wipe(world: ClusterState, machine: MachineRecord) -> None:
    """Delete the infrastructure object, once the drain has ended and no pre-terminate hook is left."""
    is_drain_blocked = machine.deleting_reason == "DrainingNode" and not world.workload_reachable
    if world.is_paused(machine) or is_drain_blocked:
        world.engine.after(RETRY_SECONDS, lambda: _start_wipe(world, machine))
        return

    if pre_terminate_hooks(machine):
        machine.deleting_reason = WAITING_FOR_HOOK
        if machine.hook_wait_started_at is None:
            machine.hook_wait_started_at = world.wall_clock()
        update_machine_status(world, machine)
        world.engine.after(RETRY_SECONDS, lambda: _start_wipe(world, machine))
        return

    machine.deleting_reason = WAITING_FOR_WIPE
    machine.infrastructure.deleted = world.wall_clock()
    machine.infrastructure.generation += 1
    world.touch(machine.infrastructure)
    machine.booted_at = None
    if machine.node is not None:
        machine.node.is_offline = True
    update_machine_status(world, machine)
    world.engine.after(machine.plan.shutdown, lambda: _finish_wipe(world, machine))


def _finish_wipe(world: ClusterState, machine: MachineRecord) -> None:
    """End the wipe, unless the finalizer was removed meanwhile, or a fault has made the wipe hang."""
    if machine.deleting_reason == WAITING_FOR_WIPE and machine.plan.shutdown != NEVER:
        _remove_infrastructure(world, machine)


def _remove_infrastructure(world: ClusterState, machine: MachineRecord) -> None:
    """Remove the infrastructure and bootstrap objects, free the server, and schedule the Machine's removal."""
    machine.infrastructure_gone = True
    machine.deleting_reason = "DeletingNode"
    world.remove(machine.infrastructure)
    world.remove(machine.bootstrap_config)
    world.servers.release(machine)
    update_machine_status(world, machine)
    world.engine.after(machine.plan.finalize, lambda: _remove_machine(world, machine))


def _remove_machine(world: ClusterState, machine: MachineRecord) -> None:
    world.remove(machine)
    world.schedule_reconcile(machine.pool)
