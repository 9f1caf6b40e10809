"""Layout of text, tables and commands for a given width. Content is wrapped, never truncated."""

import re
import sys
from collections.abc import Iterator, Sequence
from itertools import accumulate, chain
from shutil import get_terminal_size
from textwrap import wrap

_COLUMN_GAP = "  "
_MAX_OUTPUT_WIDTH = 120  # longer lines are hard to read
_CONFIG_LINE = re.compile(r"`- \{[^`]*\}`")
"""Matches a line of YAML that a message asks the user to paste, such as `- {kind: rook, disks: wiped}`."""


def terminal_width() -> int:
    """Return the terminal's width. For a pipe it is unlimited, so that each item stays on one line."""
    return get_terminal_size().columns if sys.stdout.isatty() else sys.maxsize


def readable_width() -> int:
    """Return the terminal's width, but at most `_MAX_OUTPUT_WIDTH`, which is also the width for a pipe."""
    size = get_terminal_size((_MAX_OUTPUT_WIDTH, 0))  # the argument is the fallback size
    return min(size.columns, _MAX_OUTPUT_WIDTH)


def wrap_text(text: str, width: int, indent: str = _COLUMN_GAP) -> list[str]:
    """Wrap text at spaces, never inside a name or a line to paste. `indent` applies to all lines but the first."""
    # textwrap does not break at a NUL, so that stands in for the spaces of a line to paste.
    protected_text = _CONFIG_LINE.sub(lambda match: match[0].replace(" ", "\0"), text)
    lines = wrap(
        protected_text, max(width, 1), subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )
    return [line.replace("\0", " ") for line in lines]


def wrap_command(command: str, width: int) -> str:
    """Wrap a long command with shell line continuations."""
    if len(command) <= width:
        return command
    lines = wrap_text(command, width - len(" \\"), indent=3 * _COLUMN_GAP)
    return " \\\n".join(lines)


def format_table_rows(rows: Sequence[tuple[str, ...]], width: int) -> Iterator[list[str]]:
    """Yield the lines of each row, heading first.

    Empty columns are omitted. The cells of the columns that do not fit into `width` go below their row:

        NAME   PHASE
        cp-1   Running
          version: v1.36.1; age: 3d
    """
    columns = zip(*rows, strict=True)  # each begins with its heading
    used_columns = [column for column in columns if any(column[1:])]
    widths = [max(map(len, column)) + len(_COLUMN_GAP) for column in used_columns]
    fitting_count = _count_fitting_columns(widths, width)

    for row in range(len(rows)):
        line = ""
        overflow = []
        for position, column in enumerate(used_columns):
            heading, cell = column[0], column[row]
            if position < fitting_count:
                line += cell.ljust(widths[position])
            elif row > 0 and cell:
                overflow.append(f"{heading.lower()}: {cell}" if heading else cell)
        overflow_lines = wrap_text(_COLUMN_GAP + "; ".join(overflow), width)
        yield [line.rstrip(), *overflow_lines]


def _count_fitting_columns(widths_with_gap: list[int], width: int) -> int:
    fitting_count = sum(end - len(_COLUMN_GAP) <= width for end in accumulate(widths_with_gap))
    return max(1, fitting_count)  # the first column stays in its row, however wide


def format_table(rows: Sequence[tuple[str, ...]], width: int) -> list[str]:
    return list(chain.from_iterable(format_table_rows(rows, width)))
