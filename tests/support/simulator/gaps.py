"""Make an object of the simulated cluster incomplete."""

from guards.simulator.gaps import CONDITIONS as CONDITIONS
from guards.simulator.records import Record
from guards.simulator.world import World

ADDRESSES, NODE = "addresses", "nodeRef"
"""The names of the `status` fields that the simulator can leave out of an object, besides CONDITIONS."""


def lose(world: World, record: Record, *what: str) -> None:
    """Omit these parts of the object's status from API responses."""
    record.missing |= frozenset(what)
    world.touch(record)


def find_again(world: World, record: Record) -> None:
    """Stop simulating missing status fields for this object, so that its status is complete again."""
    record.missing = frozenset()
    world.touch(record)
