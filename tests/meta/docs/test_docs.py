"""The docs are accurate: commands parse, and every rule and exit code is explained. scripts/site checks the links."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
import typer

from guards.exits import Exit
from guards.shared.rules import GATE, PRECONDITIONS, RULES
from workflows.cli import app

ROOT = Path(__file__).parents[3]
PAGES = [*sorted(ROOT.glob("*.md")), *sorted(ROOT.glob("docs/*.md")), *sorted(ROOT.glob("ci/**/*.md"))]
STUBS = [page for page in sorted(ROOT.glob("docs/*.md")) if page.read_text(encoding="utf-8").startswith("Moved to ")]
MANUAL = [page for page in sorted(ROOT.glob("docs/*.md")) if page not in STUBS]
COMMAND = re.compile(
    r"(?:python (?:-P )?-m workflows|(?:^ *|`|&& |run: )capi-rollout) ([a-z](?:\"[^\"\n]*\"|[^`#|&>\"\n])*)",
    re.MULTILINE,
)
COMMANDS = typer.main.get_command(app).commands  # type: ignore[attr-defined]
LONGEST = 6
"""The maximum number of lines that explain one rule, so that an on-call operator can read them quickly."""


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


def sections() -> dict[str, list[str]]:
    """Return the lines of each section of the manual that explains one rule or exit code, by title."""
    text = "".join((ROOT / "docs" / name).read_text(encoding="utf-8") for name in ("rules.md", "troubleshooting.md"))
    parts = re.split(r"^###? ", text, flags=re.MULTILINE)
    titled = (part.splitlines() for part in parts)
    return {title: [line for line in lines if line] for title, *lines in titled if re.match(r"\[|exit code ", title)}


def test_every_rule_and_every_exit_code_is_explained_in_a_few_lines() -> None:
    found = sections()
    assert found.keys() == {f"[{rule}]" for rule in RULES.keys() - GATE.keys() - PRECONDITIONS.keys()} | {
        f"exit code {int(code)}" for code in Exit if code
    }
    assert [title for title, lines in found.items() if not 1 <= len(lines) <= LONGEST] == []
