"""Tests that a failing health check blocks the removal of every healthy machine, and the run's completion.

Times are in simulated seconds.
"""

from dataclasses import replace

import pytest

from guards.shared.check_specs import encode_checks
from guards.simulator import faults
from tests.support.rollouts.checked import CHECK, REBUILD, STABLE, Checked
from tests.support.rollouts.harness import Cluster, pages


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
def test_run_waits_for_storage_to_rebuild_after_each_machine_without_timing_out() -> None:
    cluster = Checked("cp", "w")
    cluster.rebuilds("cp", "w")
    run = cluster.checked(scope="all", stuckAfter="3m")
    run.succeeded()
    assert cluster.grants[0].at >= STABLE
    assert [REBUILD + STABLE <= gap < 2 * REBUILD for gap in cluster.gaps] == [True] * 5
    assert "rebuilding" in run.logged("check")
    assert pages(cluster) == []


@pytest.mark.thorough
def test_run_grants_no_permit_and_keeps_waiting_while_a_health_check_fails() -> None:
    cluster = Checked("w")
    cluster.healthy = lambda: False
    run = cluster.checked(400)
    assert (cluster.grants, run.exit) == ([], None)
    assert "docs/storage.md" not in run.log


@pytest.mark.thorough
def test_check_that_is_never_evaluated_does_not_pass() -> None:
    cluster = Cluster("w")
    cluster.run(200, checks=encode_checks([replace(CHECK, stable_seconds=0)]))
    assert cluster.grants == []


@pytest.mark.thorough
def test_stable_for_timer_restarts_after_each_replacement_even_if_the_check_never_failed() -> None:
    cluster = Checked("w")
    cluster.plan("w-3", ready=200)
    cluster.plan("w-4", ready=200)
    cluster.checked().succeeded()
    assert [gap >= 200 + STABLE for gap in cluster.gaps] == [True, True]


@pytest.mark.thorough
@pytest.mark.parametrize("interruption", ["failure", "hanging evaluation", "lost pod"])
def test_stable_for_timer_restarts_if_the_check_fails_or_hangs_or_the_pod_is_lost(interruption: str) -> None:
    cluster = Checked("w", workers={"w": 1})
    if interruption == "failure":
        cluster.healthy = lambda: not 94 < cluster.seconds < 100
    elif interruption == "hanging evaluation":
        cluster.evaluates = lambda: not 60 < cluster.seconds < 100
    else:
        cluster.kill_at = 100
    cluster.checked(pollInterval="10s").succeeded()
    assert 100 + STABLE <= cluster.grants[0].at < 200 + STABLE


@pytest.mark.thorough
@pytest.mark.parametrize("how", ["healthy", "evaluates"], ids=["it fails", "its result expires"])
def test_unused_permit_is_revoked_when_the_check_fails_or_its_result_expires(how: str) -> None:
    cluster = Checked("w")
    cluster.back_off()
    setattr(cluster, how, lambda: not cluster.grants)
    cluster.checked(1200)
    assert (len(cluster.grants), cluster.unrevoked, cluster.removed) == (1, [], [])


@pytest.mark.thorough
def test_broken_machine_is_not_removed_while_a_health_check_fails() -> None:
    cluster = Checked("w", workers={"w": 3})
    cluster.healthy = lambda: False
    faults.not_ready(cluster, "w-3")
    cluster.checked(1200)
    assert cluster.removed == []
    assert pages(cluster)


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
def test_health_check_of_one_pool_also_delays_the_start_of_the_next_pools_rollout() -> None:
    cluster = Checked("a", "b", "c", workers={"a": 1, "b": 2, "c": 2}, check=replace(CHECK, pool="workers/b"))
    cluster.rebuilds("b")
    cluster.checked().succeeded()
    assert [gap > REBUILD for gap in cluster.gaps] == [False, True, True, False, False]


@pytest.mark.thorough
@pytest.mark.parametrize(("pool", "removed"), [("workers/b", ["a-1", "a-2"]), ("workers/typo", [])])
def test_failing_health_check_of_one_pool_does_not_block_the_pools_that_roll_out_before_it(
    pool: str, removed: list[str]
) -> None:
    cluster = Checked("a", "b", workers={"a": 2, "b": 1}, check=replace(CHECK, pool=pool))
    cluster.healthy = lambda: False
    cluster.checked(1200)
    assert sorted(cluster.removed) == removed
