"""Find the pools that a previewed run would work on."""

from guards.core.gate.plan import plan
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.rollout.tracking.completion import is_outdated


def has_outdated_pools(poll: Poll) -> bool:
    return any(is_outdated(poll.snapshot, pool) for pool in poll.pools)


def pools_needing_permits(poll: Poll) -> list[Pool]:
    return [turn.pool for turn in plan(poll) if not turn.pool.is_exempt]
