"""Read the parameters of one Argo node, and decode its `events` output."""

import json
from datetime import datetime
from functools import cache
from typing import Any, get_args

from pydantic import TypeAdapter, ValidationError

from guards.core.history import Ended, Event
from guards.kube.fields import items, text
from guards.kube.ports import Object
from guards.output.event_log import OUTPUT

_TYPES = {each.type: each for each in get_args(Event)}


def output(node: Object, name: str) -> str:
    """Return an output parameter; empty if Argo collected none."""
    return next((text(row, "value") for row in items(node, "outputs", "parameters") if text(row, "name") == name), "")


def input_of(node: Object, name: str) -> str:
    """Return an input parameter; empty if the node has none of this name."""
    return next((text(row, "value") for row in items(node, "inputs", "parameters") if text(row, "name") == name), "")


def events_of(node: Object) -> list[Event]:
    """Return the run events in an Argo node's `events` output, skipping unknown event types.

    Empty if that output is missing or invalid.
    """
    return _decoded(_rows(node))


def end_of(node: Object) -> Ended | None:
    """Return the `end` event (exit code and status message) from an Argo node's `events` output, or None if there is
    none.

    The other events in that output are not decoded.
    """
    return next((event for event in _decoded(_rows(node)[-1:]) if isinstance(event, Ended)), None)


def _rows(node: Object) -> list[Any]:
    try:
        rows = json.loads(output(node, OUTPUT) or "[]")
    except (ValueError, RecursionError):
        return []
    return rows if isinstance(rows, list) and all(isinstance(row, dict) for row in rows) else []


def _decoded(rows: list[Any]) -> list[Event]:
    try:
        events = [_adapter(row["type"]).validate_python(row) for row in rows if str(row.get("type")) in _TYPES]
    except ValidationError:
        return []
    times = (getattr(event, name, None) for event in events for name in ("at", "created", "ready"))
    return [] if any(isinstance(time, datetime) and time.tzinfo is None for time in times) else events


@cache
def _adapter(name: str) -> TypeAdapter[Event]:
    return TypeAdapter(_TYPES[name])
