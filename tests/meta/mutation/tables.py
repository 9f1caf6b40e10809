"""Readers of modules.toml (which modules to mutate, and their tests) and survivors.txt (mutants that may survive)."""

import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).parent
ROOT = HERE.parents[2]


@dataclass(frozen=True, slots=True)
class Module:
    """A module and the tests that must kill its mutants.

    All mutants are tried if `whole` is set, otherwise a sample.
    """

    path: str
    tests: tuple[str, ...]
    whole: bool


@dataclass(frozen=True, slots=True)
class Change:
    """The lines that a mutant removes and adds, without indentation."""

    old: tuple[str, ...]
    new: tuple[str, ...]

    def __str__(self) -> str:
        return "\n".join([*(f"- {line}" for line in self.old), *(f"+ {line}" for line in self.new)])


def modules() -> list[Module]:
    tables = tomllib.loads((HERE / "modules.toml").read_text())
    return [
        Module(path, tuple(f"tests/{name}" for name in tests), whole=table == "whole")
        for table, rows in tables.items()
        for path, tests in rows.items()
    ]


def change_of(diff: str) -> Change:
    """Parse a Change from a unified diff or an entry of survivors.txt."""
    lines = [line for line in diff.splitlines() if not line.startswith(("---", "+++"))]
    return Change(
        tuple(line[1:].strip() for line in lines if line.startswith("-")),
        tuple(line[1:].strip() for line in lines if line.startswith("+")),
    )


def survivors(module: str) -> Iterator[Change]:
    """Yield the mutants of a module that survivors.txt allows. An entry without a reason is ignored."""
    for block in (HERE / "survivors.txt").read_text().split("\n\n"):
        path, *rest = [line for line in block.strip().splitlines() if not line.startswith("#")] or [""]
        if path == module and any(not line.startswith(("-", "+")) for line in rest):
            yield change_of("\n".join(rest))
