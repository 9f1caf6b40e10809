"""Read the parameters of one Argo node, and decode its `events` output.

Each step stores what it saw as a JSON list in that output, so that the history of a run outlives its pods. An entry's
`type` selects its class. The last entry is the `end` event, with the exit code and the status message.
"""

import json
from datetime import datetime
from functools import cache
from typing import Any, get_args

from pydantic import TypeAdapter, ValidationError

from guards.core.history import Ended, Event
from guards.kube.fields import get_list, get_str
from guards.kube.ports import Object
from guards.output.event_log import EVENTS_OUTPUT

_EVENT_CLASSES = {event_class.type: event_class for event_class in get_args(Event)}
_TIME_FIELDS = ("at", "created", "ready")
"""The fields in which an event can hold a time. Not every event class has all of them."""


def get_output(node: Object, name: str) -> str:
    """Return an output parameter; empty if Argo collected none."""
    return _find_parameter(node, "outputs", name)


def get_input(node: Object, name: str) -> str:
    """Return an input parameter; empty if the node has none of this name."""
    return _find_parameter(node, "inputs", name)


def _find_parameter(node: Object, section: str, name: str) -> str:
    for parameter in get_list(node, section, "parameters"):
        if get_str(parameter, "name") == name:
            return get_str(parameter, "value")
    return ""


def read_node_events(node: Object) -> list[Event]:
    """Return the run events in an Argo node's `events` output, skipping unknown event types.

    Empty if that output is missing or invalid.
    """
    return _decode_events(_load_json_rows(node))


def read_end_event(node: Object) -> Ended | None:
    """Return the `end` event, with the exit code and status message, from an Argo node's `events` output, or None."""
    last_row = _load_json_rows(node)[-1:]  # no event follows the end, so the others need not be decoded
    return next((event for event in _decode_events(last_row) if isinstance(event, Ended)), None)


def _load_json_rows(node: Object) -> list[Any]:
    """Return the JSON objects in the node's `events` output. Empty if the output is missing or invalid."""
    try:
        rows = json.loads(get_output(node, EVENTS_OUTPUT) or "[]")
    except (ValueError, RecursionError):
        return []
    if isinstance(rows, list) and all(isinstance(row, dict) for row in rows):
        return rows
    return []


def _decode_events(rows: list[Any]) -> list[Event]:
    """Convert JSON objects to events, skipping unknown types. If any known event is invalid, return none."""
    known_rows = [row for row in rows if str(row.get("type")) in _EVENT_CLASSES]
    try:
        events = [_event_validator(row["type"]).validate_python(row) for row in known_rows]
    except ValidationError:
        return []
    if any(_lacks_time_zone(event) for event in events):
        return []
    return events


def _lacks_time_zone(event: Event) -> bool:
    times = (getattr(event, name, None) for name in _TIME_FIELDS)
    return any(isinstance(time, datetime) and time.tzinfo is None for time in times)


@cache
def _event_validator(event_type: str) -> TypeAdapter[Event]:
    return TypeAdapter(_EVENT_CLASSES[event_type])
