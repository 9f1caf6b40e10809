"""Simulation of incomplete API objects, such as unwritten conditions or missing addresses."""

from guards.simulator.records import Record
from guards.simulator.wire import Object
from guards.simulator.world import World

ADDRESSES, NODE, CONDITIONS = "addresses", "nodeRef", "conditions"
"""The names of the `status` fields that the simulator can leave out of an object, to make it incomplete.

CONDITIONS leaves out all v1beta2 conditions. To leave out a single condition, use its type as the name.
"""


def lose(world: World, record: Record, *what: str) -> None:
    """Omit these parts of the object's status from API responses."""
    record.missing |= frozenset(what)
    world.touch(record)


def find_again(world: World, record: Record) -> None:
    """Stop simulating missing status fields for this object, so that its status is complete again."""
    record.missing = frozenset()
    world.touch(record)


def cut(wire: Object, missing: frozenset[str], capi: str) -> Object:
    """Return the API object without the `missing` parts of its status."""
    status = dict(wire.get("status", {}))
    new = status if capi == "v1beta2" else dict(status.get("v1beta2", {}))
    new["conditions"] = [c for c in new.get("conditions", []) if c["type"] not in missing]
    if CONDITIONS in missing or not new["conditions"]:
        del new["conditions"]
    if capi != "v1beta2":
        status["v1beta2"] = new
    return wire | {"status": {key: value for key, value in status.items() if key not in missing - {CONDITIONS}}}
