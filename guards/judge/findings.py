"""The output of the rules, and the form of a rule."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import StrEnum

from guards.judge.successor import Part, Successor
from guards.shared.located import Node
from guards.shared.rules import RuleId


class Level(StrEnum):
    ERROR = "error"
    """The new machine cannot work. Every command refuses, unless it is waived."""
    UNKNOWN = "unknown"
    """The inputs are at hand, but give no verdict. A run withholds permits; the other commands warn."""
    WARNING = "warning"
    """A guess. It holds nothing."""
    NOT_CHECKED = "not checked"
    """The command lacks an input. It holds nothing."""


@dataclass(frozen=True, slots=True)
class Finding:
    level: Level
    of: Part
    """The object to correct. Commands put its name before the text."""
    at: Node
    """The value to correct, for its file and line."""
    text: str
    """The cause and the fix. It reaches logs and notifications, so it quotes nothing that may be secret."""
    name: str = ""
    """The NAME of the waiver `RULE/NAME`. By default it is the name of `of`."""

    @property
    def waiver(self) -> str:
        return self.name or self.of.name


@dataclass(frozen=True, slots=True)
class Rule:
    find: Callable[[Successor], Iterable[Finding]]
    precondition: RuleId
    """The id under which a run reports the rule, and by which it is waived in every command."""
    in_verify: str = ""
    """The id under which `verify` and `plan --git` report it, if that is another one."""

    @property
    def name(self) -> str:
        return self.find.__name__
