"""The result of one simulated run: the document that `rehearse -o json` prints and that all views are rendered from."""

from datetime import datetime

from pydantic import BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

from guards.core.history import Event
from workflows.rehearse.slots import Frame


class _Model(BaseModel):
    model_config = ConfigDict(frozen=True, alias_generator=to_camel, populate_by_name=True)


class Line(_Model):
    """One line of a step's log."""

    at: datetime
    elapsed: int
    """Whole simulated seconds since the first poll."""
    step: str
    text: str
    event: Event | None = Field(default=None, exclude=True)
    """The structured event that the workflow step recorded together with this log line, if any."""


class Worst(_Model):
    """The largest numbers of machines that were deleting, not Ready or down at once during a simulation.

    The numbers are for either the control plane or the workers. They include brief peaks between two polls of the
    simulated run.
    """

    deleting: int = 0
    not_ready: int = 0
    down: int = 0
    """The largest number of machines that were really out of service at the same time."""


class Copies(_Model):
    """The fewest complete copies that a simulated volume had, and how many it should have."""

    fewest: int
    wanted: int

    def __str__(self) -> str:
        return f"{self.fewest} of {self.wanted}" + ("" if self.fewest else ": the data is lost")


class Rehearsal(_Model):
    """The result of one simulated run."""

    scenario: str
    summary: str
    seed: int
    api: str
    enforce: bool = False
    exit: int
    decision: str
    sentence: str
    reason: str = ""
    """The simulated run's final status message, without the suggested commands for pausing the rollout."""
    commands: tuple[str, ...] = ()
    """Shell commands that pause the rollout."""
    simulated_seconds: int
    requests: int
    worst: dict[str, Worst]
    copies: Copies | None = None
    lines: list[Line]
    arguments: str = Field(exclude=True)
    """The `rehearse` arguments that reproduce this run, without the seed."""
    frames: tuple[Frame, ...] = Field(exclude=True)
    """The state of all servers at each change, for the table and chart views."""

    @property
    def arguments_with_seed(self) -> str:
        """The `rehearse` arguments that reproduce this run, including the seed."""
        return self.arguments + (f" --seed {self.seed}" if self.seed else "")
