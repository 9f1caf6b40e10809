"""Simulation of incomplete API objects, such as unwritten conditions or missing addresses."""

from guards.simulator.wire import Object

CONDITIONS = "conditions"
"""The name that leaves out all v1beta2 conditions. To leave out a single condition, use its type as the name."""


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
