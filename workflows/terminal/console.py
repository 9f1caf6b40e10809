"""What every command has in common: data on stdout, progress and errors on stderr, one exit code per ending."""

import functools
import json
import os
import sys
import traceback
from collections.abc import Callable
from enum import StrEnum
from typing import Annotated, Any, ParamSpec

import typer

from guards.exits import Exit
from guards.kube.errors import KubeError
from guards.text import printable
from workflows.terminal.problem import Problem as Problem
from workflows.terminal.program import as_typed

P = ParamSpec("P")


LONGEST_LINE = 8_192
"""Characters of one line on stderr: the summary of a run has as many bytes at most."""


class Output(StrEnum):
    """Forms of a result on stdout."""

    TABLE = "table"
    JSON = "json"
    YAML = "yaml"
    NAME = "name"


OutputOption = Annotated[Output, typer.Option("-o", "--output", help="Output format.")]


class Debug:
    """Whether errors show where they come from (--debug)."""

    on = False


def say(text: str, *, bold: bool = False) -> None:
    """A line about what happens, on stderr."""
    _tell(text, bold=bold)


def emit(document: Any, output: Output, *, table: str, name: str, verbatim: bool = False) -> None:
    """A result on stdout, in the form that was asked for. `table` and `name` are its two texts for people."""
    if output is Output.JSON:
        text = json.dumps(document, indent=2, ensure_ascii=False)
    elif output is Output.YAML:
        from workflows.yamls import plain as yamls

        text = yamls.dump(document).rstrip("\n")
    else:
        text = name if output is Output.NAME else table if verbatim else as_typed(table)
    if text:
        typer.echo(text, color=_colour())


def say_result(code: int, sentence: str, brake: tuple[str, ...] = ()) -> None:
    """The last word of a command that waited for a run, its brake on lines of its own, and the exit code."""
    colour = typer.colors.GREEN if code == 0 else typer.colors.RED
    _tell(f"{'done' if code == 0 else f'exit {code}'}: {sentence}", fg=colour)
    if brake:
        _tell("\n  ".join(["Brake: these commands pause the rollout, so that no replacement is created.", *brake]))
    raise typer.Exit(code)


def reported(command: Callable[P, None]) -> Callable[P, None]:
    """Every foreseen error of a command as one line and its exit code; a traceback is a bug (or --debug)."""

    @functools.wraps(command)
    def run(*args: P.args, **kwargs: P.kwargs) -> None:
        try:
            command(*args, **kwargs)
        except (Problem, KubeError) as error:
            if Debug.on:
                traceback.print_exception(error)
            _tell(f"error: {error}", fg=typer.colors.RED)
            raise typer.Exit(error.exit) from None
        except KeyboardInterrupt:
            say("interrupted")
            raise typer.Exit(Exit.CTRL_C) from None

    return run


def _tell(text: str, **style: Any) -> None:
    """On stderr. Much of it was written by others: nothing in it may move a terminal's cursor."""
    lines = (printable(line, LONGEST_LINE) for line in as_typed(text).split("\n"))
    # By itself typer would write past a screen that is redrawn, whose next picture then wipes the line out.
    typer.secho("\n".join(lines), file=sys.stderr, err=True, color=_colour(), **style)


def _colour() -> bool | None:
    """None: as the terminal can; typer itself does not know NO_COLOR (https://no-color.org)."""
    return False if os.environ.get("NO_COLOR") else None
