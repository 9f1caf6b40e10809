"""Output of a Status: redrawn in place on a terminal, or as a log in a pipe."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from guards.shared.sentences import UNLIMITED
from guards.shared.text import printable
from workflows.live.screen import COMMAND, Styled, screen
from workflows.live.unsupervised import for_watch
from workflows.status.follow import changes
from workflows.status.progress_log import ProgressLog
from workflows.terminal.layout import continued
from workflows.terminal.program import as_typed

if TYPE_CHECKING:
    from rich.console import Console
    from rich.text import Text

    from workflows.live.document import Status

PIPE = 100
"""Output width in columns when there is no terminal."""
_COMMAND_INDENT = " " * len("00:00:00   ")


def show(status: "Status", console: "Console", *, wide: bool = False) -> None:
    """Print the status once."""
    show_lines(partial(screen, status, wide=wide), console)


def show_lines(render: "Callable[[int], Iterable[Styled]]", console: "Console") -> None:
    """Print the styled lines that `render` returns for the console's width."""
    console.print(_rich_text(render, console), soft_wrap=True)


@contextmanager
def shown(console: "Console", *, wide: bool = False) -> "Iterator[Callable[[Status], None]]":
    """Yield a function that shows each new status: redrawn on a terminal, otherwise as a log.

    The log has the machines and the waits that last, or with `wide` every change.
    """
    with _display(console, wide) as display:
        yield lambda status: display(_adapt_for_watch(status))


def _adapt_for_watch(status: "Status") -> "Status":
    notices = tuple(for_watch(notice) for notice in status.insights)
    return status.model_copy(update={"insights": notices})


@contextmanager
def _display(console: "Console", wide: bool) -> "Iterator[Callable[[Status], None]]":
    """Yield the function that suits the console: a live screen, a log of every change, or a short progress log."""
    if _can_redraw(console):
        from rich.live import Live

        with Live(console=console, auto_refresh=False, vertical_overflow="visible") as live:
            yield lambda status: live.update(_rich_text(partial(_live_lines, status, wide), console), refresh=True)
        return
    if wide:
        yield _change_printer(console, _timestamp_lines)
    else:
        yield partial(_print_log_entries, console, ProgressLog())


def _print_log_entries(console: "Console", log: ProgressLog, status: "Status") -> None:
    for entry in log.entries(status):
        lines = [_with_timestamp(status, entry.text)]
        for command in entry.commands:
            lines.append(_COMMAND_INDENT + as_typed(printable(command, UNLIMITED)))
        print(*lines, sep="\n", file=console.file, flush=True)


def _timestamp_lines(status: "Status", lines: list[str]) -> Iterator[str]:
    return (_with_timestamp(status, line) for line in lines)


def _with_timestamp(status: "Status", line: str) -> str:
    return f"{status.looked_at:%H:%M:%S} {as_typed(line)}"


def as_json(console: "Console") -> "Callable[[Status], None]":
    """Return a function that prints the status as one line of JSON, the first time and after each change."""
    return _change_printer(console, lambda status, _: [status.model_dump_json(by_alias=True)])


def _change_printer(
    console: "Console", render: "Callable[[Status, list[str]], Iterable[str]]"
) -> "Callable[[Status], None]":
    """Return a function that prints `render(status, changes)` for the first status, and for each that differs."""
    before: Status | None = None

    def print_changes(status: "Status") -> None:
        nonlocal before
        change_lines = list(changes(before, status))
        if change_lines or before is None:
            console.file.write("".join(f"{line}\n" for line in render(status, change_lines)))
            console.file.flush()
        before = status

    return print_changes


def _live_lines(status: "Status", wide: bool, width: int) -> Iterator[Styled]:
    """Yield the lines of the status screen, splitting each long shell command over several lines with backslashes.

    The live display cuts off lines that are wider than the terminal, which would make a command unusable.
    """
    for line, style in screen(status, width, wide=wide):
        text = continued(line, width) if style == COMMAND else line
        yield text, style


def _can_redraw(console: "Console") -> bool:
    """Return whether the output is a real terminal that supports redrawing. FORCE_COLOR does not affect this."""
    return console.file.isatty() and not console.is_dumb_terminal


def _rich_text(render: "Callable[[int], Iterable[Styled]]", console: "Console") -> "Text":
    from rich.text import Text

    width = console.width if _can_redraw(console) else PIPE
    return Text("\n", overflow="fold").join(Text(as_typed(line), style) for line, style in render(width))
