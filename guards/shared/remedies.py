"""Advice as data: what an operator can do about a finding, and what that can lose."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum


class Risk(StrEnum):
    """What a remedy can lose, in ascending order. The values are stored and appear in JSON."""

    NOTHING = "nothing"
    SAFEGUARDS = "safeguards"
    """It skips a hook, a soak time or a check, and destroys nothing by itself."""
    DATA = "data"
    """It can destroy the last copy of some data, or its loss is unknown."""
    QUORUM = "quorum"


@dataclass(frozen=True, slots=True)
class Step:
    """An instruction, and the command that carries it out. A step that is done by hand or in git has no command."""

    text: str
    command: str = ""


@dataclass(frozen=True, slots=True)
class Remedy:
    """One way out of a finding. Several remedies of a finding are alternatives."""

    text: str
    command: str
    loss: Risk
    first: tuple[Step, ...] = ()
    """The steps that must come before this one, in order."""

    @property
    def steps(self) -> tuple[Step, ...]:
        return (*self.first, Step(self.text, self.command))


def by_loss(remedies: Iterable[Remedy]) -> tuple[Remedy, ...]:
    """Return the remedies without repetitions, the least destructive first. Equal losses keep their order."""
    return tuple(sorted(dict.fromkeys(remedies), key=lambda remedy: list(Risk).index(remedy.loss)))
