"""Every scenario keeps its expected result under management-cluster disturbances that take no machine down.

A sample runs by default, and every combination with --deep. A failing test's parameters reproduce it.
"""

from random import Random

import pytest

from guards.exits import Exit
from guards.simulator.rehearsals.scenarios import SCENARIOS
from tests.rollouts.oracle.disturbances import ALL
from tests.rollouts.oracle.judge import unfinished
from tests.rollouts.oracle.processes import Stage, play

SEEDS = range(4)
SAMPLE = list(zip(("late-nodes", "too-late-nodes", "second-failure", "blind", "scaled", "healthy"), ALL, strict=True))


def ends_as_it_must(name: str, disturbance: str, seed: int) -> None:
    """Assert that the disturbed scenario has its expected exit code, and succeeds only if the rollout is complete."""
    scenario = SCENARIOS[name]
    simulation = scenario.simulation(seed, "v1beta1" if seed % 2 else "v1beta2")
    ALL[disturbance](simulation, Random(f"{name}/{disturbance}/{seed}"))
    run = play(Stage(simulation), scenario.parameters)
    assert run.exit == scenario.expected_exit_code, run.log
    if run.exit == Exit.DONE:
        assert unfinished(simulation, "control-plane", "workers") == [], run.log


@pytest.mark.thorough
@pytest.mark.parametrize(("name", "disturbance"), SAMPLE)
def test_sampled_scenarios_end_with_the_expected_exit_code_despite_management_cluster_faults(
    name: str, disturbance: str
) -> None:
    ends_as_it_must(name, disturbance, seed=1)


@pytest.mark.deep
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("disturbance", ALL)
@pytest.mark.parametrize("name", SCENARIOS)
def test_every_scenario_keeps_its_exit_code_under_harmless_disturbances_of_the_management_cluster(
    name: str, disturbance: str, seed: int
) -> None:
    ends_as_it_must(name, disturbance, seed)
