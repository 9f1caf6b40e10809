"""How many pools a run rolls at once, for its estimates."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.conditions.replacement_times import estimate_total_time, max_parallel_pools
from tests.support.gate.polls import OLD, cases, make_poll, pool_of, with_snapshot
from tests.support.hooks.polls import hooks

TWO = {"maxConcurrentUnavailable": 2}
TIMES = {
    "one at a time": ({}, {"cp": 1, "w": 2, "x": 4}, 7),
    "workers side by side": (TWO, {"cp": 1, "w": 2, "x": 4}, 5),
    "hooks run for one machine at a time": (TWO | hooks("workers/w"), {"w": 2, "x": 4}, 6),
    "nothing to roll": (TWO, {}, 0),
}


@pytest.mark.parametrize(("facts", "hours", "expected"), **cases(TIMES))
def test_total_time(facts, hours, expected):
    poll = make_poll(x=OLD, **facts)
    times = {pool_of(poll, name): timedelta(hours=count) for name, count in hours.items()}
    assert estimate_total_time(poll, times) == timedelta(hours=expected)


def test_hooks_limit_only_their_own_pool():
    poll = make_poll(x=OLD, **TWO, **hooks("workers/w"))
    assert [max_parallel_pools(poll, pool) for pool in poll.snapshot.pools] == [1, 1, 2]


def test_third_pool_follows_the_one_that_ends_first():
    poll = make_poll(x=OLD, **TWO)
    pools = (pool_of(poll, "w"), pool_of(poll, "x"), replace(pool_of(poll, "x"), name="y"))
    times = dict(zip(pools, map(timedelta, (2, 3, 4)), strict=True))
    assert estimate_total_time(with_snapshot(poll, pools=pools), times) == timedelta(6)
