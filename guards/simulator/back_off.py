"""The back-off of Cluster API's own controllers after a reconcile that has failed.

Source: cluster-api v1.14.2, util/controller/builder.go, typedItemExponentialFailureRateLimiter.When.
"""

from guards.simulator.records import Pool
from guards.simulator.state import State

RESYNC = 600.0
"""Seconds between periodic reconciles, which cap the back-off."""


def back_off(world: State, pool: Pool) -> None:
    """Count a failed reconcile of the pool, and schedule the next attempt."""
    delay = 1 + 0.005 * 2 ** min(pool.failures, 20)
    pool.failures += 1
    world.requeue(pool, min(delay, RESYNC - world.engine.seconds % RESYNC))
