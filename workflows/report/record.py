"""What `report -o json` prints, and what its other forms are made of. Times are those of the run's own log."""

from datetime import datetime, timedelta

from guards.core.history import State
from workflows.status.base_document import Document
from workflows.status.document import RunStatus


class Span(Document):
    """One place for a machine, as long as nothing changes there."""

    state: State
    machine: str
    """The one that is there, or was there last."""
    waits_for: str
    """Mostly in Cluster API's words; "" = unknown."""
    since: datetime
    until: datetime

    @property
    def time(self) -> timedelta:
        return self.until - self.since


class Slot(Document):
    """A place whose machine has been replaced, or was down."""

    scope: str
    """`cluster` in runs of earlier releases where both scopes shared one budget."""
    spans: tuple[Span, ...]

    @property
    def was(self) -> str:
        """The machine in it when the run began; "" = nothing tells."""
        return "" if self.spans[0].state is State.STARTING else self.spans[0].machine

    @property
    def now(self) -> str:
        """The latest machine in it; the same one where none has come in its place."""
        return self.spans[-1].machine

    @property
    def is_ready(self) -> bool:
        return self.spans[-1].state is State.READY

    @property
    def away(self) -> tuple[Span, ...]:
        """While no machine there was seen to be Ready."""
        return tuple(span for span in self.spans if span.state is not State.READY)

    @property
    def down(self) -> timedelta:
        return sum((span.time for span in self.away if span.state is not State.UNSEEN), timedelta(0))

    @property
    def is_replaced(self) -> bool:
        return self.was != self.now and self.is_ready


class Mark(Document):
    """Something that was worth saying on the way."""

    at: datetime
    what: str
    rule: str = ""
    """Its name in docs/operate.md."""
    grave: bool = False
    """The run has ended because of it."""


class Permit(Document):
    """A permit that enforce mode granted or revoked."""

    at: datetime
    granted: bool
    kind: str
    name: str
    floor: int | None
    """MachineSet only: the replicas that it may shrink to."""


class Replacement(Document):
    """A replacement that was open during the run."""

    name: str
    pool: str
    cause: str
    successor: str
    """Empty if none was recorded."""
    opened_at: datetime | None
    """When the run saw its machine depart; None if an earlier run did, or if the event is lost."""
    closed_at: datetime | None
    """None if it was left open or closed by hand, or if the event is lost."""
    left_open: bool = False


class Step(Document):
    name: str
    began_at: datetime
    ended_at: datetime
    attempts: int
    """Pods: more than one where a machine took the first one with it."""


class Line(Document):
    at: datetime | None
    """None = it stands for lines that are missing."""
    step: str
    text: str


class Report(Document):
    """One run that has ended."""

    cluster: str
    namespace: str
    run: RunStatus
    began_at: datetime
    """When its first step began; before that it was queued."""
    ended_at: datetime
    steps: tuple[Step, ...]
    slots: tuple[Slot, ...]
    marks: tuple[Mark, ...]
    missing: tuple[str, ...]
    """What is not known any more, and why."""
    log: tuple[Line, ...]
    """For reading only: nothing else is derived from it."""
    permits: tuple[Permit, ...] = ()
    replacements: tuple[Replacement, ...] = ()

    @property
    def replaced(self) -> int | None:
        return self.run.replaced
