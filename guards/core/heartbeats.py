"""Decide from successive reads of the Node Leases whether each kubelet is alive.

A kubelet renews its Lease about every ten seconds. A renewal counts as a heartbeat only if the run sees the Lease
change between two reads. This test needs no synchronized clocks, and ignores a Lease that an earlier Node of the
same name has left behind. All times are on the pod's clock.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import Enum, auto

LEASE_READ_INTERVAL = timedelta(seconds=2)  # the pause between two reads
LEASE_READ_TIMEOUT = timedelta(seconds=5)  # for one read
MAX_READ_GAP = 2 * LEASE_READ_TIMEOUT + LEASE_READ_INTERVAL + timedelta(seconds=1)
"""The longest time that two successive reads can span.

If a Lease changes during a longer gap, the renewal may be old, so it does not count as a heartbeat.
"""
_OVERDUE_FRACTION = 0.3  # of `leaseDurationSeconds`; a kubelet renews after 0.25 to 0.26
_SKEW_TOLERANCE = timedelta(seconds=8)
"""The difference between the API servers' clocks that an estimate from a single read tolerates."""


@dataclass(frozen=True, slots=True)
class NodeLease:
    """The Lease that a kubelet renews to show that it is alive, as one read returned it."""

    node_name: str
    raw_renew_time: str  # only compared with itself, because the kubelet's clock can be wrong
    duration: timedelta
    age: timedelta | None = None  # since the last renewal, by the API servers' clocks; None if they recorded none
    node_registered_at: datetime | None = None  # when the Lease was created; None if no Node owns it


class HeartbeatStatus(Enum):
    """Whether a Node's kubelet is renewing its Lease."""

    FRESH = auto()
    """The run has seen a renewal, and the next one is not overdue."""
    AWAITED = auto()
    """No renewal has been seen yet, and none is overdue."""
    STALE = auto()
    """The next renewal is overdue."""
    MISSING = auto()
    """The Node has no Lease."""


@dataclass(frozen=True, slots=True)
class LeaseRenewal:
    """The latest renewal of one Lease."""

    lease: NodeLease
    seen_at: datetime  # the end of the first read that returned this renewal
    witnessed: bool  # the run saw the Lease change to this renewal, which proves that it was recent


@dataclass(frozen=True, slots=True)
class Heartbeats:
    """The Node Leases of a connected cluster."""

    read_at: datetime | None = None  # the start of the latest successful read; None before the first
    beats: Mapping[str, LeaseRenewal] = field(default_factory=dict)  # the latest renewals, by Node name
    error: str = ""  # why the latest read failed; empty if it succeeded

    def status_of(self, node: str) -> HeartbeatStatus:
        """Return the Node's state at the latest successful read."""
        if self.read_at is None:
            return HeartbeatStatus.AWAITED

        renewal = self.beats.get(node)
        if renewal is None:
            return HeartbeatStatus.MISSING
        unchanged_for = self.read_at - renewal.seen_at
        if unchanged_for > renewal.lease.duration * _OVERDUE_FRACTION:
            return HeartbeatStatus.STALE
        return HeartbeatStatus.FRESH if renewal.witnessed else HeartbeatStatus.AWAITED

    def is_outdated(self, now: datetime) -> bool:
        """Return whether the latest successful read is too old to rely on."""
        return self.read_at is not None and now - self.read_at > MAX_READ_GAP


def update_heartbeats(
    before: Heartbeats, leases: Iterable[NodeLease], started: datetime, ended: datetime
) -> Heartbeats:
    """Return the heartbeats updated with a successful read, which lasted from `started` to `ended`."""
    beats = {}
    for lease in leases:
        previous = before.beats.get(lease.node_name)
        if previous and previous.lease.raw_renew_time == lease.raw_renew_time:
            beats[lease.node_name] = replace(previous, lease=lease)
        else:
            witnessed = previous is not None and not before.is_outdated(ended)
            beats[lease.node_name] = LeaseRenewal(lease, seen_at=ended, witnessed=witnessed)
    return Heartbeats(read_at=started, beats=beats)


def estimate_heartbeats(leases: Iterable[NodeLease], now: datetime) -> Heartbeats:
    """Return what a run would probably see, from a single read. It trusts clocks, so no permit may depend on it."""
    beats = {}
    for lease in leases:
        # Date the renewal later by the tolerance, so that a small clock difference cannot make it look overdue.
        seen_at = now + _SKEW_TOLERANCE
        if lease.age is not None:
            seen_at -= lease.age
        beats[lease.node_name] = LeaseRenewal(lease, seen_at=seen_at, witnessed=lease.age is not None)
    return Heartbeats(read_at=now, beats=beats)
