"""Who starts a repair run, and how it ends."""

import pytest

from guards.simulator import faults
from tests.rollouts.repair.outage import Outage, is_repair, printed_by
from tests.support.messages import says


def test_repair_run_acknowledges_the_last_budget_violation():
    world = Outage({"a": 3}, slow_hardware=True)
    world.git.commit("a")
    world.on("removal", faults.not_ready, world.cluster, "a-3", delay=5)
    world.run().refused("G2")
    world.cluster.advance(900)
    world.run().refused("last-run")
    assert world.repair("a-3").exit == 0
    assert world.removed == ["a-1", "a-3"]


def test_watch_mode_has_no_repair_run():
    world = Outage({"a": 2})
    world.install(enforce="false")
    world.git.commit("a")
    world.fail("a-1")
    submitted = world.terminal.run("capi-rollout submit --cluster homelab --repair")
    assert (submitted.exit or world.repair().exit) in (2, 3)
    assert world.permitted == []


def test_repair_run_with_nothing_to_repair_succeeds_and_prints_the_run_that_continues_the_rollout():
    world = Outage({"a": 2})
    world.git.commit("cp", "a")
    run = world.repair()
    assert (run.exit, world.permitted) == (0, [])
    following = printed_by(run)[0]
    assert not is_repair(following)
    world.type(following.command).succeeded()


def test_repair_run_ends_after_the_last_successor_is_back_and_prints_what_comes_next():
    world = Outage({"a": 3})
    world.git.commit("a")
    world.fail("a-2")
    run = world.repair()
    assert run.exit == 0
    assert world.removed == ["a-2"]
    assert world.cluster.is_ready("a-4") is True
    world.type(printed_by(run)[0].command).succeeded()


@pytest.mark.poll_lag(10)
@pytest.mark.parametrize("other", ["a-1", "b-1", "cp-2"])
def test_repair_run_fails_if_another_machine_becomes_unavailable(other):
    world = Outage({"a": 3, "b": 1}, slow_hardware=True, budget=3)
    world.git.commit("a")
    world.fail("a-2", "a-3")
    world.on("removal", faults.not_ready, world.cluster, other, delay=5)
    run = world.repair("a-2", "a-3")
    assert run.exit == 3
    assert len(world.removed) == 1
    assert says(run.sentence, other) is True


@pytest.mark.poll_lag(10)
@pytest.mark.parametrize("flaw", ["no-node", "never-ready"])
def test_repair_run_fails_if_a_successor_does_not_come_up(flaw):
    world = Outage({"a": 3})
    world.git.commit("a", bad=("a", flaw))
    world.fail("a-2", "a-3")
    run = world.repair("a-2", "a-3")
    assert run.exit in (3, 4)
    assert len(world.removed) == 1
    assert says(run.sentence, "a-4") is True
