"""Simulation of incomplete API objects, such as unwritten conditions or missing addresses."""

from guards.simulator.wire import Object

ALL_CONDITIONS = "conditions"
"""The name that leaves out all v1beta2 conditions. To leave out a single condition, use its type as the name."""


def omit_status_parts(api_object: Object, missing: frozenset[str], capi: str) -> Object:
    """Return the API object without the `missing` parts of its status.

    Each name in `missing` is a status field, a condition type, or `ALL_CONDITIONS`.
    `capi` is the object's API version.
    """
    status = dict(api_object.get("status", {}))
    if capi == "v1beta2":
        status = _without_conditions(status, missing)
    else:
        status["v1beta2"] = _without_conditions(status.get("v1beta2", {}), missing)
    for field in missing - {ALL_CONDITIONS}:
        status.pop(field, None)
    return api_object | {"status": status}


def _without_conditions(status: Object, missing: frozenset[str]) -> Object:
    """Return a copy of the status without the missing conditions. An empty list of conditions is omitted."""
    remaining = [condition for condition in status.get("conditions", []) if condition["type"] not in missing]
    status = status | {"conditions": remaining}
    if ALL_CONDITIONS in missing or not remaining:
        del status["conditions"]
    return status
