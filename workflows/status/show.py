"""Output of a Status: redrawn in place on a terminal, or as a log in a pipe."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from guards.shared.sentences import UNLIMITED
from guards.shared.text import printable
from workflows.live.screen import COMMAND_STYLE, StyledLine, render_status
from workflows.live.unsupervised import adapt_notice_for_watch
from workflows.status.follow import describe_changes
from workflows.status.progress_log import ProgressLog
from workflows.terminal.layout import wrap_command
from workflows.terminal.program import with_invoked_name

if TYPE_CHECKING:
    from rich.console import Console
    from rich.text import Text

    from workflows.live.document import Status

PIPE_WIDTH_COLUMNS = 100
"""Output width in columns when there is no terminal."""
_COMMAND_INDENT = " " * len("00:00:00   ")


def print_status(status: "Status", console: "Console", *, wide: bool = False) -> None:
    """Print the status once."""
    show_lines(partial(render_status, status, wide=wide), console)


def show_lines(render: "Callable[[int], Iterable[StyledLine]]", console: "Console") -> None:
    """Print the styled lines that `render` returns for the console's width."""
    console.print(_rich_text(render, console), soft_wrap=True)


@contextmanager
def status_display(console: "Console", *, wide: bool = False) -> "Iterator[Callable[[Status], None]]":
    """Yield a function that shows each new status: redrawn on a terminal, otherwise as a log.

    The log has the machines and the waits that last, or with `wide` every change.
    """
    with _display(console, wide) as display:
        yield lambda status: display(_adapt_for_watch(status))


def _adapt_for_watch(status: "Status") -> "Status":
    notices = tuple(adapt_notice_for_watch(notice) for notice in status.insights)
    return status.model_copy(update={"insights": notices})


@contextmanager
def _display(console: "Console", wide: bool) -> "Iterator[Callable[[Status], None]]":
    """Yield the function that suits the console: a live screen, a log of every change, or a short progress log."""
    if _can_redraw(console):
        from rich.live import Live

        with Live(console=console, auto_refresh=False, vertical_overflow="visible") as live:

            def redraw(status: "Status") -> None:
                render = partial(_live_lines, status, wide)
                live.update(_rich_text(render, console), refresh=True)

            yield redraw
    elif wide:
        yield _change_printer(console, _timestamp_lines)
    else:
        yield partial(_print_log_entries, console, ProgressLog())


def _print_log_entries(console: "Console", log: ProgressLog, status: "Status") -> None:
    for entry in log.new_entries(status):
        lines = [_with_timestamp(status, entry.text)]
        for command in entry.commands:
            lines.append(_COMMAND_INDENT + with_invoked_name(printable(command, UNLIMITED)))
        print(*lines, sep="\n", file=console.file, flush=True)


def _timestamp_lines(status: "Status", lines: list[str]) -> Iterator[str]:
    return (_with_timestamp(status, line) for line in lines)


def _with_timestamp(status: "Status", line: str) -> str:
    return f"{status.looked_at:%H:%M:%S} {with_invoked_name(line)}"


def make_json_printer(console: "Console") -> "Callable[[Status], None]":
    """Return a function that prints the status as one line of JSON, the first time and after each change."""
    return _change_printer(console, lambda status, _: [status.model_dump_json(by_alias=True)])


def _change_printer(
    console: "Console", render: "Callable[[Status, list[str]], Iterable[str]]"
) -> "Callable[[Status], None]":
    """Return a function that prints `render(status, changes)` for the first status, and for each that differs."""
    before: Status | None = None

    def print_changes(status: "Status") -> None:
        nonlocal before
        change_lines = list(describe_changes(before, status))
        if change_lines or before is None:
            console.file.write("".join(f"{line}\n" for line in render(status, change_lines)))
            console.file.flush()
        before = status

    return print_changes


def _live_lines(status: "Status", wide: bool, width: int) -> Iterator[StyledLine]:
    """Yield the lines of the status screen, splitting each long shell command over several lines with backslashes.

    The live display cuts off lines that are wider than the terminal, which would make a command unusable.
    """
    for line, style in render_status(status, width, wide=wide):
        text = wrap_command(line, width) if style == COMMAND_STYLE else line
        yield text, style


def _can_redraw(console: "Console") -> bool:
    """Return whether the output is a real terminal that supports redrawing. FORCE_COLOR does not affect this."""
    return console.file.isatty() and not console.is_dumb_terminal


def _rich_text(render: "Callable[[int], Iterable[StyledLine]]", console: "Console") -> "Text":
    from rich.text import Text

    width = console.width if _can_redraw(console) else PIPE_WIDTH_COLUMNS
    lines = [Text(with_invoked_name(line), style) for line, style in render(width)]
    return Text("\n", overflow="fold").join(lines)
