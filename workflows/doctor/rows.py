"""A row of `doctor`'s output: a check's result, and the command to run if it did not pass."""

from dataclasses import dataclass
from enum import StrEnum


class Mark(StrEnum):
    GOOD = "good"
    BAD = "bad"
    UNKNOWN = "unknown"
    """The check could not be made, or there is nothing to check yet. It never counts as a pass."""


@dataclass(frozen=True, slots=True)
class Row:
    mark: Mark
    seen: str
    next: str = ""
    """The command that the user should run to fix or inspect the problem.

    If empty, the check's default inspection command is shown.
    """


def good(seen: str) -> Row:
    return Row(Mark.GOOD, seen)


def bad(seen: str, next: str = "") -> Row:
    return Row(Mark.BAD, seen, next)


def unknown(seen: str, next: str = "") -> Row:
    return Row(Mark.UNKNOWN, seen, next)
