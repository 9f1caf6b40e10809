"""Remediation of the most common failure: a new machine that hangs while booting, before it has a Node."""

import pytest

from guards.exits import Exit
from guards.simulator.rehearsals.scenarios import WORKERS
from guards.simulator.timing import NEVER
from tests.support.remediation.bench import Bench


@pytest.mark.thorough
def test_machine_stuck_booting_without_node_is_rebooted() -> None:
    bench = Bench("workers").roll()
    bench.simulation.plan(f"{WORKERS}-4", boot=NEVER)
    assert bench.run().exit is Exit.DONE
    assert (bench.reboots, bench.deletes) == (1, 0), bench.text
