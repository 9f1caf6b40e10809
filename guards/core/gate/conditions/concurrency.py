"""Estimate how many pools a run rolls in parallel, and how long it takes. No permit depends on these estimates."""

from collections.abc import Mapping
from datetime import timedelta

from guards.core.gate.conditions.completion import has_data_safeguards
from guards.core.gate.conditions.replacement_limit import max_open_replacements
from guards.core.gate.machines.order import pools_in_order
from guards.core.gate.machines.roster import pool_key_of
from guards.core.model import Pool
from guards.core.poll import Poll, max_unavailable_in
from guards.parameters import Scope


def max_parallel_pools(poll: Poll, pool: Pool) -> int:
    """Return how many pools may roll while this one does, including itself. Each replaces one machine at a time."""
    if pool.scope is Scope.CONTROL_PLANE:
        return 1
    if has_data_safeguards(poll, pool_key_of(pool)):
        return max_open_replacements(poll, Scope.WORKERS)
    return max_unavailable_in(poll, Scope.WORKERS)


def estimate_total_time(poll: Poll, times: Mapping[Pool, timedelta]) -> timedelta:
    """Return how long a run takes for these pools, given how long each would take on its own.

    Pools that must roll alone add up. The others roll in parallel, in as many lanes as the budget allows, and each
    takes the lane that is free first.
    """
    sequential_time = timedelta(0)
    lanes = [timedelta(0)] * min(len(times), max_unavailable_in(poll, Scope.WORKERS))
    for pool in pools_in_order(poll):
        if pool not in times:
            continue
        if max_parallel_pools(poll, pool) == 1:
            sequential_time += times[pool]
        else:
            first_free_lane = lanes.index(min(lanes))
            lanes[first_free_lane] += times[pool]
    return sequential_time + max(lanes, default=timedelta(0))
