"""Tests that a long wait with a known end suspends the run, whichever feature causes it."""

from collections.abc import Iterator
from datetime import timedelta

import pytest

from guards.core.gate.machines.removals import Removal
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.verdict import Wait
from tests.support.rollouts.harness import Cluster, pages

pytestmark = pytest.mark.thorough
WEEK = timedelta(days=7)


def closed(monkeypatch: pytest.MonkeyPatch, cluster: Cluster, period: timedelta, since: float = 0) -> None:
    """Simulate a closed maintenance window that blocks every removal from second `since` until `period` from now."""
    until = cluster.now() + period

    def feature(poll: Poll, _: Pool, _removal: Removal) -> Iterator[Wait]:
        if cluster.seconds >= since and poll.snapshot.server_time < until:
            yield Wait("window", "closed", until=until, suspends=True)

    monkeypatch.setattr("guards.core.gate.waits.SCHEDULE_WAITS", (feature,))


def test_resuming_a_suspended_run_before_its_wait_is_over_grants_no_permit_and_suspends_it_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = Cluster("w", workers={"w": 1})
    closed(monkeypatch, cluster, WEEK)
    run = cluster.run(3600, deadline="1h")
    run.resume(3600)
    assert (len(run.suspensions), cluster.grants) == (2, [])
    run.resume().succeeded()
    assert cluster.grants[0].at >= WEEK.total_seconds()
    assert pages(cluster) == []


def test_unused_permit_is_revoked_before_the_run_suspends_itself(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster("w", workers={"w": 1})
    cluster.back_off()
    closes = cluster.seconds + 60
    closed(monkeypatch, cluster, WEEK, closes)
    run = cluster.run(3600)
    assert run.suspension is not None
    assert cluster.seconds >= closes + 40  # a write that was admitted just before the revocation has been stored
    assert (len(cluster.grants), cluster.unrevoked) == (1, [])
    cluster.advance(3600)
    assert cluster.removed == []


def test_run_waits_in_a_running_pod_once_it_has_been_suspended_the_maximum_number_of_times(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("guards.core.rollout.rules.suspension.MAX_SUSPENSIONS", 1)
    cluster = Cluster("w", workers={"w": 1})
    closed(monkeypatch, cluster, timedelta(hours=1))
    run = cluster.run(60).resume()
    run.succeeded()
    assert len(run.suspensions) == 1
    assert cluster.grants[0].at >= 3600
