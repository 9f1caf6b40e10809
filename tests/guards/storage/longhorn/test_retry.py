"""What the next successor takes over after a retry."""

from dataclasses import replace

from guards.storage.longhorn import steps
from tests.guards.storage.longhorn.world import World


def test_next_successor_inherits_nothing_from_a_retried_one() -> None:
    world, wrong = World(), "/dev/disk/by-id/other-data"
    world.volume("data", "w1", "w2")
    first = world.replace("w5")
    world.discard(first)
    world.add_disk("w5", wrong, name="wrong")
    retried = steps.record(replace(world.call(), hook_values={**world.call().hook_values, "node": "w5"}))
    world.remove("w5")
    world.successor = "w9"
    world.boot("w9", {wrong: "ffffffff-0000"})

    call = world.call
    world.call = lambda *arguments: replace(call(*arguments), is_failed_successor=True)
    world.discard(retried)
    world.call = call
    world.discard(first)
    assert "w5" not in world.nodes
    assert wrong not in [each["path"] for each in world.nodes["w9"]["spec"]["disks"].values()]
    assert [(each.usable_count, each.expected_count) for each in steps.capacity(call(), first)] == [(1, 1)]
