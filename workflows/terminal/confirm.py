"""Ask the operator before a command changes something."""

import sys

import typer

from guards.exits import Exit
from workflows.terminal.problem import CommandError


def confirm(*, yes: bool) -> None:
    """Raise `CommandError` unless the operator agrees, or has passed --yes."""
    if yes:
        return
    if not is_interactive():
        raise CommandError(Exit.USAGE, "cannot ask for confirmation: stdin is not a terminal. Next: rerun with --yes")
    if not typer.confirm("Continue?", err=True):
        raise CommandError(Exit.REFUSED, "nothing was changed")


def is_interactive() -> bool:
    return bool(sys.stdin and sys.stdin.isatty())


def print_and_confirm(text: str, yes: bool) -> None:
    """Print what a command is about to do, and raise `CommandError` unless the operator agrees."""
    typer.echo(text)
    confirm(yes=yes)
