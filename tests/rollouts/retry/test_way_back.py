"""An operator who follows the output undoes a commit whose Nodes are Ready but have no storage."""

from dataclasses import replace

import pytest

from tests.rollouts.replicated.scenario import NO_STORAGE
from tests.rollouts.replicated.test_worlds import CHECKED, SMALL, assert_no_violation

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


@pytest.mark.parametrize(
    ("pool", "hooks", "reverts"),
    [
        pytest.param("a", True, True, id="a-hook-revert"),
        pytest.param("a", False, False, id="a-check-correction"),
        pytest.param("cp", True, False, id="cp-hook-correction"),
        pytest.param("a", True, False, id="a-hook-correction", marks=pytest.mark.deep),
        pytest.param("a", False, True, id="a-check-revert", marks=pytest.mark.deep),
        pytest.param("cp", True, True, id="cp-hook-revert", marks=pytest.mark.deep),
        pytest.param("cp", False, True, id="cp-check-revert", marks=pytest.mark.deep),
        pytest.param("cp", False, False, id="cp-check-correction", marks=pytest.mark.deep),
    ],
)
def test_way_back_needs_no_override_and_loses_no_volume(pool: str, hooks: bool, reverts: bool) -> None:
    storage = {"storage_pools": (pool,), "copies": 2 if pool == "a" else 3, "settings": replace(CHECKED, hooks=hooks)}
    world = assert_no_violation(replace(SMALL, changed=(pool,), bad=(pool, NO_STORAGE), reverts=reverts, **storage))
    assert [len(run.named) for run in world.history.runs if run.named] == [1]
    assert not any(each.overrides or each.closed or each.dropped_hooks for each in world.history.actions)
    assert all(each.permit for each in world.history.departures)
