"""The commands in the docs parse. scripts/site checks the links."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
import typer

from workflows.cli import app

ROOT = Path(__file__).parents[3]
PAGES = [*sorted(ROOT.glob("*.md")), *sorted(ROOT.glob("docs/*.md")), *sorted(ROOT.glob("ci/**/*.md"))]
MANUAL = [page for page in sorted(ROOT.glob("docs/*.md")) if page.name != "README.md"]
COMMAND = re.compile(
    r"(?:python (?:-P )?-m workflows|(?:^ *|`|&& |run: )capi-rollout) ([a-z](?:\"[^\"\n]*\"|[^`#|&>\"\n])*)",
    re.MULTILINE,
)
COMMANDS = typer.main.get_command(app).commands  # type: ignore[attr-defined]


def commands() -> Iterator[str]:
    """Yield the arguments of every `capi-rollout` and `python -m workflows` command, in blocks and inline."""
    for page in PAGES:
        yield from COMMAND.findall(page.read_text(encoding="utf-8"))


@pytest.mark.parametrize("command", sorted({command.strip() for command in commands()}))
def test_documented_commands_are_accepted_by_the_cli_parser(command: str) -> None:
    """Parse the command's name, flags and value types without running it."""
    name, *words = shlex.split(command)
    found = COMMANDS[name]
    if words and hasattr(found, "commands"):
        found = found.commands[words.pop(0)]
    found.make_context(name, words)
