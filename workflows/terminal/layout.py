"""Layout of text, tables and commands for a given width. Content is wrapped, never truncated."""

import re
import sys
from collections.abc import Iterator, Sequence
from itertools import accumulate
from shutil import get_terminal_size
from textwrap import wrap

GAP = "  "
WIDEST = 120
"""Maximum output width in columns. Longer lines are hard to read."""
_CONFIG_LINE = re.compile(r"`- \{[^`]*\}`")


def columns() -> int:
    """Return the terminal's width. For a pipe it is unlimited, so that each item stays on one line."""
    return get_terminal_size().columns if sys.stdout.isatty() else sys.maxsize


def readable_width() -> int:
    """Return the terminal's width, but at most WIDEST, which is also the width for a pipe."""
    return min(get_terminal_size((WIDEST, 0)).columns, WIDEST)


def wrapped(text: str, width: int, indent: str = GAP) -> list[str]:
    """Wrap text at spaces, never inside a name or a line to paste. `indent` applies to all lines but the first."""
    joined = _CONFIG_LINE.sub(lambda match: match[0].replace(" ", "\0"), text)
    lines = wrap(joined, max(width, 1), subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
    return [line.replace("\0", " ") for line in lines]


def continued(command: str, width: int) -> str:
    """Wrap a long command with shell line continuations."""
    return command if len(command) <= width else " \\\n".join(wrapped(command, width - 2, 3 * GAP))


def table(rows: Sequence[tuple[str, ...]], width: int) -> Iterator[list[str]]:
    """Yield the lines of each row, heading first.

    Empty columns are omitted, and those that do not fit go below their row.
    """
    filled = [column for column in zip(*rows, strict=True) if any(column[1:])]
    sizes = [max(map(len, column)) + len(GAP) for column in filled]
    room = max(1, sum(end - len(GAP) <= width for end in accumulate(sizes)))
    for row in range(len(rows)):
        beside = "".join(column[row].ljust(size) for column, size in zip(filled, sizes[:room], strict=False))
        below = [_labelled(column[0], column[row]) for column in filled[room:] if row and column[row]]
        yield [beside.rstrip(), *wrapped(GAP + "; ".join(below), width)]


def _labelled(heading: str, cell: str) -> str:
    return f"{heading.lower()}: {cell}" if heading else cell
