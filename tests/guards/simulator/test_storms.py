"""The rate of the steps' list requests during a constant storm of watch events."""

import pytest

from guards.exits import Exit
from guards.kube.rate_limit import WATCH_RATE
from tests.support.simulator.storms import busiest, lists_in_a_storm

ALLOWED = 150 - (WATCH_RATE[0] + 10 * WATCH_RATE[1])
"""The list requests that a step may send in ten minutes without rollout progress: 15 a minute, minus watch requests."""


@pytest.mark.thorough
def test_event_storm_without_progress_causes_at_most_15_requests_a_minute() -> None:
    code, lists = lists_in_a_storm("stuck")
    assert code is Exit.TIMED_OUT
    still = [at for at in lists if at > lists[-1] - 25 * 60]
    assert ALLOWED / 2 < busiest(still) <= ALLOWED


@pytest.mark.thorough
def test_step_polls_more_often_in_a_flood_of_watch_events_while_the_rollout_makes_progress() -> None:
    code, lists = lists_in_a_storm("healthy")
    assert code is Exit.DONE
    assert busiest(lists) > ALLOWED
