"""An operator who follows the output undoes a commit whose Nodes are Ready but have no storage."""

from dataclasses import replace

import pytest

from tests.rollouts.replicated.scenario import NO_STORAGE
from tests.rollouts.replicated.test_worlds import CHECKED, SMALL, assert_no_violation

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize("reverts", [True, False], ids=["revert", "correction"])
@pytest.mark.parametrize("hooks", [True, False], ids=["hook", "check"])
@pytest.mark.parametrize("pool", ["a", "cp"])
def test_way_back_needs_no_override_and_loses_no_volume(pool: str, hooks: bool, reverts: bool) -> None:
    storage = {"storage_pools": (pool,), "copies": 2 if pool == "a" else 3, "settings": replace(CHECKED, hooks=hooks)}
    world = assert_no_violation(replace(SMALL, changed=(pool,), bad=(pool, NO_STORAGE), reverts=reverts, **storage))
    assert [len(run.named) for run in world.history.runs if run.named] == [1]
    assert not any(each.overrides or each.closed or each.dropped_hooks for each in world.history.actions)
    assert all(each.permit for each in world.history.departures)
