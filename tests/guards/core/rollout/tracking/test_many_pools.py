"""A message starts with the pool that the run waits for."""

import pytest

from guards.core.rollout.tracking.completion import describe_work_left, truncate_pool_list
from guards.parameters import SCOPES
from tests.support.gate.polls import OLD, make_poll


@pytest.mark.parametrize("state", [{"x": "old+broken old old"}, {"x": OLD, "workerOrder": "x"}], ids=str)
def test_pool_that_is_stuck_or_has_its_turn_comes_first(state):
    assert describe_work_left(make_poll(w=OLD, **state), SCOPES)[0].startswith("MachineDeployment x:")


def test_later_pools_are_only_counted():
    assert truncate_pool_list(list("abcdefgh")) == [*"abcde", "3 more pools"]
