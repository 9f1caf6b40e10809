"""`release` warns when the pools that it resumes exceed a budget together."""

from dataclasses import replace

import pytest

from guards.core.permits import Gate
from guards.core.poll import Poll
from guards.core.run_state import RunState
from tests.support.core.builders import CP, NOON, WORKERS, old, parameters, pool, snapshot
from workflows.pause.release import find_parallel_pools, release_pool_command, select_pools
from workflows.terminal.problem import CommandError

POOLS = tuple(
    replace(each, paused_object_names=(str(each),))
    for each in (pool(CP), pool(WORKERS), pool(WORKERS, name="gpu", uid="gpu"))
)
BRAKED = snapshot(old("cp-1"), old("w-1"), old("gpu-1", pool="gpu"), pools=POOLS)


@pytest.mark.parametrize(
    ("released", "given", "gate", "together"),
    [
        (POOLS, {}, None, POOLS[1:]),
        (POOLS, {"maxConcurrentUnavailable": 2}, None, ()),
        (POOLS[:2], {}, None, ()),
        (POOLS[:2], {"budgetScope": "cluster"}, None, POOLS[:2]),
        (POOLS, {"enforce": True}, Gate(), ()),
        (POOLS, {"enforce": True}, Gate(not_found_message="not found"), POOLS[1:]),
    ],
)
def test_release_command_detects_that_unpausing_several_pools_would_exceed_the_unavailability_budget(
    released, given, gate, together
) -> None:
    poll = Poll(replace(BRAKED, gate=gate), RunState(started_at=NOON), parameters(**given))
    assert find_parallel_pools(poll, released) == together


def test_selecting_a_pool_requires_its_kind_if_two_pools_have_the_same_name() -> None:
    twins = snapshot(pools=(pool(CP, name="lab"), pool(WORKERS, name="lab")))
    with pytest.raises(CommandError):
        select_pools(twins, ["lab"])
    for each in twins.pools:
        assert select_pools(twins, [release_pool_command(twins, each).split()[-1]]) == (each,)
