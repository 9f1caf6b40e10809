"""The record of a replacement, as stored in the RolloutPermit. Timestamps use the API server's clock."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum

from guards.parameters import Role, Scope


class Cause(StrEnum):
    """What opened a record."""

    PERMIT = "permit"
    UNPERMITTED = "unpermitted"
    """An override, a MachineHealthCheck, a manual delete or a scale-down."""
    INFERRED = "inferred"
    """No run saw the departure."""


@dataclass(frozen=True, slots=True)
class Departure:
    """What the `afterMachine` hooks are told about a Machine that no longer exists. Unknown values are empty."""

    machine: str
    node: str = ""
    addresses: str = ""
    version: str = ""
    prepared: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The name of a `beforeMachine` hook -> its result."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Replacement:
    """One replica, from the permit for its machine until its successor has passed the soak time and the checks."""

    name: str
    """The Machine that opened the record. If that is unknown: its successor, or a name for the vacant replica."""
    pool: str
    """The `guards.canary.pool_key` of the pool."""
    cause: Cause
    opened_at: datetime
    departed: str = ""
    """The Machine that left last: a successor that is removed continues the record. Empty if none is known."""
    departed_at: datetime | None = None
    """None while the permit is unused."""
    gone_at: datetime | None = None
    """When the departed Machine was first seen to be gone."""
    successor: str = ""
    in_place: bool = False
    """The successor is a Machine that was updated in place."""
    scale_down: bool = False
    """The replica was removed, so no successor comes."""
    was_ready: bool = False
    """The successor's Node has been Ready, or that cannot be ruled out. It may hold data."""
    node_changed_at: datetime | None = None
    """The last transition of the successor's NodeReady condition that is known not to follow a Ready Node."""
    available_at: datetime | None = None
    """When the soak time and `stableFor` start; None while the successor is missing or unavailable."""
    permitted: Departure | None = None
    """With `afterMachine` hooks: the Machine that has a permit and has not departed yet."""
    pending: tuple[Departure, ...] = ()
    """The departed Machines whose `afterMachine` hooks have not succeeded."""
    waiting_for: str = ""
    """For people. No decision reads it."""

    @property
    def scope(self) -> Role:
        return Scope.CONTROL_PLANE if self.pool == Scope.CONTROL_PLANE else Scope.WORKERS

    def __str__(self) -> str:
        if self.in_place and self.name == self.successor:
            return f"the in-place update of {self.name}"
        if self.scale_down:
            return f"the removal of {self.name}"
        if self.name == self.successor:
            return f"the replacement that created {self.name}"
        return f"the replacement of {self.name}" + (f" by {self.successor}" if self.successor else "")


@dataclass(frozen=True, slots=True)
class Records:
    """The open replacements of a Cluster, and the baseline from which the next ones are detected."""

    replacements: tuple[Replacement, ...] = ()
    roster: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """Pool key -> its machines that may hold data. A Machine that leaves this list opens a record."""
    cluster_uid: str = ""
    """Another UID means that the objects were restored from a backup."""
