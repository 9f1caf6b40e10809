"""The back-off of Cluster API's own controllers after a reconcile that has failed.

Source: cluster-api v1.14.2, util/controller/builder.go, typedItemExponentialFailureRateLimiter.When.
"""

from guards.simulator.records import PoolRecord
from guards.simulator.state import ClusterState

_MIN_DELAY_SECONDS = 1
_BASE_DELAY_SECONDS = 0.005  # added to the minimum after the first failure, and doubled with each further one
_MAX_DOUBLINGS = 20


def back_off(world: ClusterState, pool: PoolRecord) -> None:
    """Count a failed reconcile of the pool, and schedule the next attempt."""
    delay = _MIN_DELAY_SECONDS + _BASE_DELAY_SECONDS * 2 ** min(pool.failed_reconcile_count, _MAX_DOUBLINGS)
    pool.failed_reconcile_count += 1
    until_resync = world.sync_period_seconds - world.engine.elapsed_seconds % world.sync_period_seconds
    world.requeue(pool, min(delay, until_resync))
