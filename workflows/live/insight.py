"""The model of a notice that `status` shows: one condition that needs an operator's attention, with the commands to
run.
"""

from collections.abc import Iterable
from datetime import datetime
from enum import StrEnum

from pydantic import BaseModel, ConfigDict, Field

from guards.core.model import Snapshot
from guards.core.verdict import Finding
from guards.shared.cli_hints import cli_hint


class Level(StrEnum):
    ERROR = "error"
    WARNING = "warning"
    INFO = "info"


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
    logged: bool = Field(default=False, exclude=True)
    """True if the run's own status message already reports this condition, so it need not be shown twice."""


def worst_first(found: Iterable[Insight]) -> tuple[Insight, ...]:
    return tuple(sorted(found, key=lambda insight: list(Level).index(insight.level)))


def ours(verb: str, snapshot: Snapshot, *flags: str) -> str:
    """Return a CLI command line that selects this Cluster explicitly, so that it works without a config file."""
    cluster = snapshot.cluster
    return cli_hint(verb, cluster.name, "" if cluster.namespace == "default" else cluster.namespace, *flags)


def whole(finding: Finding) -> str:
    return ": ".join(filter(None, (finding.subject, finding.text)))
