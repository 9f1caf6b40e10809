"""Tests of the limits that rules derive from a run's parameters: timeouts per scope and the control-plane budget."""

from datetime import timedelta

import pytest

from guards.core.poll import Poll, max_unavailable_in
from guards.core.run_state import RunState
from guards.parameters import SCOPES
from tests.support.core.builders import CP, NOON, WORKERS, parameters, pool, snapshot


def make_poll(**told: str) -> Poll:
    return Poll(snapshot(), RunState(started_at=NOON), parameters(**told))


def test_control_plane_and_workers_have_separate_progress_timeouts() -> None:
    asked = make_poll(controlPlaneTimeout="45m", workersTimeout="60m")
    assert asked.progress_timeout(CP) == timedelta(minutes=45)
    assert asked.progress_timeout(WORKERS) == timedelta(minutes=60)


@pytest.mark.parametrize(("members", "spared"), [(1, 1), (2, 1), (3, 1), (4, 1), (5, 2), (6, 2), (7, 3), (9, 4)])
def test_control_plane_budget_is_capped_by_etcd_fault_tolerance(members: int, spared: int) -> None:
    pools = (pool(CP, replicas=members), pool(WORKERS, replicas=20))
    asked = Poll(snapshot(pools=pools), RunState(started_at=NOON), parameters(maxConcurrentUnavailable="4"))
    assert max_unavailable_in(asked, CP) == spared
    assert (max_unavailable_in(asked, WORKERS), max_unavailable_in(asked, *SCOPES)) == (4, 4)
