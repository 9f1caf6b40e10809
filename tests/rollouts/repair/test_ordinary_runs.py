"""An ordinary run fails fast over budget, announces its waits, and points to a repair run."""

import re

import pytest

from guards.simulator import faults
from tests.rollouts.repair.outage import Outage, is_repair, printed_by
from tests.support.hooks.argo import BEFORE, Hooked
from tests.support.messages import says
from tests.support.simulator import extra_faults


def test_run_fails_at_once_when_a_second_machine_goes_down():
    world = Outage({"a": 3}, slow_hardware=True)
    world.git.commit("a")
    world.on("removal", faults.not_ready, world.cluster, "a-3", delay=5)
    world.run().refused("G2")
    assert world.removed == ["a-1"]
    assert world.history.runs[-1].ended < world.removed_at("a-1") + 30


@pytest.mark.parametrize("flags", [(), ("--acknowledge",)])
def test_run_that_nobody_asked_to_repair_is_refused_over_budget(flags):
    world = Outage({"a": 1, "b": 0})
    world.add_unbootable("b", 3)
    world.run(*flags).refused("G2")
    assert world.permitted == []


def test_refusal_and_explain_lead_with_a_repair_run_that_works_as_printed():
    world = Outage({"a": 1, "b": 0}, strict=True, soak=30)
    world.add_unbootable("b", 3)
    first = printed_by(world.run())[0]
    assert is_repair(first) is True
    assert first.machines == ()
    assert world.explained()[0].command == first.command
    assert world.type(first.command).exit == 0
    assert sorted(world.removed) == ["b-1", "b-2", "b-3"]


@pytest.mark.poll_lag(10)
@pytest.mark.parametrize("changed", ["cp", "a"])
def test_refusal_with_two_broken_workers_offers_a_run_before_any_delete_or_override(changed):
    world = Outage({"a": 3})
    world.fail("a-2", "a-3")
    world.git.commit(changed)
    assert world.run().exit == 3
    first = world.explained()[0]
    assert first.command.startswith("capi-rollout submit")
    assert world.type(first.command).exit == 0
    assert world.removed
    assert all(each.permit for each in world.history.departures if each.machines != first.machines)


def test_run_waits_for_a_reboot_and_removes_nothing_meanwhile():
    world = Outage({"a": 2})
    world.git.commit("a")
    world.fail("a-2", seconds=5)
    world.cluster.after(200, extra_faults.recover, world.cluster, "a-2")
    run = world.run()
    run.succeeded()
    assert min(each.at for each in world.history.grants) > 200
    assert any(says(each.text, "a-2") for each in world.history.log if each.at < 80)


def test_run_waits_for_new_machines_and_announces_which():
    world = Outage({"a": 1, "b": 0})
    for name in ("b-1", "b-2", "b-3"):
        world.cluster.plan(name, provision=300)
    world.cluster.scale("b", 3)
    world.git.commit("a")
    world.run().succeeded()
    assert world.removed_at("a-1") > 300
    assert any(says(each.text, "b-1") for each in world.history.log if each.at < 80)


def test_preflight_announces_which_new_machines_it_waits_for_and_until_when():
    world = Outage({"a": 1, "b": 0})
    world.git.commit("b", bad=("b", "never-ready"))
    world.cluster.scale("b", 3)
    world.cluster.advance(60)
    world.git.commit("b")
    assert world.run().exit == 3
    run = world.history.runs[-1]
    early = [each.text for each in world.history.log if each.at < run.started + 60 and says(each.text, "b-1")]
    times = [
        int(hour) * 3600 + int(minute) * 60
        for text in early
        for hour, minute in re.findall(r"(?<![\d:])(\d\d):(\d\d)", text)
    ]
    assert run.ended > run.started + 180
    assert max(times, default=0) == pytest.approx(run.ended, abs=120)


@pytest.mark.poll_lag(10)
def test_before_hook_that_uses_up_every_window_is_not_repeated_in_silence():
    lab = Hooked("w")
    lab.seconds_of[BEFORE] = 16 * 60
    run = lab.run(2 * 3600, windows="00:00 20m; 00:40 20m; 01:20 20m", pollInterval="2m")
    told = [each.text for each in lab.urgent] + [run.sentence] * (run.exit is not None)
    assert lab.removed or any(says(text, "prepare") for text in told)


def test_a_held_scale_down_does_not_take_one_of_two_dead_workers_out_of_the_budget() -> None:
    world = Outage({"a": 3}, strict=True, soak=60)
    world.git.commit("cp")
    world.fail("a-1", "a-2")
    world.mark("a-1")
    world.cluster.scale("a", 2)
    run = world.run()
    assert run.exit == 3
    assert world.permitted == []
    assert "[G2]" in run.sentence


def test_the_permit_for_an_unfilled_replica_is_withheld_if_it_could_take_an_annotated_machine() -> None:
    world = Outage({"a": 4}, copies=2, budget=3, deletion_order="Oldest")
    world.git.commit("a")
    world.lose_hosts("a-1", "a-3", seconds=60)
    world.mark("a-3")
    world.cluster.after(200, faults.delete, world.cluster, "a-1")
    world.recorder.deleted_by_hand.add("a-1")
    run = world.run(seconds=600)
    assert (world.history.grants, world.removed) == ([], ["a-1"])
    assert "the same permit could then take a-3" in run.log
