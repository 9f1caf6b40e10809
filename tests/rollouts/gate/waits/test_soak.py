"""Tests of the soak time after each machine, which, like any deliberate wait, causes no permit, timeout or alert."""

import json
from itertools import pairwise

import pytest

from tests.support.rollouts.harness import Cluster, pages

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]
SOAK = 900
CANARY = json.dumps({"": {"soak": f"{SOAK}s"}})


def gaps(cluster: Cluster) -> list[float]:
    return [later.at - earlier.at for earlier, later in pairwise(cluster.grants)]


def test_soak_after_each_machine_does_not_count_towards_timeouts_or_the_deadline() -> None:
    cluster = Cluster("cp", "w", workers={"w": 2})
    run = cluster.run(canary=CANARY, stuckAfter="3m", deadline="30m")
    run.succeeded()
    assert cluster.grants[0].at < SOAK
    assert len(gaps(cluster)) == 4
    assert all(SOAK < gap < 2 * SOAK for gap in gaps(cluster))
    assert cluster.seconds - cluster.grants[-1].at > SOAK
    assert run.logged("soak")
    assert pages(cluster) == []


def test_run_with_a_soak_time_still_times_out_if_the_replacements_themselves_exceed_the_deadline() -> None:
    cluster = Cluster("w", workers={"w": 9})
    assert cluster.run(canary=CANARY, scope="workers", deadline="1m").exit == 4
    assert not cluster.converged


def test_run_still_times_out_if_a_machine_created_after_a_soak_period_never_becomes_ready() -> None:
    cluster = Cluster("w", workers={"w": 2})
    cluster.plan("w-4", ready=float("inf"))
    assert cluster.run(canary=CANARY, scope="workers").exit == 4
    assert cluster.seconds - cluster.grants[1].at > 300


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("changed", [("w",), ("a", "w")], ids=["same pool", "next pool"])
def test_a_new_run_neither_skips_nor_restarts_a_soak(changed: tuple[str, ...]) -> None:
    cluster = Cluster(*changed, workers={"a": 1, "w": 2})
    cluster.run(600, canary=CANARY, scope="workers").publish("Failed")
    assert len(cluster.grants) == 1
    cluster.run(canary=CANARY, scope="workers").succeeded()
    assert SOAK < gaps(cluster)[0] < 600 + SOAK


def test_soak_time_configured_for_one_pool_applies_only_to_that_pool() -> None:
    cluster = Cluster("a", "b", workers={"a": 2, "b": 2})
    cluster.run(canary=json.dumps({"workers/b": {"soak": f"{SOAK}s"}}), scope="workers").succeeded()
    assert [gap > SOAK for gap in gaps(cluster)] == [False, False, True]
