"""Run the real workflow steps in randomly generated, simulated clusters with replicated storage.

Debug a seed with `python -m tests.replicated SEED`.
"""

from dataclasses import replace

import pytest

from tests.replicated.driver import Operator, simulate
from tests.replicated.model import violations
from tests.replicated.model.facts import Settings
from tests.replicated.scenario import Disturbance, Scenario, draw
from tests.replicated.trace import clock, describe, timeline

SMALL = replace(
    draw(0).undisturbed(), settings=Settings(source_lag=20), control_planes=3, workers={"a": 2}, changed=("a",),
    upgrade=False, storage_pools=("a",), copies=2, rebuild=200, stable_for=30, approval="", approve_after=60,
    back_off=False, fast_controllers=True, request_time=(0.1, 0.4),
)  # fmt: skip
REPAIRING = replace(SMALL, settings=Settings(source_lag=20, repair_after=240, skip_for_repair=True))
RARE = {
    "bad commit": (SMALL, Disturbance("bad-commit", "start", 1, 0)),
    "commit during a grant": (replace(SMALL, fast_controllers=False), Disturbance("config", "decision", 1, 0)),
    "blip at an approval": (replace(SMALL, approval="beforeWorkers"), Disturbance("blip", "approval", 1, 0)),
    "dead machine with skipForRepair": (REPAIRING, Disturbance("dead-machine", "start", 1, 5)),
    "dead machine during a rebuild": (REPAIRING, Disturbance("dead-machine", "ready", 1, 5)),
}
"""Scenarios that random seeds rarely generate, by name, each with the disturbance to inject."""


def seeds(quick: int, thorough: int, deep: int) -> list:
    """Return `deep` random seeds as pytest parameters.

    The first `quick` seeds always run. The following ones, up to `thorough`, are marked thorough, and the rest deep.
    """
    return [
        *range(quick),
        *(pytest.param(seed, marks=pytest.mark.thorough) for seed in range(quick, thorough)),
        *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(thorough, deep)),
    ]


def assert_no_violation(scenario: Scenario) -> Operator:
    operator = simulate(scenario)
    if found := violations(operator.history):
        print(timeline(operator))
        pytest.fail("\n".join(f"{clock(finding.at)} {describe(finding)}" for finding in found), pytrace=False)
    return operator


@pytest.mark.parametrize("seed", seeds(3, 40, 300))
def test_simulated_rollout_with_random_faults_never_violates_a_safety_rule(seed: int) -> None:
    assert_no_violation(draw(seed))


@pytest.mark.parametrize("seed", seeds(1, 5, 40))
def test_rollout_without_disturbances_completes_in_a_single_run(seed: int) -> None:
    history = assert_no_violation(draw(seed).undisturbed()).history
    assert [run.outcome for run in history.runs] == ["completed"]
    assert all(departure.permit for departure in history.departures)


@pytest.mark.parametrize("seed", seeds(0, 3, 8))
@pytest.mark.parametrize("situation", RARE)
def test_simulated_rollout_stays_safe_when_a_rare_fault_is_injected(situation: str, seed: int) -> None:
    scenario, disturbance = RARE[situation]
    assert_no_violation(replace(scenario, disturbances=(replace(disturbance, seed=seed),)))


@pytest.mark.deep
def test_operator_is_reminded_daily_of_a_health_check_that_never_passes() -> None:
    broken = Disturbance("broken-source", "start", 1, 0)
    assert_no_violation(replace(SMALL, disturbances=(broken,), watch_for_a_day=True))


@pytest.mark.thorough
def test_safety_model_reports_violations_for_a_rollout_without_a_storage_health_check() -> None:
    class Careless(Operator):
        def parameters(self) -> dict[str, str]:
            return super().parameters() | {"checks": ""}

    operator = Careless(replace(SMALL, rebuild=2000))
    operator.roll_out()
    assert {finding.kind for finding in violations(operator.history)} == {"last-copy", "overlap", "early-success"}
