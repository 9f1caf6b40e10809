"""The step after a machine whose Longhorn disks are kept. Without the user's word, it only waits."""

import pytest

from guards.kube.errors import Invalid
from guards.shared.storage import Disks
from guards.storage import volumes as core
from guards.storage.longhorn import steps
from guards.storage.steps import CopiesMissing, Refused
from tests.guards.storage.longhorn.world import DEFAULT, FAST, World


@pytest.fixture
def world() -> World:
    found = World(Disks.KEPT)
    found.volume("data", "w1", "w2")
    return found


def test_disk_is_back_only_once_a_manager_reports_it(world: World) -> None:
    record = world.replace(keep=[DEFAULT])
    steps.await_return(world.call(), record)
    del world.objects[core.POD]["w1"]
    assert "no current status of Node w1" in world.refusal(record)


@pytest.mark.parametrize("successor", ["w1", "w9", ""])
def test_lost_disk_holds_until_a_person_types_the_printed_steps(world: World, successor: str) -> None:
    record = world.replace(successor)
    if successor == "w9":
        world.type(world.refusal(record))
    message = world.refusal(record)
    assert f"{DEFAULT.rstrip('/')} ({record['disks'][0]['uuid']}) of w1 are not back" in message
    assert "data-w1" in world.replicas

    world.type(message)

    steps.await_return(world.call(), record)
    assert set(world.replicas) == {"data-w2"}
    assert all(set(world.disks(name)) == {DEFAULT} for name in world.nodes)
    assert set(world.nodes) == {successor, "w2", "w3"} - {""}


def test_printed_steps_replace_several_lost_disks_of_the_node_that_is_listed_last(world: World) -> None:
    world.add_disk("w1", FAST)
    world.nodes["w1"] = world.nodes.pop("w1")
    world.type(world.refusal(world.replace()))
    assert set(world.replicas) == {"data-w2"}
    assert set(world.disks("w1")) == {DEFAULT, FAST}


def test_default_disk_without_tags_moves_to_a_new_node_name_by_itself(world: World) -> None:
    record = world.replace("w9", keep=[DEFAULT])
    message = world.refusal(record)
    world.type(message)
    steps.await_return(world.call(), record)
    assert "w1" not in world.nodes


def test_printed_patch_fails_on_another_disk_of_the_same_name(world: World) -> None:
    message = world.refusal(world.replace())
    world.nodes["w1"]["status"]["diskStatus"]["default"]["diskUUID"] = world.media["w1"][DEFAULT]
    with pytest.raises(Invalid, match="diskUUID"):
        world.type(message)


def test_no_command_is_printed_that_would_delete_a_last_replica(world: World) -> None:
    world.volume("solo", "w1")
    message = world.refusal(world.replace())
    assert "last replicas of the volumes solo (claim app/solo)" in message
    assert "delete" not in message


def test_disk_that_was_added_anew_holds_while_replicas_name_the_old_one(world: World) -> None:
    record = world.replace()
    world.nodes["w1"]["status"]["diskStatus"] = {}
    world.reconcile()
    world.type(world.refusal(record))
    steps.await_return(world.call(), record)
    assert set(world.replicas) == {"data-w2"}


@pytest.mark.parametrize("extra", ["disk", "node tag", "disk tag"])
def test_printed_steps_move_kept_disks_to_a_new_node_name(world: World, extra: str) -> None:
    spec = world.nodes["w1"]["spec"]
    if extra == "disk":
        world.add_disk("w1", FAST)
        world.replica("data", "w1", FAST, name="on-fast")
    else:
        (spec if extra == "node tag" else spec["disks"]["default"])["tags"] = ["ssd"]
    disks, replicas = world.disks("w1"), set(world.replicas)
    record = world.replace("w9", keep=[DEFAULT, FAST])

    for expected in ("must move to its successor w9", "it is left over"):
        message = world.refusal(record)
        assert expected in message
        world.type(message)

    steps.await_return(world.call(), record)
    assert (world.disks("w9"), set(world.replicas)) == (disks, replicas)
    assert world.nodes["w9"]["spec"]["tags"] == spec["tags"]
    assert "w1" not in world.nodes


@pytest.mark.parametrize("successor", ["w1", "w9"])
def test_steps_for_a_block_disk_warn_of_formatting(world: World, successor: str) -> None:
    world.add_disk("w1", "/dev/sdb")
    assert "formats any other device that it finds at /dev/sdb" in world.refusal(world.replace(successor))


def test_compute_only_node_holds_nothing() -> None:
    world = World(Disks.KEPT)
    world.nodes["w1"]["spec"]["disks"] = {}
    record = world.replace("w9")
    steps.await_return(world.call(), record)
    assert (record["disks"], world.writes) == ([], [])


def test_disk_that_moved_to_a_new_node_name_can_be_replaced_when_it_is_lost_later(world: World) -> None:
    # It was inherited under a name that derives from its own UUID, and Longhorn remembers the UUID of each name.
    world.add_disk("w1", FAST, name=f"disk-{world.media['w1'][FAST][:8]}")
    record = world.replace(keep=[DEFAULT])

    world.type(world.refusal(record))

    steps.await_return(world.call(), record)
    assert set(world.disks("w1")) == {DEFAULT, FAST}


@pytest.mark.parametrize("successor", ["w1", "w9", ""])
def test_discard_replaces_only_the_disk_that_has_not_returned(world: World, successor: str) -> None:
    world.add_disk("w1", FAST)
    world.volume("fast", "w2")
    world.replica("fast", "w1", FAST)
    record = world.replace(successor, keep=[FAST])
    with pytest.raises(CopiesMissing):
        steps.await_return(world.call(), record)

    world.discard(record)

    steps.await_return(world.call(), record)
    assert set(world.replicas) == {"data-w2", "fast-w2", *(["fast-w1"] if successor else [])}
    assert set(world.nodes) == {successor, "w2", "w3"} - {""}
    assert not successor or set(world.disks(successor)) == {DEFAULT, FAST}


@pytest.mark.parametrize("successor", ["w1", "w9", ""])
def test_last_replica_is_neither_offered_for_a_discard_nor_discarded(world: World, successor: str) -> None:
    world.volume("solo", "w1")
    record = world.replace(successor)
    with pytest.raises(Refused) as refusal:
        steps.await_return(world.call(), record)
    assert not isinstance(refusal.value, CopiesMissing)
    with pytest.raises(Refused, match="No healthy replica"):
        world.discard(record)
    assert "solo-w1" in world.replicas
