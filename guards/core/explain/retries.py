"""Estimate how long a controller waits before it retries a write that the gate has rejected.

Most controllers back off exponentially. After a long hold, a new permit can therefore stay unused until the back-off
ends or the next periodic resync comes. These figures are used only for estimates and messages.
"""

from datetime import timedelta

from guards.core.model import Pool
from guards.core.poll import Poll
from guards.parameters import Scope

DEFAULT_SYNC_PERIOD = timedelta(minutes=10)
"""The default sync period of Cluster API's controllers. A resync ends any back-off."""
MAX_BACK_OFF = timedelta(minutes=17)
"""The upper bound for a controller's back-off: controller-runtime waits at most 1,000 s after a rejected write."""
SYNC_JITTER_FACTOR = 1.1
"""The factor by which controller-runtime may lengthen the sync period: up to a tenth."""
RECONCILE_DELAY = timedelta(seconds=24)
"""The estimated time from a controller's resync until it has reconciled the object."""
RESYNCING_PROVIDERS = ("kubeadm",)
"""The control-plane providers that are assumed to retry a rejected write at their next periodic resync.

Their next retry is estimated from `syncPeriod`. The same estimate is used for all worker pools, which Cluster API's
core controller manages.
"""


def uses_back_off(pool: Pool) -> bool:
    """Return whether the pool's controller waits longer and longer between retries while the gate rejects its writes.

    The Talos control-plane provider does not: it retries every 10 s.
    """
    return not (pool.scope is Scope.CONTROL_PLANE and pool.provider == "talos")


def expected_back_off(poll: Poll, pool: Pool) -> timedelta:
    """Return the expected delay before a controller that is backing off uses a newly granted permit."""
    if not uses_back_off(pool):
        return timedelta(0)
    sync_period = _sync_period(poll, pool) or DEFAULT_SYNC_PERIOD
    return min(sync_period, MAX_BACK_OFF)


def max_retry_delay(poll: Poll, pool: Pool) -> timedelta:
    """Return the longest delay before a controller that is backing off uses a newly granted permit."""
    sync_period = _sync_period(poll, pool)
    if not sync_period:
        return MAX_BACK_OFF
    return min(sync_period * SYNC_JITTER_FACTOR + RECONCILE_DELAY, MAX_BACK_OFF)


def _sync_period(poll: Poll, pool: Pool) -> timedelta:
    """Return the sync period of the pool's controller, or zero if it is unknown."""
    if pool.scope is Scope.WORKERS or pool.provider in RESYNCING_PROVIDERS:
        return poll.parameters.sync_period
    return timedelta(0)
