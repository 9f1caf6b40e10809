"""What Longhorn proves about the volumes on the dead Node `w1`."""

import pytest

from guards.shared.storage import Disks
from tests.guards.storage.longhorn.world import DEFAULT, FAST, World
from tests.support.storage.wipes import unproven


def doubts(world: World) -> list[str]:
    return unproven(world.entry, world.call().reader, "w1")


@pytest.mark.parametrize("disks", Disks)
@pytest.mark.parametrize("state", ["attached", "detached"])
def test_copy_elsewhere_counts_once_longhorn_has_noticed_the_failure(disks: Disks, state: str) -> None:
    world = World(disks)
    world.volume("two", "w1", "w2", state=state)
    world.volume("elsewhere", "w2", "w3", state=state)
    world.cut_power("w1")
    assert doubts(world) == ["app/two"]
    world.notice("w1")
    assert doubts(world) == []


def test_replica_that_seems_to_run_on_the_dead_node_shows_a_stale_status() -> None:
    world = World()
    world.volume("data", "w1", "w2")
    world.cut_power("w1")
    world.notice("w1")
    world.replicas["data-w1"]["status"]["currentState"] = "running"
    assert doubts(world) == ["app/data"]


@pytest.mark.parametrize("disks", Disks)
def test_only_replica_or_one_on_a_node_without_a_manager_is_no_proof(disks: Disks) -> None:
    world = World(disks)
    world.volume("one", "w1")
    world.volume("two", "w1", "w2")
    world.volume("three", "w1", "w2", "w3")
    world.cut_power("w1")
    world.notice("w1")
    world.cut_power("w2")
    assert doubts(world) == ["app/one", "app/two"]


def test_no_precondition_holds_a_proven_node_and_its_replicas_are_replaced() -> None:
    world = World()
    world.volume("data", "w1", "w2")
    world.cut_power("w1")
    world.notice("w1")
    assert {hold.node_name for hold in world.copies().node_holds} == {"w2"}
    world.discard(world.replace("w4"))
    assert (list(world.replicas), "w1" in world.nodes, len(world.disks("w4"))) == (["data-w2"], False, 1)


def fail_disk(world: World, node: str) -> None:
    del world.media[node][DEFAULT]
    world.reconcile()


@pytest.mark.parametrize("disks", Disks)
def test_ready_node_is_proven_only_by_good_replicas_on_the_others(disks: Disks) -> None:
    world = World(disks)
    world.add_disk("w1", FAST)
    world.volume("on-the-failed-disk", "w1", "w2", "w3")
    world.volume("on-a-good-disk", "w2", "w3", numberOfReplicas=3)
    world.replica("on-a-good-disk", "w1", FAST)
    fail_disk(world, "w1")
    assert unproven(world.entry, world.call().reader, "w1", is_up=True) == []
    assert world.copies().failed_node_names == {"w1"}

    world.volume("twice-here", "w1", path=FAST, numberOfReplicas=2)
    world.replica("twice-here", "w1", FAST, name="second")
    fail_disk(world, "w3")
    assert unproven(world.entry, world.call().reader, "w1", is_up=True) == ["app/on-a-good-disk", "app/twice-here"]
