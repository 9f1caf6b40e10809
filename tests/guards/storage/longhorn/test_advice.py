"""The messages and commands that an operator gets about Longhorn."""

import pytest

from guards.shared.storage import Disks
from guards.storage.copies import HostWipe, find_wipe_losses
from guards.storage.longhorn import changes, steps
from guards.storage.longhorn.reading import SETTING, parse_replica
from tests.guards.storage.longhorn.world import DEFAULT, EARLIER, FAST, NAMESPACE, World
from tests.support.golden_cases import assert_golden

VOLUMES = {
    "one replica": ("w1", {}, ""),
    "strict-local": ("w1", {"dataLocality": "strict-local"}, ""),
    "one running replica": ("w1", {}, "allow-if-replica-is-stopped"),
    "no count": ("w1", {"numberOfReplicas": None}, "always-allow"),
    "erasure-coded": ("", {"dataLayout": {"type": "sharded"}}, ""),
    "rebuilding": ("w1 w2", {"state": "detached", "offlineRebuilding": "enabled", "numberOfReplicas": 3}, ""),
}


@pytest.mark.parametrize("case", VOLUMES)
def test_holds(case) -> None:
    nodes, spec, policy = VOLUMES[case]
    world = World()
    world.volume("data", *nodes.split(), **spec)
    if policy:
        world.add(SETTING, "node-drain-policy", value=policy)
    copies = world.copies()
    assert_golden(
        "longhorn", case, [[hold for hold in copies.node_holds if hold.node_name == "w1"], copies.replica_shortages]
    )


@pytest.mark.parametrize("robustness", ["unknown", "faulted"])
def test_volume_without_a_claim_whose_replica_is_down(robustness) -> None:
    world = World()
    world.volume("data", "w1", state="detached")
    world.volume("shards", dataLayout={"type": "sharded"})
    world.volumes["data"]["status"] |= {"robustness": robustness, "kubernetesStatus": {}}
    world.remove("w1")
    losses = find_wipe_losses(HostWipe("w1", frozenset({"w1"}), world.time), world.entry, world.call().reader)
    assert_golden("longhorn", f"replica down, {robustness}", [losses, world.copies().replica_shortages])


def disk_status(world: World, node: str) -> dict:
    return world.nodes[node]["status"]["diskStatus"]


def update_replicas(world: World, part: str, **fields: str) -> None:
    for name in ("data-w1", "logs-w1"):
        world.replicas[name][part] |= fields


REFUSALS = {
    "unread disk": ("w1", lambda world: disk_status(world, "w1").update(default={})),
    "disk without a condition": ("w1", lambda world: disk_status(world, "w1")["default"].pop("conditions")),
    "running replicas": ("w1", lambda world: update_replicas(world, "status", currentState="running")),
    "deleting replicas": ("w1", lambda world: update_replicas(world, "metadata", deletionTimestamp=EARLIER)),
    "no other copy": ("w1", lambda world: world.remove("w2")),
    "changed disks": ("w9", lambda world: disk_status(world, "w9").clear()),
    "changed disks of a gone Node": ("", lambda world: disk_status(world, "w1").update(late={})),
}


@pytest.mark.parametrize("case", REFUSALS)
def test_refusals_after_a_wipe(case) -> None:
    successor, change = REFUSALS[case]
    world = World()
    world.volume("data", "w1", "w2")
    world.volume("logs", "w1", "w2")
    record = world.replace(successor)
    change(world)
    assert_golden("longhorn", case, world.refusal(record))


def test_devices_that_would_be_formatted() -> None:
    world = World()
    world.add_disk("w1", "/dev/sdb", diskDriver="")
    record = world.replace("w9")
    assert_golden("longhorn", "block device", [steps.describe(record), world.refusal(record)])


def test_invalid_record_names_the_field() -> None:
    world = World()
    assert "at disks.0.uuid;" in world.refusal(world.replace() | {"disks": [{}]})


@pytest.mark.parametrize("listed_last", ["w1", "w9"])
def test_kept_disk_that_moved_and_was_lost_is_removed_from_both_nodes(listed_last) -> None:
    world = World(Disks.KEPT)
    record = world.replace("w9", keep=[DEFAULT])
    world.add_disk("w9", FAST, name=f"disk-{world.media['w9'].pop(DEFAULT)[:8]}")
    world.type(world.refusal(record))
    world.nodes[listed_last] = world.nodes.pop(listed_last)
    assert_golden("longhorn", f"lost after a move, {listed_last} last", world.refusal(record))


@pytest.mark.parametrize("part", ["Node", "disk"])
def test_causes_of_missing_capacity(part) -> None:
    world = World()
    record = world.replace()
    spec = world.nodes["w1"]["spec"]
    (spec if part == "Node" else spec["disks"]["default"])["allowScheduling"] = False
    del disk_status(world, "w1")["default"]["conditions"]
    assert_golden("longhorn", f"disabled {part}", steps.capacity(world.call(), record))


def test_command_for_a_replica_deletes_no_node() -> None:
    world = World()
    world.volume("data", "w1", "w2")
    world.type(changes.format_change(NAMESPACE, changes.delete_replica(parse_replica(world.replicas["data-w1"]))))
    assert set(world.replicas) == {"data-w2"}
