"""Run the real steps in seeded clusters with replicated data. Debug a seed with `python -m tests.replicated SEED`."""

from dataclasses import replace

import pytest

from tests.replicated.driver import Operator, simulate
from tests.replicated.model import violations
from tests.replicated.model.facts import Settings
from tests.replicated.scenario import Disturbance, Scenario, draw
from tests.replicated.trace import clock, describe, timeline

SMALL = replace(
    draw(0).undisturbed(), settings=Settings(source_lag=20), control_planes=3, workers={"a": 2}, changed=("a",),
    upgrade=False, storage_pools=("a",), copies=2, rebuild=2000, stable_for=30, approval="", back_off=False,
)  # fmt: skip


def seeds(quick: int, thorough: int, deep: int) -> list:
    """Return the seeds below `deep`, each marked for the cheapest selection that includes it."""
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
def test_disturbed_rollout(seed: int) -> None:
    assert_no_violation(draw(seed))


@pytest.mark.parametrize("seed", seeds(1, 5, 40))
def test_undisturbed_rollout_needs_one_run(seed: int) -> None:
    history = assert_no_violation(draw(seed).undisturbed()).history
    assert [run.outcome for run in history.runs] == ["completed"]
    assert all(departure.permit for departure in history.departures)


@pytest.mark.deep
def test_check_that_never_passes_is_reported_daily() -> None:
    broken = Disturbance("broken-source", "start", 1, 0)
    assert_no_violation(replace(SMALL, disturbances=(broken,), watch_for_a_day=True))


@pytest.mark.thorough
def test_model_detects_a_run_without_its_check() -> None:
    class Careless(Operator):
        def parameters(self) -> dict[str, str]:
            return super().parameters() | {"checks": ""}

    operator = Careless(SMALL)
    operator.roll_out()
    assert {finding.kind for finding in violations(operator.history)} == {"last-copy", "overlap", "early-success"}
