"""A schedule: a handover, and the faults to place in it."""

from dataclasses import dataclass, replace

LATE_WRITE, CACHE_DELAY = 34, 6
"""What docs/design/safety.md assumes, in seconds: how late a write is stored, and how stale the policy's cache is."""


@dataclass(frozen=True, slots=True)
class Handover:
    """Two machines that go one after the other. The controller leaves the first permit unused until it is renewed."""

    scope: str
    provider: str

    def __str__(self) -> str:
        return f"{self.scope}/{self.provider}"


@dataclass(frozen=True, slots=True)
class Point:
    """A place for a fault: the API server has handled a request, and the pod has not seen the answer yet.

    While a fault lasts there may be no request, so there is also a point shortly before its end.
    """

    name: str
    """Such as `list Machine`, `probe`, `grant`, `renewal` or `end of stall`."""
    has_permit: bool
    """Whether a controller could use a permit."""

    @property
    def is_request(self) -> bool:
        return not self.name.startswith("end of")

    @property
    def changes_permits(self) -> bool:
        return self.name in ("grant", "renewal", "revocation", "tie")

    @property
    def is_write(self) -> bool:
        return self.changes_permits or self.name.startswith("update")


@dataclass(frozen=True, slots=True)
class Fault:
    kind: str
    """The name of a method of `injector.Injector`."""
    value: float | str
    """The delay in seconds, or the target."""

    def __str__(self) -> str:
        return f"{self.kind}={self.value:g}" if isinstance(self.value, float | int) else f"{self.kind}={self.value}"

    @property
    def is_assumed(self) -> bool:
        """Whether the fault stays within the protocol's assumptions."""
        if self.kind in ("late-write", "late-removal"):
            return self.value <= LATE_WRITE
        return self.kind != "stale-cache" or self.value <= CACHE_DELAY

    def fits(self, point: Point) -> bool:
        if self.kind == "late-write":
            return point.is_write
        if self.kind == "late-removal":
            return point.has_permit
        return point.is_request or self.kind not in ("stall", "lost-answer")


@dataclass(frozen=True, slots=True)
class Schedule:
    handover: Handover
    faults: tuple[tuple[int, Fault], ...] = ()
    """Each fault with the number of its point, counted from 0."""

    def __str__(self) -> str:
        return " ".join((str(self.handover), *(f"{number}:{fault}" for number, fault in self.faults)))

    @classmethod
    def parse(cls, text: str) -> Schedule:
        """Read what `str` returns."""
        handover, *faults = text.split()
        schedule = cls(Handover(*handover.split("/")))
        for each in faults:
            number, _, fault = each.partition(":")
            kind, _, value = fault.partition("=")
            schedule = schedule.plus(int(number), Fault(kind, float(value) if value[0].isdigit() else value))
        return schedule

    @property
    def is_assumed(self) -> bool:
        return all(fault.is_assumed for _, fault in self.faults)

    def plus(self, number: int, fault: Fault) -> Schedule:
        return replace(self, faults=(*self.faults, (number, fault)))
