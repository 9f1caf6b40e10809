"""A stepped clock causes no wipe, and lets nothing end late."""

import pytest

from guards.simulator import faults
from tests.rollouts.repair.outage import CLOSED_WINDOW, REPAIR_AFTER, Outage
from tests.support.messages import says
from tests.support.simulator import extra_faults

HOUR = 3600
REPAIR = ("--repair", "-p repairMachines=a-2")


@pytest.mark.parametrize(
    ("flags", "when"),
    [
        pytest.param((), "between runs", id="ordinary-between runs"),
        pytest.param(REPAIR, "between runs", id="repair-between runs"),
        pytest.param(REPAIR, "during the run", id="repair-during the run"),
        pytest.param(REPAIR, "between two pods", id="repair-between two pods"),
        pytest.param((), "during the run", id="ordinary-during the run", marks=pytest.mark.deep),
        pytest.param((), "between two pods", id="ordinary-between two pods", marks=pytest.mark.deep),
    ],
)
def test_machine_that_returns_after_four_minutes_is_not_wiped_after_a_step_ahead(when, flags):
    world = Outage({"a": 3})
    world.install(windows=CLOSED_WINDOW)
    world.git.commit("a")
    world.fail("a-2", seconds=30)
    world.cluster.after(210, lambda: "a-2" in world.removed or extra_faults.recover(world.cluster, "a-2"))
    world.cluster.after(0 if when == "between runs" else 60, world.disturber.step_clocks, HOUR, other_host=True)
    if when == "between two pods":
        world.cluster.after(60, world.disturber.lose_pod, None)
    world.run(*flags, seconds=400)
    assert world.permitted == []


def test_machine_that_stays_down_is_repaired_after_repair_after_in_spite_of_a_step_ahead():
    world = Outage({"a": 3})
    world.install(windows=CLOSED_WINDOW)
    world.git.commit("a")
    world.run(seconds=60)
    world.fail("a-2", seconds=30)
    world.disturber.step_clocks(HOUR)
    assert (world.repair().exit, world.removed) == (0, ["a-2"])
    assert world.removed_at("a-2") > REPAIR_AFTER


def test_step_ahead_between_runs_does_not_end_a_soak_at_once():
    world = Outage({"a": 2}, soak=HOUR)
    world.git.commit("a")
    world.run(seconds=400)
    world.disturber.step_clocks(2 * HOUR)
    world.run("--acknowledge", seconds=300)
    assert world.removed == ["a-1"]


@pytest.mark.parametrize("seconds", [HOUR, -HOUR])
def test_run_reports_a_step_that_it_sees(seconds):
    world = Outage({"a": 2}, soak=300)
    world.git.commit("a")
    world.cluster.after(150, world.disturber.step_clocks, seconds)
    assert world.run(seconds=300).logged("clock")


def test_run_reports_times_that_lie_in_the_future():
    world = Outage({"a": 3})
    world.git.commit("a")
    world.fail("a-2", seconds=30)
    world.disturber.step_clocks(-HOUR)
    assert world.run(seconds=REPAIR_AFTER / 2).logged("clock")


def test_window_does_not_end_late_after_a_step_back():
    world = Outage({"a": 3}, soak=900)
    world.install(windows="23:00 85m")
    world.git.commit("a")
    world.cluster.after(300, world.disturber.step_clocks, -1800)
    world.run(seconds=50 * 60)
    assert world.removed
    assert all(each.at < 25 * 60 for each in world.history.grants)


def test_permit_of_a_run_that_dies_after_a_step_back_does_not_end_late():
    world = Outage({"a": 2})
    world.nudges = False
    world.git.commit("a")
    world.cluster.back_off()
    world.on("grant", world.disturber.step_clocks, -HOUR, delay=5)
    world.on("grant", setattr, world.cluster, "over", True, delay=125)
    world.run()
    world.cluster.advance(95)
    world.cluster.trigger_reconcile("a")
    world.cluster.advance(60)
    assert (world.permitted[0], world.removed) == ("a-1", [])


def test_explain_does_not_offer_to_spend_the_expired_permit_of_a_dead_run():
    world = Outage({"a": 2}, provider="talos-community", copies=2, storage_pools=("cp", "a"))
    world.git.commit("cp")
    world.cluster.is_provider_down = True
    world.on("grant", setattr, world.cluster, "over", True, delay=20)
    run = world.run()
    world.cluster.over, run.phase = False, "Failed"
    world.cluster.drop_workflow(run.name)
    world.history.runs[-1].ended = world.cluster.seconds
    faults.cut_power(world.cluster, "a-2")
    world.cluster.hold()
    world.cluster.advance(HOUR)
    commands = [each.command for each in world.explained()]
    assert says(commands[0], "gate close")
    assert not any(says(each, "/nudge=") for each in commands)
    assert world.terminal.run(commands[0]).exit == 0
    extra_faults.start_provider(world.cluster)
    world.cluster.advance(60)
    assert world.removed == []


def test_a_run_does_not_time_out_while_a_clock_that_was_set_back_catches_up():
    world = Outage({"a": 2})
    world.git.commit("a")
    world.on("ready", world.disturber.step_clocks, -HOUR, delay=3)
    run = world.run(seconds=2 * HOUR)
    assert (run.exit, len(world.removed)) == (0, 2)
    assert "dated in the future" in run.log
