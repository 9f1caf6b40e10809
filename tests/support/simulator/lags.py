"""Simulated controller lag, which delays the status updates of individual Machines."""

from random import Random

from guards.simulator.controllers import machine_status
from guards.simulator.faults import restore_workload_api
from guards.simulator.records import MachineRecord
from guards.simulator.world import World


def hold_back(world: World, machine: MachineRecord, seconds: float) -> None:
    """Stop the Machine controller from updating this machine's status for `seconds`."""
    machine.status_stale_until_second = max(
        machine.status_stale_until_second, round(world.engine.elapsed_seconds + seconds, 3)
    )
    world.engine.after(seconds, lambda: machine_status.update_machine_status(world, machine))


def restore_one_by_one(world: World, random: Random, longest: float) -> None:
    """Restore the workload API, and delay each Machine's status update by a random time of up to `longest` seconds."""
    for machine in world.machines():
        hold_back(world, machine, random.uniform(0, longest))
    restore_workload_api(world)
