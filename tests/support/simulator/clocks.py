"""Wall-clock jumps in the simulated cluster. Simulated time itself is unaffected, so nothing restarts."""

from datetime import timedelta

from guards.simulator.faults import get_machine
from guards.simulator.world import World


def step_server(world: World, seconds: float) -> None:
    """Shift the management cluster's clocks by `seconds`. Existing timestamps do not change."""
    world.wall_clock_offset += timedelta(seconds=seconds)


def step_machine(world: World, name: str, seconds: float) -> None:
    """Shift one machine's clock by `seconds`. Its reported boot time shifts too, but its uptime does not."""
    get_machine(world, name).talos_api_faults.clock_offset += timedelta(seconds=seconds)
