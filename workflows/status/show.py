"""Output of a Status: redrawn in place on a terminal, or as a log in a pipe."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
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
    from rich.live import Live
    from rich.text import Text

    from workflows.live.document import Status

PIPE_WIDTH_COLUMNS = 100
"""Output width in columns when there is no terminal."""
_COMMAND_INDENT = " " * len("00:00:00   ")


def print_status(status: "Status", console: "Console", *, wide: bool = False) -> None:
    """Print the status once."""
    lines = render_status(status, _output_width(console), wide=wide)
    console.print(_rich_text(lines), soft_wrap=True)


def show_lines(render: "Callable[[int], Iterable[StyledLine]]", console: "Console") -> None:
    """Print the styled lines that `render` returns for the console's width."""
    lines = render(_output_width(console))
    console.print(_rich_text(lines), soft_wrap=True)


@contextmanager
def status_display(console: "Console", *, wide: bool = False) -> "Iterator[Callable[[Status], None]]":
    """Yield a function that shows each new status: redrawn on a terminal, otherwise as a log.

    The log has the machines and the waits that last, or with `wide` every change.
    """
    if _can_redraw(console):
        from rich.live import Live

        with Live(console=console, auto_refresh=False, vertical_overflow="visible") as live:
            yield _LiveScreen(console, live, wide).redraw
    elif wide:
        yield _ChangePrinter(console).print_text
    else:
        yield _ProgressPrinter(console).print_entries


def make_json_printer(console: "Console") -> "Callable[[Status], None]":
    """Return a function that prints the status as one line of JSON, the first time and after each change."""
    return _ChangePrinter(console).print_json


class _LiveScreen:
    def __init__(self, console: "Console", live: "Live", wide: bool) -> None:
        self._console = console
        self._live = live
        self._wide = wide

    def redraw(self, status: "Status") -> None:
        lines = _live_lines(_adapt_for_watch(status), self._wide, _output_width(self._console))
        self._live.update(_rich_text(lines), refresh=True)


class _ProgressPrinter:
    def __init__(self, console: "Console") -> None:
        self._console = console
        self._log = ProgressLog()

    def print_entries(self, status: "Status") -> None:
        status = _adapt_for_watch(status)
        for entry in self._log.new_entries(status):
            lines = [_with_timestamp(status, entry.text)]
            for command in entry.commands:
                lines.append(_COMMAND_INDENT + with_invoked_name(printable(command, UNLIMITED)))
            print(*lines, sep="\n", file=self._console.file, flush=True)


class _ChangePrinter:
    """Prints the first status, and each one that differs from the one before."""

    def __init__(self, console: "Console") -> None:
        self._console = console
        self._previous: Status | None = None

    def print_text(self, status: "Status") -> None:
        status = _adapt_for_watch(status)
        changes = list(describe_changes(self._previous, status))
        if changes or self._previous is None:
            self._write([_with_timestamp(status, change) for change in changes])
        self._previous = status

    def print_json(self, status: "Status") -> None:
        changes = list(describe_changes(self._previous, status))
        if changes or self._previous is None:
            self._write([status.model_dump_json(by_alias=True)])
        self._previous = status

    def _write(self, lines: list[str]) -> None:
        self._console.file.write("".join(f"{line}\n" for line in lines))
        self._console.file.flush()


def _adapt_for_watch(status: "Status") -> "Status":
    notices = tuple(adapt_notice_for_watch(notice) for notice in status.insights)
    return status.model_copy(update={"insights": notices})


def _with_timestamp(status: "Status", line: str) -> str:
    return f"{status.looked_at:%H:%M:%S} {with_invoked_name(line)}"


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


def _output_width(console: "Console") -> int:
    return console.width if _can_redraw(console) else PIPE_WIDTH_COLUMNS


def _rich_text(lines: Iterable[StyledLine]) -> "Text":
    from rich.text import Text

    texts = [Text(with_invoked_name(line), style) for line, style in lines]
    return Text("\n", overflow="fold").join(texts)
