"""A repair run removes empty workers first, and waits for no check."""

import pytest

from guards.shared.storage import encode_storage
from guards.simulator import faults
from tests.rollouts.repair.outage import REPAIR_AFTER, Outage
from tests.support.storage import cloudnativepg

NEW = ["b-1", "b-2", "b-3"]


@pytest.mark.poll_lag(10)
@pytest.mark.parametrize(
    ("options", "flaw"),
    [
        pytest.param({}, "never-ready", id="plain-never-ready"),
        pytest.param({"strict": True, "soak": 30}, "no-node", id="strict-no-node"),
        pytest.param({"hooks": True}, "no-node", id="hooks-no-node"),
        pytest.param({}, "no-node", id="plain-no-node", marks=pytest.mark.deep),
        pytest.param({"strict": True, "soak": 30}, "never-ready", id="strict-never-ready", marks=pytest.mark.deep),
        pytest.param({"hooks": True}, "never-ready", id="hooks-never-ready", marks=pytest.mark.deep),
    ],
)
def test_corrected_commit_replaces_a_pool_that_never_booted(flaw, options):
    world = Outage({"a": 1, "b": 0}, **options)
    world.add_unbootable("b", 3, flaw)
    world.repair(*NEW if flaw == "never-ready" else ()).succeeded()
    assert sorted(world.removed) == NEW


def test_empty_workers_wait_for_no_check():
    world = Outage({"a": 2, "b": 0}, copies=2, storage_pools=("a",))
    world.recorder.source_broken = True
    world.add_unbootable("b", 3)
    world.repair(seconds=900)
    assert sorted(world.removed) == NEW


def test_empty_workers_go_before_one_that_may_hold_data():
    world = Outage({"a": 2, "b": 0})
    world.git.commit("a")
    world.fail("a-1")
    world.add_unbootable("b", 2)
    assert world.repair().exit == 0
    assert (sorted(world.removed[:2]), world.removed[2:]) == (["b-1", "b-2"], ["a-1"])


def test_worker_with_neither_node_nor_host_is_scaled_away_unnamed_while_another_is_down():
    world = Outage({"a": 2, "b": 1}, strict=True, soak=30)
    world.cluster.change_pool_spec("b", replicas=2)
    world.fail("a-1")
    world.cluster.change_pool_spec("b", replicas=1)
    world.repair(seconds=900)
    assert world.removed == ["b-2"]


def test_successor_that_was_seen_never_to_be_ready_goes_and_the_last_copy_stays():
    world = Outage({"a": 4}, copies=2)
    world.git.commit("a", bad=("a", "never-ready"))
    world.on("removal", faults.cut_power, world.cluster, "a-2", delay=100)
    world.run().refused("G2")
    world.git.revert("a")
    world.cluster.advance(30)
    world.take(world.explained()[0], seconds=900)
    assert world.removed == ["a-1", "a-5"]


def test_explain_offers_to_replace_the_empty_successor_before_the_worker_with_the_last_copy():
    world = Outage({"a": 4}, copies=2)
    world.git.commit("a", bad=("a", "no-node"))
    world.on("removal", faults.cut_power, world.cluster, "a-2", delay=100)
    world.run().refused("G2")
    world.cluster.advance(900)
    world.git.revert("a")
    world.run("--acknowledge").refused("G2")
    first = world.explained()[0]
    assert first.machines == ()
    world.take(first, seconds=900)
    assert world.removed == ["a-1", "a-5"]


@pytest.mark.parametrize("looks", ["has no nodeRef", "failed unseen"])
def test_worker_that_only_looks_empty_needs_its_name(looks):
    world = Outage({"a": 3})
    world.cluster.scale("a", 4)
    world.cluster.advance(120)
    world.git.commit("a")
    world.fail("a-1", fault=faults.cut_power, seconds=0)
    world.cluster.lose_node_reference("a-4") if looks == "has no nodeRef" else faults.not_ready(world.cluster, "a-4")
    world.cluster.advance(REPAIR_AFTER + 60)
    assert (world.repair().exit, world.permitted) == (3, [])


def test_with_kept_disks_an_empty_worker_is_not_scaled_away_unnamed_while_another_is_down(monkeypatch):
    cloudnativepg.serve(cloudnativepg.World(["a-1", "a-2", "b-1"]), monkeypatch)
    world = Outage({"a": 2, "b": 2}, strict=True, soak=30)
    world.install(storage=encode_storage([cloudnativepg.KEPT]))
    world.git.commit("b", bad=("b", "never-ready"))
    world.on("removal", faults.cut_power, world.cluster, "a-1", delay=100)
    world.run().refused("G2")
    world.cluster.advance(REPAIR_AFTER)
    world.git.revert("b")
    world.cluster.change_pool_spec("b", replicas=1)
    assert world.repair(seconds=900).exit != 0
    assert world.removed == ["b-1"]
