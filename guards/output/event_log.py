"""Build the `events` output parameter of a step's pod: a JSON array of bounded size, with one event per line.

If the events do not fit, each type keeps to its share of the space: those in the middle are replaced by a single
`dropped` event that counts them.
"""

import json
from dataclasses import fields, is_dataclass, replace
from datetime import UTC, datetime
from typing import Any, NamedTuple

from guards.core.history import (
    Ended,
    Event,
    EventsDropped,
    FindingReported,
    MachineChanged,
    MachineWaiting,
    PermitChanged,
    ReplacementChanged,
)
from guards.core.verdict import shrink_findings
from guards.output.timeline import HeadTailBuffer
from guards.shared.messages.text import all_commands_or_none, printable, truncate_bytes

EVENTS_OUTPUT = "events"
MAX_EVENTS_BYTES = 72 * 1024  # for a step's last pod; the closing `end` event does not count toward it
MAX_RETRIED_EVENTS_BYTES = 12 * 1024  # for a pod that Argo will retry; the Workflow may keep up to 50 of those

_ACTION = "action"  # the findings that report what the run did, which its holds must not displace
SHARES_BY_EVENT_TYPE = {
    MachineChanged.type: 7,
    MachineWaiting.type: 2,
    FindingReported.type: 3,
    _ACTION: 2,
    PermitChanged.type: 2,
    ReplacementChanged.type: 2,
}
"""The weights by which the size limit of the `events` output is divided among the event types.

Each type has its own space, so that a flood of one type cannot displace the others.
"""
TEXT_LIMITS = {MachineWaiting.type: 200, FindingReported.type: 800, Ended.type: 8_192}  # for each string
_DEFAULT_TEXT_LIMIT = 253  # the longest name of a Kubernetes object

# The limits of an `end` event.
MAX_COMMANDS_BYTES = 32 * 1024
MAX_CAUSES_BYTES = 12 * 1024
MAX_RETRIED_CAUSES_BYTES = 1024  # for a pod that Argo will retry

_RESERVED_BYTES = 640  # for the JSON brackets and the `start` and `dropped` events
_SEPARATOR = ",\n"


class _Entry(NamedTuple):
    """An event with its sequence number, by which the events of all types are put back in order."""

    number: int
    event: Event


class EventLog:
    """A size-limited event log that keeps the first and the last events of each type."""

    def __init__(self, limit: int = MAX_EVENTS_BYTES) -> None:
        # Each type gets its share of the limit: one half for its first events, and one half for its last.
        total_shares = sum(SHARES_BY_EVENT_TYPE.values())
        bytes_per_share = (limit - _RESERVED_BYTES) // total_shares
        half_share_bytes = bytes_per_share // 2
        self._buffers: dict[str, HeadTailBuffer[_Entry]] = {}
        for event_type, share in SHARES_BY_EVENT_TYPE.items():
            self._buffers[event_type] = HeadTailBuffer(half_share_bytes * share)
        self._single_events: dict[str, _Entry] = {}  # the latest of each type that has no share, such as `start`
        self._count = 0
        self._all_entries: list[_Entry] = []  # of the types that have a share, for as long as they fit
        self._free_bytes = limit - _RESERVED_BYTES

    def add(self, event: Event) -> None:
        self._count += 1
        entry = _Entry(self._count, event)
        if event.type in self._buffers:
            size = len(encode_event(event).encode()) + len(_SEPARATOR)
            is_action = isinstance(event, FindingReported) and event.is_action
            self._buffers[_ACTION if is_action else event.type].append(entry, size)
            self._free_bytes -= size
            if self._free_bytes >= 0:
                self._all_entries.append(entry)
        else:
            self._single_events[event.type] = entry

    def to_json(self) -> str:
        """Return the JSON array, with one `dropped` event in place of each type's omitted events."""
        entries = self._all_entries if self._free_bytes >= 0 else self._entries_within_shares()
        ordered = sorted([*self._single_events.values(), *entries], key=lambda entry: entry.number)
        return "[" + _SEPARATOR.join(encode_event(entry.event) for entry in ordered) + "]"

    def _entries_within_shares(self) -> list[_Entry]:
        entries = []
        for event_type, buffer in self._buffers.items():
            entries += buffer.items()
            if buffer.first_dropped is not None:
                number, event = buffer.first_dropped
                placeholder = EventsDropped(event.at, of=event_type, count=buffer.dropped_count)
                entries.append(_Entry(number, placeholder))
        return entries


def encode_event(event: Event) -> str:
    """Return the event as one JSON object, omitting the fields that have their default value."""
    if isinstance(event, Ended):
        event = replace(event, commands=all_commands_or_none(event.commands, MAX_COMMANDS_BYTES))
        event = replace(event, causes=shrink_findings(event.causes, MAX_CAUSES_BYTES))
    members = _to_json(event, TEXT_LIMITS.get(event.type, _DEFAULT_TEXT_LIMIT))
    return json.dumps({"type": event.type, **members}, ensure_ascii=False, separators=(",", ":"))


def _to_json(value: Any, limit: int) -> Any:
    """Convert an event or one of its fields to JSON data, truncating each string to `limit` bytes."""
    if is_dataclass(value):
        members = {}
        for field in fields(value):
            member = getattr(value, field.name)
            if member != field.default:
                members[field.name] = _to_json(member, limit)
        return members
    if isinstance(value, tuple):
        return [_to_json(element, limit) for element in value]
    if isinstance(value, datetime):
        return f"{value.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}"
    if isinstance(value, str):
        return truncate_bytes(printable(value, limit), limit)
    return value
