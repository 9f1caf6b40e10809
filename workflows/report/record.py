"""The data model of a run's report. `report -o json` prints it, and all other output formats are rendered from it.

Its times come from the run's own log.
"""

from datetime import datetime, timedelta

from pydantic import Field

from guards.core.history import MachineState
from guards.core.verdict import Finding
from guards.shared.messages.remedies import Remedy
from workflows.live.base_document import Document
from workflows.live.hook_log import HookLog
from workflows.live.output.document import RunStatus


class Span(Document):
    """A period during which one replica of a pool stayed in the same state.

    A replica is one position in the pool: first the original machine, then each machine that replaces it.
    """

    state: MachineState
    machine: str
    """The name of the Machine that served as this replica of the pool during the period.

    If the replica had no Machine at the time, this is the name of its previous one.
    """
    waits_for: str
    """The reason for waiting, usually a message from Cluster API. Empty if unknown."""
    since: datetime
    until: datetime

    @property
    def duration(self) -> timedelta:
        return self.until - self.since


class Slot(Document):
    """The history of one replica of a pool during the run.

    It covers a machine that was down or replaced, and the machines that replaced it.
    """

    scope: str
    """The part of the cluster that this replica belongs to: `control-plane` or `workers`.

    For a run of an earlier release, it is `cluster` if both parts shared one unavailability budget.
    """
    spans: tuple[Span, ...]

    @property
    def original_machine(self) -> str:
        """The name of the original Machine of this replica, which existed when the run began. Empty if unknown."""
        first_span = self.spans[0]
        if first_span.state is MachineState.STARTING:
            return ""  # the run saw only the new machine
        return first_span.machine

    @property
    def latest_machine(self) -> str:
        """The name of the latest Machine of this replica. This is the original Machine if it was not replaced."""
        return self.spans[-1].machine

    @property
    def is_ready(self) -> bool:
        return self.spans[-1].state is MachineState.READY

    @property
    def unavailable_spans(self) -> tuple[Span, ...]:
        """The periods during which neither the old machine nor its replacement was known to be Ready."""
        return tuple(span for span in self.spans if span.state is not MachineState.READY)

    @property
    def downtime(self) -> timedelta:
        """The total time that the replica was unavailable, without the periods in which its state was unknown."""
        total = timedelta(0)
        for span in self.unavailable_spans:
            if span.state is not MachineState.UNSEEN:
                total += span.duration
        return total

    @property
    def is_replaced(self) -> bool:
        return self.original_machine != self.latest_machine and self.is_ready


class Mark(Document):
    """A notable event on the run's timeline."""

    at: datetime
    what: str
    rule: str = ""
    """The ID of the rule that reported the event, as in docs/rules.md. Empty if none."""
    grave: bool = False
    """True if this timeline event is a failure that ended a Workflow step."""
    rebooted: str = Field(default="", exclude=True)
    """The Machine whose freed host the run has rebooted, if the event reports that."""


class Delay(Document):
    """A period of the run in which no machine was being replaced, and what the run waited for."""

    since: datetime
    until: datetime
    rule: str
    """The ID of the rule that held the rollout, as in docs/rules.md. Empty if none."""
    what: str

    @property
    def duration(self) -> timedelta:
        return self.until - self.since


class Permit(Document):
    """A permit that a run granted or revoked."""

    at: datetime
    granted: bool
    kind: str
    name: str
    floor: int | None
    """For a MachineSet, the lowest replica count that the permit allows. Otherwise None."""


class Replacement(Document):
    """A machine replacement that was in progress at some time during the run."""

    name: str
    pool: str
    cause: str
    successor: str
    """The name of the new Machine. Empty if none was recorded."""
    opened_at: datetime | None
    """The time when the run saw the old machine's removal begin.

    None if it began during an earlier run, or if the run's event for it was lost.
    """
    closed_at: datetime | None
    """The time when the replacement finished.

    None if it was still unfinished when the run ended, if an operator removed its record, or if the event was lost.
    """
    left_open: bool = False


class Step(Document):
    name: str
    began_at: datetime
    ended_at: datetime
    attempts: int
    """The number of pods that ran the step. More than one if a pod was lost, for example with its machine."""


class Line(Document):
    at: datetime | None
    """The line's time. None if it is a placeholder for omitted lines."""
    step: str
    text: str


class Report(Document):
    """The report of one finished run."""

    cluster: str
    namespace: str
    run: RunStatus
    began_at: datetime
    """The time when the run's first step began. Until then the run was queued."""
    ended_at: datetime
    steps: tuple[Step, ...]
    slots: tuple[Slot, ...]
    marks: tuple[Mark, ...]
    missing: tuple[str, ...]
    """Descriptions of the run data that the report lacks because it was lost or unreadable, each with the reason."""
    log: tuple[Line, ...]
    """The steps' log, for display only. Nothing else in the report is derived from it."""
    permits: tuple[Permit, ...] = ()
    replacements: tuple[Replacement, ...] = ()
    delays: tuple[Delay, ...] = ()
    """The waits that cost time, oldest first."""
    related_run: RunStatus | None = None
    """For a failed rollout, the latest run since, which has ended in its preflight. For that run, the rollout."""
    causes: tuple[Finding, ...] = Field(default=(), exclude=True)
    """The findings for which the run failed, with their remedies. In JSON they are part of `run.reason`."""
    outdated_remedies: tuple[Remedy, ...] = Field(default=(), exclude=True)
    """The last resorts among those remedies that could hit the wrong machine or disk by now."""
    label: str = Field(default="", exclude=True)
    """The kind of failure, such as `refused`. Often empty."""
    hook_log: HookLog | None = Field(default=None, exclude=True)
    """The end of the log of the hook at which the run failed. None if there is none, or if it was not asked for."""

    @property
    def replaced(self) -> int | None:
        """The number of machines that the run replaced. None if unknown."""
        return self.run.replaced
