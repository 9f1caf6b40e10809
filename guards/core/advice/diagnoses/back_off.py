"""Estimate how long a controller waits before it retries a write that the gate has rejected.

Most controllers back off exponentially. After a long hold, a new permit can therefore stay unused until the back-off
ends or the next periodic resync comes. These figures are used only for estimates and messages.
"""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.gate.conditions.windows import (
    LENGTHEN_WINDOWS_REMEDY,
    describe_required_time,
    health_check_warm_up,
    longest_window,
    next_permit_period,
    required_window_time,
)
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.parameters import Scope
from guards.shared.durations import format_duration

DEFAULT_SYNC_PERIOD = timedelta(minutes=10)  # that of Cluster API's controllers; a resync ends any back-off
MAX_BACK_OFF = timedelta(minutes=17)  # controller-runtime waits at most 1,000 s after a rejected write
_SYNC_JITTER_FACTOR = 1.1  # controller-runtime may lengthen the sync period by up to a tenth
_RECONCILE_DELAY = timedelta(seconds=24)  # the estimated time from a resync until the object is reconciled
RESYNCING_PROVIDERS = ("kubeadm",)
"""The control-plane providers that are assumed to retry a rejected write at their next periodic resync.

Their next retry is estimated from `syncPeriod`. The same estimate is used for all worker pools, which Cluster API's
core controller manages.
"""


def expected_back_off(poll: Poll, pool: Pool) -> timedelta:
    """Return the expected delay before a controller that is backing off uses a newly granted permit."""
    if not pool.backs_off:
        return timedelta(0)
    sync_period = _sync_period(poll, pool) or DEFAULT_SYNC_PERIOD
    return min(sync_period, MAX_BACK_OFF)


def max_retry_delay(poll: Poll, pool: Pool) -> timedelta:
    """Return the longest delay before a controller that is backing off uses a newly granted permit."""
    sync_period = _sync_period(poll, pool)
    if not sync_period:
        return MAX_BACK_OFF
    return min(sync_period * _SYNC_JITTER_FACTOR + _RECONCILE_DELAY, MAX_BACK_OFF)


def _sync_period(poll: Poll, pool: Pool) -> timedelta:
    """Return the sync period of the pool's controller, or zero if it is unknown."""
    if pool.scope is Scope.WORKERS or pool.provider in RESYNCING_PROVIDERS:
        return poll.parameters.sync_period
    return timedelta(0)


def short_window_findings(poll: Poll, pool: Pool) -> Iterator[Finding]:
    """Warn if the maintenance windows are too short for the controller's retry back-off plus one replacement.

    Between windows, the gate rejects the controller's removals, so it may still be backing off when the next one opens.
    Every window could then pass without a machine being replaced.
    """
    delay = expected_back_off(poll, pool)
    if not next_permit_period(poll, pool):
        return

    needed_time = health_check_warm_up(poll, pool) + required_window_time(poll, pool) + delay
    if longest_window(poll) < needed_time:
        text = (
            f"every maintenance window may pass without a replacement: {describe_required_time(poll, pool)}, "
            f"and the controller may back off for {format_duration(delay)} first"
        )
        yield Finding("window", text, subject=pool.reference, remedies=(LENGTHEN_WINDOWS_REMEDY,))
