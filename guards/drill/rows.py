"""The rows of a drill, and their table.

A drill tries a run's preconditions, checks and hooks without removing a machine. Its steps pass their results on as
rows in JSON, which are printed like this:

    ✔ precondition images  met for every pool
    ✖ notification         ntfy answered 403
                           next: kubectl -n argo describe secret ntfy
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from textwrap import wrap
from typing import Literal

from pydantic import TypeAdapter

from guards.shared.messages.text import printable

_RESULT_SYMBOLS = {"good": "✔", "bad": "✖", "unknown": "⚠"}
_MAX_ITEM_WIDTH = 36
_MIN_COMMAND_INDENT = 4
_MIN_TEXT_WIDTH = 30
_MAX_ITEM_CHARS = 200
_MAX_TEXT_CHARS = 1_500


@dataclass(frozen=True, slots=True)
class DrillRow:
    """The result of one item of a drill."""

    item: str  # what was tried, such as `check ceph` or `afterMachine hook confirm`
    result: Literal["good", "bad", "unknown"]  # `unknown`: not tried, which is neither a pass nor a failure
    seen: str  # what was done, or why it failed
    next: str = ""  # the command to run next, unless the result is `good`


_ROWS = TypeAdapter(list[DrillRow], config={"defer_build": True})


def encode_rows(rows: Iterable[DrillRow]) -> str:
    return _ROWS.dump_json(list(rows)).decode()


def parse_rows(text: str) -> list[DrillRow]:
    """Return the rows in a step's output. Empty if it is missing or invalid."""
    try:
        return _ROWS.validate_json(text)
    except ValueError:
        return []


def format_table_lines(rows: list[DrillRow], width: int = 120) -> Iterator[tuple[str, str]]:
    """Yield the table as (line, result) pairs. The result is that of the line's row, or "" if the line is a command."""
    longest_item = max((len(row.item) for row in rows), default=0)
    item_width = min(longest_item, _MAX_ITEM_WIDTH)
    margin = " " * (item_width + 4)  # the symbol and three spaces
    text_width = max(width - len(margin), _MIN_TEXT_WIDTH)

    for row in rows:
        details = _wrap(row.seen, text_width)
        title = printable(row.item, _MAX_ITEM_CHARS).ljust(item_width)
        heading = f"{_RESULT_SYMBOLS[row.result]} {title}"
        if details and len(row.item) <= item_width:  # a longer item gets a line of its own
            heading += f"  {details.pop(0)}"
        yield heading.rstrip(), row.result
        for line in details:
            yield margin + line, row.result

        if row.next:
            command = f"next: {printable(row.next, _MAX_TEXT_CHARS)}"
            # A wrapped command could not be copied, so a long one gets less indentation instead.
            indent_width = max(_MIN_COMMAND_INDENT, width - len(command))
            yield margin[:indent_width] + command, ""


def _wrap(text: str, width: int) -> list[str]:
    wrapped = []
    for paragraph in text.split("\n"):
        wrapped += wrap(printable(paragraph, _MAX_TEXT_CHARS), width, break_long_words=False, break_on_hyphens=False)
    return wrapped


def summarize_rows(rows: list[DrillRow]) -> str:
    counts = Counter(row.result for row in rows)
    return f"{counts['good']} passed, {counts['bad']} failed, {counts['unknown']} not tried"
