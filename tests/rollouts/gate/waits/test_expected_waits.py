"""Tests that waiting caused by the gate or by minReadySeconds neither sends an alert nor times out."""

import pytest

from tests.support.rollouts.harness import Cluster, pages

pytestmark = pytest.mark.thorough


def test_no_alert_is_sent_while_a_pool_waits_for_min_ready_seconds_of_the_previous_pool() -> None:
    cluster = Cluster("a", "b", workers={"a": 1, "b": 1})
    cluster.change_pool_spec("a", min_ready=600)
    cluster.run(scope="workers", stuckAfter="3m").succeeded()
    assert pages(cluster) == []


def test_operator_is_not_paged_while_the_run_waits_for_a_cluster_api_controller_that_is_backing_off() -> None:
    cluster = Cluster("w", workers={"w": 1})
    cluster.back_off()
    cluster.run(scope="workers", stuckAfter="3m").succeeded()
    assert pages(cluster) == []


def test_control_plane_rollout_waits_until_a_new_worker_is_available_if_both_share_one_budget() -> None:
    cluster = Cluster("cp", workers={"w": 1})
    cluster.change_pool_spec("w", min_ready=600)
    cluster.scale("w", 2)
    cluster.advance(60)
    cluster.run(budgetScope="cluster", stuckAfter="3m").succeeded()
    assert cluster.grants[0].at > 600
    assert pages(cluster) == []


def test_machine_that_never_becomes_ready_causes_an_alert_and_a_timeout_even_if_min_ready_seconds_is_set() -> None:
    cluster = Cluster("w", workers={"w": 1})
    cluster.change_pool_spec("w", min_ready=600)
    cluster.plan("w-2", ready=float("inf"))
    assert cluster.run(scope="workers", stuckAfter="3m").exit == 4
    stalled, deadlocked = pages(cluster)  # the second once it no longer counts as starting
    assert stalled.startswith("workers: no progress for 3m")
    assert "[deadlock]" in deadlocked
