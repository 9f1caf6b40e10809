"""Management-cluster disturbances that take no machine down, and so must not change a run's result."""

from collections.abc import Callable
from random import Random

from guards.simulator import Simulation, faults
from guards.simulator.records import MachineRecord
from tests.support.simulator import clocks, gaps, lags

MINUTE = 60.0
SPAN = 30 * MINUTE
"""The period after the first poll, in seconds, within which disturbances start."""

Disturbance = Callable[[Simulation, Random], None]


def server_clock_steps(simulation: Simulation, random: Random) -> None:
    """Step the API server's clock once forwards and once backwards, by up to three hours."""
    for direction in random.sample((1, -1), 2):
        jump = direction * random.uniform(40, 3 * 3600)
        simulation.at(random.uniform(1, SPAN), lambda jump=jump: clocks.step_server(simulation, jump))


def controllers_lag(simulation: Simulation, random: Random) -> None:
    """Delay the reconciliation of a random Machine by up to 15 s, every 20 s."""
    for second in range(1, int(SPAN), 20):
        seconds = random.uniform(1, 15)
        simulation.at(second, lambda seconds=seconds: lags.hold_back(simulation, any_of(simulation, random), seconds))


def workload_api_comes_back_one_by_one(simulation: Simulation, random: Random) -> None:
    """Cut Cluster API off from the workload API for up to 7 min, then restore the machines' status one by one."""
    begin = random.uniform(1, SPAN)
    simulation.at(begin, lambda: faults.cut_workload_api(simulation))
    end = begin + random.uniform(1, 7) * MINUTE
    simulation.at(end, lambda: lags.restore_one_by_one(simulation, random, 50))


def management_api_is_away(simulation: Simulation, random: Random) -> None:
    """Make the management API unreachable twice, for up to 5 min each."""
    for _ in range(2):
        seconds = random.uniform(10, 5 * MINUTE)
        simulation.at(random.uniform(1, SPAN), lambda seconds=seconds: faults.cut_management_api(simulation, seconds))


def addresses_vanish(simulation: Simulation, random: Random) -> None:
    """Remove the addresses of random machines for up to 5 min."""

    def lose_one() -> None:
        _lose(simulation, any_of(simulation, random), gaps.ADDRESSES, random.uniform(5, 5 * MINUTE))

    for _ in range(5):
        simulation.at(random.uniform(1, SPAN), lose_one)


def cluster_api_is_upgraded(simulation: Simulation, random: Random) -> None:
    """Switch the served API version at a random time. Machines lack their v1beta2 conditions for up to a minute."""
    other = "v1beta1" if simulation.capi_version == "v1beta2" else "v1beta2"

    def upgrade() -> None:
        simulation.serve_capi_version(other)
        for machine in simulation.machines():
            if machine.node_seen:
                _lose(simulation, machine, gaps.ALL_CONDITIONS, random.uniform(1, MINUTE))

    simulation.at(random.uniform(1, SPAN), upgrade)


def _lose(simulation: Simulation, record: MachineRecord, what: str, seconds: float) -> None:
    gaps.lose(simulation, record, what)
    simulation.engine.after(seconds, lambda: gaps.find_again(simulation, record))


def any_of(simulation: Simulation, random: Random) -> MachineRecord:
    return random.choice(simulation.machines())


ALL: dict[str, Disturbance] = {
    each.__name__: each
    for each in (
        server_clock_steps,
        controllers_lag,
        workload_api_comes_back_one_by_one,
        management_api_is_away,
        addresses_vanish,
        cluster_api_is_upgraded,
    )
}
