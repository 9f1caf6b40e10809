"""A machine may have recovered while no pod was polling, so it counts as stuck only from its latest failure."""

import pytest

from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import WORKERS
from tests.support.driver import Killed
from tests.support.remediation.bench import MINUTE, Bench, hang_at_birth, kill, node_registered_condition
from tests.support.simulator import extra_faults

pytestmark = pytest.mark.thorough
NAME = f"{WORKERS}-4"


def killed(bench: Bench) -> Bench:
    with pytest.raises(Killed):
        bench.run()
    return bench


@pytest.mark.parametrize("minutes", [6, 180])
def test_machine_that_recovered_while_no_pod_was_polling_is_not_deleted_for_its_earlier_outage(minutes: float) -> None:
    """Check that 27 minutes of unreachability before the pod died do not count once the machine has recovered.

    An operator reboots it as the next pod starts.
    """
    bench = Bench().roll()
    world = bench.simulation

    def goes_dark() -> None:
        faults.cut_power(world, NAME)
        world.engine.after(27 * MINUTE, kill)

    world.schedule_when(node_registered_condition(world, NAME), goes_dark)
    killed(bench)
    extra_faults.recover(world, NAME)
    world.advance(minutes * MINUTE)
    faults.cut_power(world, NAME)
    world.engine.after(4 * MINUTE, lambda: extra_faults.recover(world, NAME))
    world.advance(50)
    bench.again()
    bench.run()
    assert (bench.reboots, bench.deletes) == (0, 0), bench.text


def test_machine_that_recovered_while_no_pod_was_polling_is_not_deleted_when_it_briefly_fails_again() -> None:
    bench = Bench().roll()
    world = bench.simulation
    hang_at_birth(bench, NAME, heals=False)
    world.schedule_when(lambda: bench.reboots == 1, lambda: world.engine.after(27 * MINUTE, kill))
    killed(bench)
    world.broken_machine_names.discard(NAME)
    world.plan(NAME, ready=20.0, settle=5.0)
    extra_faults.recover(world, NAME)
    world.advance(180 * MINUTE)
    faults.not_ready(world, NAME, "kubelet is restarting")
    world.engine.after(3 * MINUTE, lambda: extra_faults.recover(world, NAME))
    bench.again()
    bench.run()
    assert (bench.reboots, bench.deletes) == (1, 0), bench.text
