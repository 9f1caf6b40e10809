"""Run the real workflow steps in randomly generated, simulated clusters with replicated storage.

Debug a seed with `python -m tests.rollouts.replicated SEED`.
"""

from dataclasses import replace

import pytest

from tests.rollouts.replicated.driver import World, simulate
from tests.rollouts.replicated.model import violations
from tests.rollouts.replicated.model.facts import Settings
from tests.rollouts.replicated.model.replacements import pool_of
from tests.rollouts.replicated.scenario import (
    LONG_SOAK,
    Disturbance,
    Scenario,
    draw,
    draw_with_sound_storage,
    draw_with_talos,
    draw_without_outage,
)
from tests.rollouts.replicated.trace import clock, describe, timeline

pytestmark = pytest.mark.thorough

CHECKED = Settings(stable_for=30, source_lag=20)
SMALL = replace(
    draw_without_outage(0).undisturbed(), settings=CHECKED, control_planes=3, workers={"a": 2}, provider="talos",
    in_place=False, exempt="", changed=("a",), upgrade=False, storage_pools=("a",), copies=2, rebuild=200, approval="",
    reaction=30, back_off=False, fast_controllers=True, request_time=(0.1, 0.4), reverts=True, strict=False,
)  # fmt: skip
REPAIRING = replace(SMALL, settings=replace(CHECKED, repair_after=240, skip_for_repair=True))
RARE = {
    "bad commit": (SMALL, Disturbance("bad-commit", "start", 1, 0)),
    "commit during a grant": (replace(SMALL, fast_controllers=False), Disturbance("config", "decision", 1, 0)),
    "blip at an approval": (replace(SMALL, approval="beforeWorkers"), Disturbance("blip", "approval", 1, 0)),
    "dead machine with skipForRepair": (REPAIRING, Disturbance("dead-machine", "start", 1, 5)),
    "health check during the next replacement": (
        replace(SMALL, workers={"a": 3}, copies=3),
        Disturbance("health-check", "removal", 2, 0),
    ),
    "dead machine during a rebuild": (REPAIRING, Disturbance("dead-machine", "ready", 1, 5)),
}
"""Scenarios that random seeds rarely generate, by name, each with the disturbance to inject."""


def assert_no_violation(scenario: Scenario) -> World:
    world = simulate(scenario)
    if found := violations(world.history):
        print(timeline(world))
        pytest.fail("\n".join(f"{clock(finding.at)} {describe(finding)}" for finding in found), pytrace=False)
    return world


@pytest.mark.parametrize(
    "seed", [0, 1, 3, 5, *(pytest.param(seed, marks=pytest.mark.deep) for seed in (2, 4, *range(6, 300)))]
)
def test_simulated_rollout_with_random_faults_is_safe_and_converges_if_the_operator_follows_the_output(
    seed: int,
) -> None:
    assert_no_violation(draw(seed))


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(1, 150))])
def test_sidero_labs_provider_0_6_is_safe_and_converges_under_random_faults(seed: int) -> None:
    assert_no_violation(replace(draw(seed), provider="talos", provider_line="0.6", in_place=False))


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(1, 6))])
def test_heartbeats_keep_a_rollout_with_random_faults_safe_and_converging(seed: int) -> None:
    world = assert_no_violation(replace(draw(seed), connected=True))
    assert any("[heartbeat]" in run.log for run in world.cluster.runs)


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(875, id="approval beside a held repair"),
        pytest.param(1047, id="submit printed by an acknowledged run", marks=pytest.mark.deep),
        pytest.param(1437, id="suspended during a grant"),
        pytest.param(1827, id="override of an up-to-date machine"),
        pytest.param(1968, id="in-place updates pass over a broken member"),
    ],
)
def test_operator_gets_out_of_a_hold_that_few_seeds_reach(seed: int) -> None:
    assert_no_violation(draw_without_outage(seed))


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(92, id="control-plane successor that was never Ready"),
        pytest.param(353, id="mark left on a recovered worker"),
        pytest.param(417, id="approval that is not requested while a machine is down", marks=pytest.mark.deep),
        pytest.param(
            564, id="lost host that fails the check, and that no controller asks to remove", marks=pytest.mark.deep
        ),
        pytest.param(875, id="repair that needs heartbeats beside an approval"),
        pytest.param(1017, id="empty worker behind the control plane's failing check", marks=pytest.mark.deep),
        pytest.param(1395, id="run printed by a repair run that had nothing to do", marks=pytest.mark.deep),
        pytest.param(1603, id="run printed by a run that timed out", marks=pytest.mark.deep),
        pytest.param(1738, id="member that must go before the workers", marks=pytest.mark.deep),
        pytest.param(1850, id="pressure after an in-place update"),
    ],
)
def test_operator_gets_out_of_an_outage_that_few_seeds_reach(seed: int) -> None:
    assert_no_violation(draw_with_sound_storage(seed))


@pytest.mark.parametrize(
    "seed", [pytest.param(39, id="closing its record"), pytest.param(134, id="inspecting it", marks=pytest.mark.deep)]
)
def test_successor_that_got_its_node_after_the_run_ended_is_not_blamed(seed: int) -> None:
    assert_no_violation(draw_with_talos(seed))


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(23, id="no repair run is advised for a scale-down that needs the word", marks=pytest.mark.deep),
        pytest.param(81, id="a failed hook needs no acknowledgement, although two pods ran"),
        pytest.param(152, id="a starting control-plane machine needs no repair", marks=pytest.mark.deep),
        pytest.param(304, id="a starting worker needs no repair when the budget is exceeded", marks=pytest.mark.deep),
        pytest.param(300, id="an upgrade cycle names the failed worker", marks=pytest.mark.deep),
        pytest.param(491, id="the second check counts a successor's revoked permit only once"),
        pytest.param(577, id="without a check, a replacement that becomes a scale-down still soaks"),
        pytest.param(665, id="the gate is not called down just after a run's last write", marks=pytest.mark.deep),
        pytest.param(
            1086, id="the Lease of a predecessor's Node casts no doubt on its successor", marks=pytest.mark.deep
        ),
        pytest.param(1119, id="a repair run waits for the second of two named machines"),
        pytest.param(1218, id="a worker is retried after the control plane's upgrade has begun"),
        pytest.param(1460, id="a deadlock that outlasts a remedy pages again", marks=pytest.mark.deep),
        pytest.param(1525, id="slow requests are no deadlock", marks=pytest.mark.deep),
        pytest.param(1560, id="talosctl is not pointed at a machine without an address", marks=pytest.mark.deep),
        pytest.param(
            1887, id="a repair run removes the empty workers before a failed hook ends it", marks=pytest.mark.deep
        ),
        pytest.param(1895, id="machines fail after a run has written its message", marks=pytest.mark.deep),
        pytest.param(
            1944, id="an upgrade cycle offers no override while a successor may not work", marks=pytest.mark.deep
        ),
        pytest.param(50032, id="a scale-down warns that the pool's last worker is wiped next", marks=pytest.mark.deep),
    ],
)
def test_run_and_advice_are_right_in_a_situation_that_few_seeds_reach(seed: int) -> None:
    assert_no_violation(draw(seed))


@pytest.mark.parametrize(
    "seed", [0, 3, 4, *(pytest.param(seed, marks=pytest.mark.deep) for seed in (1, 2, *range(5, 40)))]
)
def test_rollout_without_disturbances_completes_in_a_single_run(seed: int) -> None:
    history = assert_no_violation(draw(seed).undisturbed()).history
    assert [run.outcome for run in history.runs] == ["completed"]
    assert all(departure.permit or pool_of(departure).exempt for departure in history.departures)


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(1, 8))])
@pytest.mark.parametrize("situation", RARE)
def test_simulated_rollout_stays_safe_when_a_rare_fault_is_injected(situation: str, seed: int) -> None:
    scenario, disturbance = RARE[situation]
    assert_no_violation(replace(scenario, disturbances=(replace(disturbance, seed=seed),)))


def test_repair_does_not_skip_a_check_that_passed_only_because_it_lagged_behind_the_last_wipe() -> None:
    scenario, disturbance = RARE["dead machine during a rebuild"]
    revert = Disturbance("revert", "ready", 1, 310)
    world = assert_no_violation(replace(scenario, disturbances=(replace(disturbance, seed=2), revert)))
    assert any("did not pass for stableFor" in run.log for run in world.cluster.runs)
    # No spec is at fault, and the way out is still a retry.
    assert ("a-3",) in [run.named for run in world.history.runs]
    assert all(departure.permit for departure in world.history.departures)


@pytest.mark.deep
def test_operator_is_reminded_daily_of_a_health_check_that_never_passes() -> None:
    broken = Disturbance("broken-source", "start", 1, 0)
    assert_no_violation(replace(SMALL, disturbances=(broken,), unattended=True))


def test_safety_model_reports_violations_for_a_rollout_without_a_storage_health_check() -> None:
    world = World(replace(SMALL, rebuild=2000))
    world.cluster.checks.clear()
    world.roll_out()
    kinds = {finding.kind for finding in violations(world.history)}
    assert kinds == {"last-copy", "overlap", "early-success", "unfinished"}


@pytest.mark.parametrize(
    ("pool", "flaw"),
    [
        ("cp", "never-ready"),
        ("cp", "dies-late"),
        ("a", "no-node"),
        ("a", "degraded"),
        *(pytest.param("cp", flaw, marks=pytest.mark.deep) for flaw in ("no-node", "degraded")),
        *(pytest.param("a", flaw, marks=pytest.mark.deep) for flaw in ("never-ready", "dies-late")),
    ],
)
def test_revert_of_a_bad_commit_to_both_scopes_converges(pool: str, flaw: str) -> None:
    soaking = replace(SMALL, settings=Settings(soak=LONG_SOAK, budget=2, poll_interval=60), copies=0)
    world = assert_no_violation(replace(soaking, changed=("cp", "a"), bad=(pool, flaw)))
    assert "revert or correct a commit" in world.operator.remedies


def test_operator_scales_a_lost_host_away_without_an_override() -> None:
    wipe = Disturbance("failed-wipe", "start", 1, 0)
    world = assert_no_violation(replace(SMALL, workers={"a": 3}, disturbances=(wipe,)))
    assert world.cluster.pool("a").replicas == 2
    assert not any(action.overrides or action.closed for action in world.history.actions)
