"""The timing table has a row for every command and every public function."""

import inspect
from collections.abc import Iterator
from typing import Any

import pytest
import typer

import guards
import workflows
from tests.meta.bench.interfaces.commands import COMMANDS
from tests.meta.bench.interfaces.functions import CALLS
from workflows.cli import app


def command_words(group: Any) -> Iterator[list[str]]:
    for name, command in group.commands.items():
        if hasattr(command, "commands"):
            yield from ([name, *words] for words in command_words(command))
        else:
            yield [name]


def test_every_command_has_a_row() -> None:
    commands = list(command_words(typer.main.get_command(app)))
    assert ["gate", "open"] in commands
    assert [words for words in commands if not any(row.words[: len(words)] == words for row in COMMANDS)] == []


@pytest.mark.parametrize("package", [guards, workflows])
def test_every_public_function_has_a_row(package: Any) -> None:
    names = {f"{package.__name__}.{name}" for name in package.__all__ if inspect.isfunction(getattr(package, name))}
    assert names
    assert names <= CALLS.keys()
