"""Which Longhorn disks count as a successor's, and the advice if some are missing."""

from collections.abc import Callable

import pytest

from guards.shared.storage import Disks
from guards.storage import volumes as core
from guards.storage.longhorn import steps
from guards.storage.steps import StorageRecord
from tests.guards.storage.longhorn.world import DEFAULT, FAST, World


def counted(world: World, record: StorageRecord) -> tuple[int, int]:
    (found,) = steps.capacity(world.call(), record)
    return found.usable_count, found.expected_count


LOSSES: dict[str, tuple[Callable[[World], object], int, str]] = {
    "not mounted": (lambda w: w.media["w9"].pop(FAST), 1, f"{FAST} (NoDiskInfo)"),
    "removed": (lambda w: w.nodes["w9"]["spec"]["disks"].pop("default"), 1, "spec.disks lacks"),
    "disabled": (lambda w: w.nodes["w9"]["spec"]["disks"]["default"].update(allowScheduling=False), 1, "/longhorn"),
    "Node disabled": (lambda w: w.nodes["w9"]["spec"].update(allowScheduling=False), 0, "allowScheduling for Node"),
    "no manager": (lambda w: w.objects[core.POD].pop("w9"), 0, "manager"),
    "no Longhorn Node": (lambda w: w.nodes.pop("w9"), 0, "manager"),
}


@pytest.mark.parametrize("loss", LOSSES)
def test_only_a_disk_that_takes_replicas_counts_and_the_first_cause_is_the_one_seen(loss: str) -> None:
    world, (change, left, cause) = World(), LOSSES[loss]
    world.add_disk("w1", FAST)
    world.discard(record := world.replace("w9"))
    assert counted(world, record) == (2, 2)
    change(world)
    world.reconcile()
    assert counted(world, record) == (left, 2)
    assert cause in steps.capacity(world.call(), record)[0].shortage_remedies[0].text


@pytest.mark.parametrize("part", ["Node", "disk"])
def test_disk_that_took_no_replicas_before_is_not_missed(part: str) -> None:
    world = World()
    spec = world.nodes["w1"]["spec"]
    (spec if part == "Node" else spec["disks"]["default"])["allowScheduling"] = False
    world.discard(record := world.replace())
    assert counted(world, record) == (0, 0)


def test_kept_disk_counts_on_any_node() -> None:
    world = World(Disks.KEPT)
    record = world.replace(keep=[DEFAULT])
    world.boot("w9", default_disk=False)
    world.successor = "w9"
    assert counted(world, record) == (1, 1)
