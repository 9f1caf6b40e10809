"""After `connect`, a repair needs fresh heartbeats from the Nodes that count as Ready, unless its machine is empty."""

import pytest

from guards.simulator import faults
from tests.rollouts.repair.outage import CLOSED_WINDOW, REPAIR_AFTER, Outage
from tests.support.messages import says

REPAIR = ("--repair", "-p repairMachines=a-1")


def test_ordinary_run_repairs_nothing_while_another_node_has_just_lost_power():
    world = Outage({"a": 4}, copies=2, skip_for_repair=True, connected=True)
    world.install(windows=CLOSED_WINDOW)
    world.git.commit("a")
    world.cluster.at(200, lambda: faults.not_ready(world.cluster, "a-1"))
    world.cluster.at(200 + REPAIR_AFTER - 35, lambda: faults.cut_power(world.cluster, "a-2"))
    world.run(seconds=900)
    assert world.permitted == []


@pytest.mark.parametrize(
    ("flags", "silent"),
    [
        pytest.param((), "a-3", id="ordinary-a-3"),
        pytest.param(REPAIR, "cp-2", id="repair-cp-2"),
        pytest.param((), "cp-2", id="ordinary-cp-2", marks=pytest.mark.deep),
        pytest.param(REPAIR, "a-3", id="repair-a-3", marks=pytest.mark.deep),
    ],
)
def test_broken_worker_waits_for_the_heartbeat_of_every_other_ready_node(silent, flags):
    world = Outage({"a": 3}, connected=True, repair_after=120)
    world.git.commit("a")
    world.fail("a-1", seconds=150)
    world.mute(silent, until=600)
    run = world.run(*flags)
    assert run.exit == 0
    assert world.removed[0] == "a-1"
    assert says(run.logged("heartbeat"), silent) is True
    assert world.removed_at("a-1") > 600


def test_nodes_that_count_as_not_ready_need_no_heartbeat():
    world = Outage({"a": 3}, connected=True, repair_after=120)
    world.git.commit("a")
    world.fail("a-1", "a-2", fault=faults.cut_power, seconds=200)
    world.mark("a-1", "a-2")
    assert (world.repair("a-1", "a-2").exit, world.removed) == (0, ["a-1", "a-2"])


def test_empty_workers_need_no_heartbeat():
    world = Outage({"a": 1, "b": 0}, connected=True)
    world.add_unbootable("b", 2)
    world.mute("a-1", until=9000)
    world.repair(seconds=600)
    assert sorted(world.removed) == ["b-1", "b-2"]
