"""Make an object of the simulated cluster incomplete."""

from guards.simulator.records import ObjectRecord
from guards.simulator.wire.render import ALL_CONDITIONS as ALL_CONDITIONS
from guards.simulator.world import World

ADDRESSES, NODE = "addresses", "nodeRef"
"""The names of the `status` fields that the simulator can leave out of an object, besides ALL_CONDITIONS."""


def lose(world: World, record: ObjectRecord, *what: str) -> None:
    """Omit these parts of the object's status from API responses."""
    record.omitted_status_parts |= frozenset(what)
    world.touch(record)


def find_again(world: World, record: ObjectRecord) -> None:
    """Stop simulating missing status fields for this object, so that its status is complete again."""
    record.omitted_status_parts = frozenset()
    world.touch(record)
