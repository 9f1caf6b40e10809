"""What successive reads of the Node Leases show about each kubelet.

A heartbeat counts only if it was seen as a change between two reads. That depends neither on the kubelet's clock nor on
an API server's, and a Lease that an earlier Node of the same name left behind never changes. Times are the pod's.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import Enum, auto

INTERVAL = timedelta(seconds=2)
"""The pause between two reads."""
TIMEOUT = timedelta(seconds=5)
"""The longest time that one read may take."""
GAP = 2 * TIMEOUT + INTERVAL + timedelta(seconds=1)
"""The longest time that two successive reads can span. A change over a longer time may be old."""
OVERDUE = 0.3
"""The part of `leaseDurationSeconds` after which a renewal is overdue. A kubelet renews after 0.25 to 0.26."""
SKEW = timedelta(seconds=8)
"""The difference between the API servers' clocks that an estimate from a single read tolerates."""


@dataclass(frozen=True, slots=True)
class NodeLease:
    """The Lease that a kubelet renews to show that it is alive, as one read returned it."""

    node: str
    renewal: str
    """`renewTime` as written. It is only compared with itself, because the kubelet's clock can be wrong."""
    duration: timedelta
    age: timedelta | None = None
    """The time since the last renewal according to the API servers' clocks. None if they recorded none."""


class Pulse(Enum):
    """Whether a Node's kubelet is renewing its Lease."""

    FRESH = auto()
    AWAITED = auto()
    """No renewal has been seen yet, and none is overdue."""
    STALE = auto()
    MISSING = auto()


@dataclass(frozen=True, slots=True)
class Beat:
    """The latest renewal of one Lease."""

    lease: NodeLease
    seen_at: datetime
    """The end of the first read that showed it."""
    witnessed: bool
    """Whether the read just before showed another renewal."""


@dataclass(frozen=True, slots=True)
class Heartbeats:
    """The Node Leases of a connected cluster."""

    read_at: datetime | None = None
    """The start of the latest successful read. None before the first."""
    beats: Mapping[str, Beat] = field(default_factory=dict)
    error: str = ""
    """Why the latest read failed. Empty if it succeeded."""

    def pulse(self, node: str) -> Pulse:
        """Return the Node's state at the latest successful read."""
        if self.read_at is None:
            return Pulse.AWAITED
        beat = self.beats.get(node)
        if beat is None:
            return Pulse.MISSING
        if self.read_at - beat.seen_at > beat.lease.duration * OVERDUE:
            return Pulse.STALE
        return Pulse.FRESH if beat.witnessed else Pulse.AWAITED

    def is_outdated(self, now: datetime) -> bool:
        return self.read_at is not None and now - self.read_at > GAP


def after_read(before: Heartbeats, leases: Iterable[NodeLease], started: datetime, ended: datetime) -> Heartbeats:
    """Return the heartbeats after a successful read."""

    def beat(lease: NodeLease) -> Beat:
        last = before.beats.get(lease.node)
        if last and last.lease.renewal == lease.renewal:
            return replace(last, lease=lease)
        return Beat(lease, ended, witnessed=last is not None and not before.is_outdated(ended))

    return Heartbeats(started, {lease.node: beat(lease) for lease in leases})


def estimated(leases: Iterable[NodeLease], now: datetime) -> Heartbeats:
    """Return what a run would probably see, from a single read. It trusts clocks, so no permit may depend on it."""
    beats = {}
    for lease in leases:
        renewed_at = now - (lease.age or timedelta(0))
        beats[lease.node] = Beat(lease, renewed_at + SKEW, witnessed=lease.age is not None)
    return Heartbeats(now, beats)
