"""Output and error handling for all commands: data on stdout, progress and errors on stderr, and exit codes."""

import functools
import json
import os
import sys
import traceback
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Any

import typer

from guards.exits import Exit
from guards.kube.errors import KubeError
from guards.shared.messages.layout import lay_out_error
from guards.shared.messages.remedies import Remedy, command_remedy
from guards.shared.messages.text import printable
from workflows.terminal.problem import CommandError
from workflows.terminal.program import with_invoked_name

if TYPE_CHECKING:
    from rich.console import Console

    from guards.core.verdict import Result


_MAX_LINE_CHARS = 8_192  # of a line on stderr; equals the byte limit of a run's summary


class OutputFormat(StrEnum):
    """Output formats for a result on stdout."""

    TABLE = "table"
    JSON = "json"
    YAML = "yaml"
    NAME = "name"


class StreamFormat(StrEnum):
    """Output formats for the commands that follow or explain a run."""

    TABLE = "table"
    WIDE = "wide"
    JSON = "json"


OutputOption = Annotated[OutputFormat, typer.Option("-o", "--output", help="Output format.")]


class Debug:
    """Global --debug switch: whether errors print a traceback."""

    enabled = False


def print_warnings(warnings: Iterable[str]) -> None:
    for warning in warnings:
        print_message(f"warning: {warning}")


def print_message(text: str, *, bold: bool = False) -> None:
    """Print a progress message to stderr."""
    _print_to_stderr(text, bold=bold)


def print_advice(cause: str, *remedies: Remedy) -> None:
    """Print a message and its next step to stderr."""
    print_message("\n".join(lay_out_error(cause, remedies)))


def print_output(document: object, output: OutputFormat, *, table: str, name: str, verbatim: bool = False) -> None:
    """Print a result to stdout in the format that `output` selects.

    JSON and YAML are generated from `document`. For the table and name formats, the text in `table` or `name` is
    printed. Commands in the table get the program name that the user has typed, unless `verbatim` is set.
    """
    if output is OutputFormat.JSON:
        text = json.dumps(document, indent=2, ensure_ascii=False)
    elif output is OutputFormat.YAML:
        from workflows.yamls import plain as yamls

        text = yamls.dump(document).rstrip("\n")
    elif output is OutputFormat.NAME:
        text = name
    elif verbatim:
        text = table
    else:
        text = with_invoked_name(table)
    if text:
        typer.echo(text, color=_colour_override())


def exit_with_run_result(result: Result, lines: Sequence[str]) -> None:
    """Print how the run has ended to stderr, and exit with its code. `lines` describe a failure, if they are known."""
    from guards.output.ending import format_ending

    if result.exit is Exit.DONE:
        _print_to_stderr(f"done: {result.sentence}", fg=typer.colors.GREEN)
    else:
        _print_failure(lines or format_ending(result))
    raise typer.Exit(result.exit)


def _print_failure(lines: Sequence[str]) -> None:
    _print_to_stderr(lines[0], fg=typer.colors.RED, bold=True)
    for line in lines[1:]:
        _print_to_stderr(line)


def colour_lines(lines: Iterable[tuple[str, str]]) -> str:
    """Join pairs of a line and its colour into one text. An empty colour is the terminal's default."""
    return "\n".join(typer.style(text, fg=colour or None) for text, colour in lines)


def create_console(*, stderr: bool = False) -> Console:
    from rich.console import Console

    return Console(stderr=stderr, highlight=False)


@contextmanager
def detach_on_interrupt() -> Iterator[None]:
    """On Ctrl-C, exit with a note that the run continues."""
    try:
        yield
    except KeyboardInterrupt:
        print_advice("interrupted; the run continues", command_remedy("capi-rollout watch"))
        raise typer.Exit(Exit.CTRL_C) from None


def handle_command_errors[**P](command: Callable[P, None]) -> Callable[P, None]:
    """Decorate a command to print an expected error with its next step, and exit with its code.

    A traceback appears only for a bug, or with --debug.
    """

    @functools.wraps(command)
    def run(*args: P.args, **kwargs: P.kwargs) -> None:
        try:
            command(*args, **kwargs)
        except (CommandError, KubeError) as error:
            if Debug.enabled:
                traceback.print_exception(error)
            if isinstance(error, KubeError):
                _print_failure(lay_out_error(f"error: {error.cause}", error.remedies))
            else:
                _print_failure(error.lines())
            raise typer.Exit(error.exit) from None
        except KeyboardInterrupt:
            print_message("interrupted")
            raise typer.Exit(Exit.CTRL_C) from None

    return run


def _print_to_stderr(text: str, **style: Any) -> None:
    """Print text to stderr without control characters, because much of it comes from untrusted sources."""
    lines = (printable(line, _MAX_LINE_CHARS) for line in with_invoked_name(text).split("\n"))
    # Without `file`, typer bypasses a live display, whose next redraw then erases the line.
    typer.secho("\n".join(lines), file=sys.stderr, err=True, color=_colour_override(), **style)


def _colour_override() -> bool | None:
    """Return False if NO_COLOR is set, else None to auto-detect. Typer ignores NO_COLOR (https://no-color.org)."""
    return False if os.environ.get("NO_COLOR") else None
