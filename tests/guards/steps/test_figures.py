"""Tests of the values for Argo's metrics, which the rollout steps count and the `report` step writes as outputs."""

from pathlib import Path

import pytest

from guards.output.journal import Journal
from guards.simulator.rehearsals.scenarios import SCENARIOS
from guards.simulator.simulation import Simulation
from guards.steps import Environment, run_step
from tests.support.remediation.bench import Bench


@pytest.mark.thorough
@pytest.mark.parametrize(("scenario", "replaced", "down"), [("healthy", 3, 1), ("second-failure", 0, 2)])
def test_report_step_outputs_how_many_machines_were_replaced_down_and_remediated(
    scenario: str, replaced: int, down: int, tmp_path: Path
) -> None:
    world = Bench(simulation=Simulation(seed=7), parameters={"maxRemediations": "0"})
    SCENARIOS[scenario].prepare(world.simulation)
    world.run()
    report = Environment(world.simulation, world.simulation, Journal(world.said, outputs=tmp_path / "outputs"))
    run_step("report", report, world.settings())
    written = {name: (tmp_path / "outputs" / name).read_text() for name in ("replaced", "down", "acts")}
    assert written == {"replaced": str(replaced), "down": str(down), "acts": "0"}
