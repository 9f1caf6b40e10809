"""Tests that soak times, health checks, approvals and maintenance windows are all honoured under random events.

The test id contains the seed.
"""

from dataclasses import replace

import pytest

from tests.rollouts.oracle.waits import Event, Rollout, Scenario, generate
from tests.support.rollouts.harness import pages

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize(
    "seed", [0, 9, *(pytest.param(seed, marks=pytest.mark.deep) for seed in (*range(1, 9), *range(10, 49)))]
)
def test_random_rollout_honours_soak_time_health_checks_approvals_and_windows(seed: int) -> None:
    scenario = generate(seed)
    assert Rollout(scenario).play() == {}, scenario


SMALL = Scenario(changed=("a",))
SINGLE = Scenario(changed=("b",))
BROKEN = Scenario(changed=("a",), soak=150, events=(Event("node breaks", 1, 100),))


@pytest.mark.parametrize(
    ("invariant", "scenario", "weaker"),
    [
        ("soak", replace(SMALL, soak=60), {"soak": 50}),
        ("check", replace(SMALL, stable_for=60), {"stable_for": 50}),
        ("approval", replace(SMALL, after_first=True), {"after_first": False}),
        pytest.param(
            "approval", replace(SINGLE, before_workers=True), {"before_workers": False}, marks=pytest.mark.deep
        ),
        ("window", replace(SINGLE, window=(30, 20)), {"window": None}),
        ("success", replace(SINGLE, stable_for=60), {"stable_for": 0}),
        pytest.param("finishes", SINGLE, {"window": (0, 1)}, marks=pytest.mark.deep),
    ],
)
def test_safety_checker_detects_a_run_that_does_not_wait_as_long_as_its_config_requires(
    invariant: str, scenario: Scenario, weaker: dict
) -> None:
    assert invariant in Rollout(scenario, replace(scenario, **weaker)).play()


@pytest.mark.parametrize(
    ("invariant", "scenario", "parameters"),
    [
        pytest.param("success", SINGLE, {"scope": "control-plane"}, marks=pytest.mark.deep),
        ("repair", BROKEN, {"repairAfter": "1h"}),
        pytest.param("page", SINGLE, {"stuckAfter": "5s", "pollInterval": "5s"}, marks=pytest.mark.deep),
        pytest.param("timeout", SINGLE, {"workersTimeout": "5s", "pollInterval": "5s"}, marks=pytest.mark.deep),
    ],
)
def test_safety_checker_reports_a_violation_for_a_deliberately_misconfigured_run(
    invariant: str, scenario: Scenario, parameters: dict
) -> None:
    assert invariant in Rollout(scenario, **parameters).play()


@pytest.mark.parametrize("what", ["commit", "revert"])
def test_new_commit_or_revert_does_not_cut_a_soak_short(what: str) -> None:
    scenario = Scenario(changed=("cp",), soak=150, events=(Event(what, 1, 90, "cp"),))
    assert Rollout(scenario).play() == {}


@pytest.mark.parametrize(
    ("wait", "delay"),
    [
        pytest.param({"soak": 300}, 5, id="soak-during the replacement"),
        pytest.param({"stable_for": 20, "rebuild": 300}, 120, id="check-after it"),
        pytest.param({"soak": 300}, 120, id="soak-after it", marks=pytest.mark.deep),
        pytest.param({"stable_for": 20, "rebuild": 300}, 5, id="check-during the replacement", marks=pytest.mark.deep),
    ],
)
def test_next_run_completes_a_rollout_that_was_stopped_before_its_last_soak_or_health_check_ended(
    wait: dict, delay: int
) -> None:
    rollout = Rollout(replace(SINGLE, events=(Event("stop", 1, delay),), **wait))
    assert rollout.play() == {}
    assert [run.exit for run in rollout.runs] == [None, 0]
    rollout.advance(60)
    before = rollout.seconds
    rollout.run(**rollout.parameters).succeeded()
    assert rollout.seconds == before, "nothing is left for a third run"


@pytest.mark.parametrize(("minutes", "fits"), [(12, False), (20, True)])
def test_run_is_refused_if_the_window_is_too_short_for_one_replacement_and_its_health_check(
    minutes: int, fits: bool
) -> None:
    """Check that a maintenance window must fit the health check's stable time plus one replacement.

    Without timing history, a replacement is assumed to take the 5-minute timeout plus 40 s.
    """
    rollout = Rollout(replace(SINGLE, stable_for=420, window=(1, minutes), held_for=0))
    run = rollout.run(3600, **rollout.parameters)
    run.succeeded() if fits else run.refused("no-window")
    assert len(rollout.grants) == fits


def test_resumed_run_does_not_repeat_the_health_checks_of_the_finished_control_plane_rollout() -> None:
    """Check that a resumed run does not repeat the control plane's health checks, which would use up each maintenance
    window before any worker is replaced.
    """
    rollout = Rollout(Scenario(changed=("cp", "b"), stable_for=200, check_pool="cp", before_workers=True))
    run = rollout.run(**rollout.parameters)
    resumed = rollout.seconds
    run.resume().succeeded()
    assert rollout.grants[-1].at - resumed < 200


@pytest.mark.parametrize(("lasts", "count"), [(120, 0), (500, 1)])
def test_check_that_cannot_be_read_pages_after_the_progress_timeout(lasts: int, count: int) -> None:
    rollout = Rollout(replace(SMALL, stable_for=60, events=(Event("check errors", 1, 5, lasts=lasts),)))
    assert rollout.play() == {}
    assert len(pages(rollout)) == count
