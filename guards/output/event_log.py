"""Build the `events` output parameter of a step's pod: a JSON array of bounded size, with one event per line."""

import json
from dataclasses import fields, is_dataclass, replace
from datetime import UTC, datetime
from typing import Any

from guards.core.history import (
    Dropped,
    Ended,
    Event,
    MachineChanged,
    PermitChanged,
    ReplacementChanged,
    Reported,
    Waiting,
)
from guards.core.verdict import storable
from guards.output.timeline import Excerpt
from guards.shared.text import all_or_none, cut, printable

OUTPUT = "events"
FINAL, RETRIED = 72 * 1024, 12 * 1024
"""Two size limits in bytes for a step's `events` output parameter. The closing `end` event does not count toward them.

FINAL applies to the step's last pod. RETRIED applies to a pod that Argo will retry, and is smaller because the Workflow
may keep the outputs of up to 50 such pods.
"""

SHARES = {MachineChanged.type: 7, Waiting.type: 4, Reported.type: 3, PermitChanged.type: 2, ReplacementChanged.type: 2}
"""The weights by which the size limit of the `events` output is divided among the event types.

Each type has its own space, so that a flood of one type cannot displace the others.
"""
TEXT_LIMITS = {Waiting.type: 200, Reported.type: 800, Ended.type: 8_192}
COMMANDS_LIMIT = 32 * 1024
CAUSES_LIMIT, RETRIED_CAUSES = 12 * 1024, 1024
"""The bytes for the findings in the `end` event of a last pod, and of one that Argo will retry."""
_RESERVED = 512
"""The bytes reserved for the JSON brackets and the `start` and `dropped` events."""

_Entry = tuple[int, Event]


class EventLog:
    """A size-limited event log that keeps the first and the last events of each type."""

    def __init__(self, limit: int = FINAL) -> None:
        half_a_share = (limit - _RESERVED) // (2 * sum(SHARES.values()))
        self._kept = {name: Excerpt[_Entry](half_a_share * share) for name, share in SHARES.items()}
        self._always: dict[str, _Entry] = {}
        self._count = 0

    def add(self, event: Event) -> None:
        self._count += 1
        if event.type in self._kept:
            self._kept[event.type].keep((self._count, event), len(encode(event).encode()) + 2)
        else:
            self._always[event.type] = self._count, event

    def text(self) -> str:
        entries = list(self._always.values())
        for name, excerpt in self._kept.items():
            entries += excerpt.items()
            if excerpt.first_left_out is not None:
                number, event = excerpt.first_left_out
                entries.append((number, Dropped(event.at, name, excerpt.left_out)))
        return "[" + ",\n".join(encode(event) for _, event in sorted(entries, key=lambda entry: entry[0])) + "]"


def encode(event: Event) -> str:
    """Return the event as one JSON object, omitting the fields that have their default value."""
    if isinstance(event, Ended):
        event = replace(event, commands=all_or_none(event.commands, COMMANDS_LIMIT))
        event = replace(event, causes=storable(event.causes, CAUSES_LIMIT))
    plain = _plain(event, TEXT_LIMITS.get(event.type, 253))
    return json.dumps({"type": event.type, **plain}, ensure_ascii=False, separators=(",", ":"))


def _plain(value: Any, limit: int) -> Any:
    if is_dataclass(value):
        values = ((each, getattr(value, each.name)) for each in fields(value))
        return {each.name: _plain(own, limit) for each, own in values if own != each.default}
    if isinstance(value, tuple):
        return [_plain(each, limit) for each in value]
    if isinstance(value, datetime):
        return f"{value.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}"
    return cut(printable(value, limit), limit) if isinstance(value, str) else value
