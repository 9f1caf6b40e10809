"""The model of a notice that `status` shows: one condition that needs an operator's attention, with the commands to
run.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Any

from pydantic import BaseModel, ConfigDict, Field, model_validator

from guards.core.model import Snapshot
from guards.core.verdict import Finding
from guards.shared.cli_hints import cli_hint


class Level(StrEnum):
    ERROR = "error"
    WARNING = "warning"
    INFO = "info"


@dataclass(frozen=True, slots=True)
class Step:
    """One instruction of `explain`, and the commands that carry it out."""

    text: str
    commands: tuple[str, ...] = ()
    last_resort: bool = False
    """Whether it bypasses a safeguard or destroys a machine."""


class Insight(BaseModel):
    """A notice about a condition that needs an operator's attention.

    Its text does not change while the condition lasts.
    """

    model_config = ConfigDict(
        frozen=True, use_attribute_docstrings=True, json_schema_serialization_defaults_required=True
    )

    level: Level
    what: str
    rule: str = ""
    """ID of the rule that produced this notice; empty if there is none."""
    machine: str = ""
    """Name of the affected Machine, if any."""
    since: datetime | None = None
    impact: str = ""
    """The consequence for the rollout."""
    commands: tuple[str, ...] = ()
    """Commands to run next."""
    headline: str = Field(default="", exclude=True)
    """The first line of `explain` if this notice is the worst. The default is the beginning of `what`."""
    steps: tuple[Step, ...] = Field(default=(), exclude=True)
    """What `explain` advises. Their commands are the default of `commands`."""
    avoid: str = Field(default="", exclude=True)
    """What `explain` advises against."""
    details: tuple[str, ...] | None = Field(default=None, exclude=True)
    """The lines that `explain` prints instead of `what`."""

    @model_validator(mode="before")
    @classmethod
    def _with_commands(cls, given: dict[str, Any]) -> dict[str, Any]:
        return {"commands": tuple(command for step in given.get("steps", ()) for command in step.commands), **given}


def worst_first(found: Iterable[Insight]) -> tuple[Insight, ...]:
    return tuple(sorted(found, key=lambda insight: list(Level).index(insight.level)))


def ours(verb: str, snapshot: Snapshot, *flags: str) -> str:
    """Return a CLI command line that selects this Cluster explicitly, so that it works without a config file."""
    cluster = snapshot.cluster
    return cli_hint(verb, cluster.name, "" if cluster.namespace == "default" else cluster.namespace, *flags)


def whole(finding: Finding) -> str:
    return ": ".join(filter(None, (finding.subject, finding.text)))
