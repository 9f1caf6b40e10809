"""Which volumes need the disks of the freed host `w1`."""

import pytest

from guards.shared.storage import Disks
from tests.guards.storage.longhorn.world import DEFAULT, World
from tests.support.storage.wipes import lost


@pytest.mark.parametrize("disks", Disks)
@pytest.mark.parametrize("state", ["attached", "detached"])
def test_one_good_copy_elsewhere_is_needed_and_enough(disks: Disks, state: str) -> None:
    world = World(disks)
    world.volume("two", "w1", "w2", state=state)
    world.volume("three", "w1", "w2", "w3", state=state)
    world.volume("elsewhere", "w2", state=state)
    world.remove("w1")
    assert lost(world.entry, world.call().reader, "w1") == []

    del world.media["w2"][DEFAULT]
    world.reconcile()
    assert lost(world.entry, world.call().reader, "w1") == ["app/two"]
    del world.replicas["two-w1"]
    assert lost(world.entry, world.call().reader, "w1") == ["app/two"]


def test_copy_on_another_freed_host_does_not_count() -> None:
    world = World()
    world.volume("data", "w1", "w2")
    assert lost(world.entry, world.call().reader, "w1", "w2") == ["app/data"]


@pytest.mark.parametrize(("node", "expected"), [("w1", ["app/shards"]), ("w3", []), ("unknown", [])])
def test_erasure_coded_volume_needs_any_host_that_had_a_disk(node: str, expected: list[str]) -> None:
    world = World()
    world.nodes["w3"]["spec"]["disks"] = {}
    world.volume("shards", dataLayout={"type": "sharded"})
    assert lost(world.entry, world.call().reader, node) == expected


def test_volume_without_replicas_needs_the_host_only_if_it_is_faulted() -> None:
    world = World()
    world.volume("blank")
    world.volume("faulted")
    world.volumes["faulted"]["status"]["robustness"] = "faulted"
    assert lost(world.entry, world.call().reader, "w1") == ["app/faulted"]
