"""The rows of a drill, and their table."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from textwrap import wrap
from typing import Literal

from pydantic import TypeAdapter

from guards.shared.text import printable

SIGNS = {"good": "✔", "bad": "✖", "unknown": "⚠"}
WIDEST_ITEM = 36


@dataclass(frozen=True, slots=True)
class DrillRow:
    """The result of one item of a drill."""

    item: str
    """What was tried, such as `check ceph` or `afterMachine hook confirm`."""
    result: Literal["good", "bad", "unknown"]
    """`unknown` means that it was not tried. That is neither a pass nor a failure."""
    seen: str
    """What was done, or why it failed."""
    next: str = ""
    """The command to run next, unless the result is `good`."""


_ROWS = TypeAdapter(list[DrillRow], config={"defer_build": True})


def encode_rows(rows: Iterable[DrillRow]) -> str:
    return _ROWS.dump_json(list(rows)).decode()


def parse_rows(text: str) -> list[DrillRow]:
    """Return the rows in a step's output. Empty if it is missing or invalid."""
    try:
        return _ROWS.validate_json(text)
    except ValueError:
        return []


def lines(rows: list[DrillRow], width: int = 120) -> Iterator[tuple[str, str]]:
    """Yield each line of the table with its row's result, or with "" for a command, which is never wrapped."""
    names = min(max((len(row.item) for row in rows), default=0), WIDEST_ITEM)
    margin = " " * (names + 4)
    for row in rows:
        parts = (printable(part, 1_500) for part in row.seen.split("\n"))
        room = max(width - len(margin), 30)
        seen = [line for part in parts for line in wrap(part, room, break_long_words=False, break_on_hyphens=False)]
        first = seen.pop(0) if seen and len(row.item) <= names else ""
        yield f"{SIGNS[row.result]} {printable(row.item, 200):<{names}}  {first}".rstrip(), row.result
        yield from ((margin + line, row.result) for line in seen)
        if command := row.next and f"next: {printable(row.next, 1_500)}":
            yield margin[: max(4, width - len(command))] + command, ""


def tally(rows: list[DrillRow]) -> str:
    counts = [sum(row.result == result for row in rows) for result in SIGNS]
    return "{} passed, {} failed, {} not tried".format(*counts)
