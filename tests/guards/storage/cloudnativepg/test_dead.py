"""What CloudNativePG proves about the databases on a dead Node."""

import pytest

from guards.shared.storage import StorageEntry
from guards.storage.cloudnativepg import steps
from guards.storage.copies import copies_of
from tests.support.storage.cloudnativepg import CLAIMS, KEPT, WIPED, World, ready
from tests.support.storage.wipes import unproven


def cut_power(world: World, node: str) -> World:
    """Only the Node shows the failure: the pods and the Cluster keep their status."""
    world.objects["nodes", node]["status"] = ready(False)
    world.silent.add(node)
    return world


def doubts(world: World, node: str, entry: StorageEntry = WIPED) -> list[str]:
    return unproven(entry, world.call(node, entry).reader, node)


@pytest.mark.parametrize("entry", [WIPED, KEPT])
def test_replica_is_proven_by_a_ready_primary(entry: StorageEntry) -> None:
    world = cut_power(World().cluster("w1", "w2"), "w2")
    assert doubts(world, "w2", entry) == []
    assert doubts(cut_power(world, "w1"), "w2", entry) == ["db/pg-2"]


def test_primary_is_proven_only_after_the_failover() -> None:
    world = cut_power(World().cluster("w1", "w2"), "w1")
    assert doubts(world, "w1") == ["db/pg-1"]
    world.status(targetPrimary="pg-2", phase="Failing over")
    assert doubts(world, "w1") == ["db/pg-1"]
    world.status(currentPrimary="pg-2", phase="Waiting for the instances to become active")
    assert doubts(world, "w1") == []


def test_only_instance_is_unproven() -> None:
    assert doubts(cut_power(World().cluster("w1"), "w1"), "w1") == ["db/pg-1"]


def test_no_precondition_holds_a_proven_node_and_its_instance_is_destroyed() -> None:
    world = cut_power(World().cluster("w1", "w2", "w3"), "w2")
    assert copies_of(WIPED, world.call().reader).node_holds == ()
    record = steps.record(world.call())
    world.wipe("w2")
    for action in steps.discard(world.call(), record):
        action.apply()
    assert sorted(name for plural, name in world.objects if plural == CLAIMS) == [
        "pg-1",
        "pg-1-wal",
        "pg-3",
        "pg-3-wal",
    ]


@pytest.mark.parametrize("entry", [WIPED, KEPT])
@pytest.mark.parametrize(
    ("nodes", "failed", "expected"),
    [
        pytest.param(("w2", "w1"), "pg-2", [], id="its replica has failed"),
        pytest.param(("w1", "w2"), "", [], id="its primary works"),
        pytest.param(("w1", "w2"), "pg-1", ["db/pg-1"], id="its primary has failed"),
        pytest.param(("w2", "w1", "w3"), "pg-3", ["db/pg"], id="a replica elsewhere has failed"),
        pytest.param(("w1", "w1"), "", ["db/pg-1", "db/pg-2"], id="it has every copy"),
    ],
)
def test_ready_node_is_proven_only_by_ready_instances_on_the_others(entry, nodes, failed, expected) -> None:
    world = World().cluster(*nodes)
    if failed:
        world.objects["pods", failed]["status"] |= ready(False)
    assert unproven(entry, world.call("w1", entry).reader, "w1", is_up=True) == expected
    failed_nodes = {nodes[int(failed[-1]) - 1]} if failed else set()
    assert copies_of(entry, world.call("w1", entry).reader).failed_node_names == failed_nodes
