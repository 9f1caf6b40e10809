"""The typed events that a step records. Field names are the JSON keys: add fields with defaults, never rename one."""

from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum
from typing import ClassVar, cast

from guards.core.permits import Permit
from guards.core.verdict import Finding
from guards.shared.messages.rules import RuleId


class MachineState(StrEnum):
    """The state of a Machine at one poll."""

    READY = "Ready"
    DELETING = "deleting"
    ABSENT = "absent"
    STARTING = "starting"
    """The Machine is new and has not been Ready yet."""
    DOWN = "not Ready"
    UNSEEN = "not seen"
    """The workload cluster is unreachable, so the state is unknown."""


@dataclass(frozen=True, slots=True)
class StepStarted:
    """The event that marks the first poll of a step, or of a retry of that step.

    That poll also records an event for each machine that is not Ready. Every other machine that existed then was Ready.
    """

    type: ClassVar[str] = "start"
    at: datetime


@dataclass(frozen=True, slots=True)
class MachineChanged:
    """A Machine changed its state."""

    type: ClassVar[str] = "machine"
    at: datetime
    machine: str
    state: MachineState
    scope: str
    pool: str | None = None  # empty for an orphaned Machine, None if unknown
    created: datetime | None = None
    """The Machine's creation time.

    It is repeated in the event that first reports the Machine as Ready, so that the startup time is known even if
    earlier events were lost.
    """
    ready: datetime | None = None  # when the Machine became Ready


@dataclass(frozen=True, slots=True)
class MachineWaiting:
    """An entry in the run's event log that gives the reason why a Machine is unavailable.

    The reason applies until a later entry changes the Machine's state or gives another reason.
    """

    type: ClassVar[str] = "waiting"
    at: datetime
    machine: str
    reason: str


@dataclass(frozen=True, slots=True)
class FindingReported:
    """An event in a run's history: a rule from docs/rules.md, such as G2, logged a message."""

    type: ClassVar[str] = "finding"
    at: datetime
    rule: str
    message: str
    subject: str = ""
    rebooted: str = ""  # the Machine whose freed host the run has rebooted, if the message reports that

    @property
    def is_action(self) -> bool:
        """Whether it reports a reboot or a deletion by the run."""
        return bool(self.rebooted) or self.rule == "act"

    @property
    def finding(self) -> Finding:
        return Finding(cast("RuleId", self.rule), self.message, self.subject)


@dataclass(frozen=True, slots=True)
class PermitChanged:
    """A run granted or revoked a permit."""

    type: ClassVar[str] = "permit"
    at: datetime
    granted: bool
    kind: str
    name: str
    floor: int | None = None  # the replicas to which a MachineSet may be lowered; None in a permit for a Machine

    @property
    def finding(self) -> Finding:
        permit = Permit(self.kind, self.name, uid="", min_replicas=self.floor)
        change = "granted" if self.granted else "revoked"
        return Finding("permit", f"{change}: {permit}")


@dataclass(frozen=True, slots=True)
class ReplacementChanged:
    """An event for a machine replacement that started or finished in a gated run."""

    type: ClassVar[str] = "replacement"
    at: datetime
    open: bool  # True if the replacement has started, False if it has finished
    name: str
    pool: str
    cause: str
    successor: str = ""

    @property
    def finding(self) -> Finding:
        state = f"opened ({self.cause})" if self.open else "closed"
        text = f"{state}: replacement of {self.name}"
        # The names are equal after an in-place update, or if the old Machine is unknown.
        if self.successor and self.successor != self.name:
            text += f" by {self.successor}"
        return Finding("replacement", text)


@dataclass(frozen=True, slots=True)
class EventsDropped:
    """Events of one type were dropped from this time on to keep the output within its limit."""

    type: ClassVar[str] = "dropped"
    at: datetime
    of: str  # the `type` of the dropped events
    count: int


@dataclass(frozen=True, slots=True)
class Ended:
    """The last event of a step's attempt, with its exit code and status message."""

    type: ClassVar[str] = "end"
    at: datetime
    exit: int
    message: str
    commands: tuple[str, ...] = ()
    rule: str = ""  # the ID that the final status message cites, such as `G2`; the last one if it cites several
    replaced: int | None = None
    """The number of machines replaced in the run so far.

    None if the step's pod ended before it began to monitor the rollout.
    """
    updated: int | None = None  # the machines updated in place in the run so far; None if there are none
    causes: tuple[Finding, ...] = field(default=(), compare=False)
    """The findings for which the step failed, with their remedies. Can be empty."""
    label: str = field(default="", compare=False)
    """The kind of failure with which the message begins, such as `refused`. Often empty."""


Event = (
    StepStarted
    | MachineChanged
    | MachineWaiting
    | FindingReported
    | PermitChanged
    | ReplacementChanged
    | EventsDropped
    | Ended
)
