"""Tests that budget violations (G1, G2, G5) fail the run at exactly the right poll, with names and pause commands."""

import pytest

from guards.exits import Exit
from tests.support.core.builders import (
    CP,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    old,
    parameters,
    pool,
    snapshot,
    starting,
)
from tests.support.core.looks import last, rules, watch
from tests.support.messages import says


def test_one_machine_that_is_deleting_and_not_ready_is_within_the_budget() -> None:
    verdict = last([snapshot(deleting("w-1"), old("w-2"), old("w-3"))], parameters(), WORKERS)
    assert verdict.exit is None


def test_run_fails_at_the_first_poll_if_two_machines_are_deleting_and_only_one_is_allowed() -> None:
    seen = [snapshot(deleting("w-1"), deleting("w-2"), old("w-3"))]
    verdict = last(seen, parameters(), WORKERS)
    assert verdict.exit is Exit.REFUSED
    assert rules(verdict) >= {"G1"}
    assert says(verdict.message, "deleting (w-1, w-2)", "1 allowed")


def test_deleting_machines_count_against_the_budget_even_while_they_are_still_ready() -> None:
    still_ready = {"ready_status": machine("x").ready_status}
    seen = snapshot(deleting("w-1", **still_ready), deleting("w-2", **still_ready), old("w-3"))
    verdict = last([seen], parameters(), WORKERS)
    assert verdict.exit is Exit.REFUSED
    assert rules(verdict) == {"G1"}


def test_second_machine_down_during_a_replacement_violates_budget_rule_g2() -> None:
    verdict = last([snapshot(deleting("w-1"), down("w-2"), old("w-3"))], parameters(), WORKERS)
    assert verdict.exit is Exit.REFUSED
    assert rules(verdict) == {"G2"}
    assert says(verdict.message, "Ready (w-1, w-2)", "1 allowed")


def test_budget_violation_suggests_a_pause_command_for_each_pool_in_rollout() -> None:
    broken = down("cp-2", outdated_reasons=("version",))
    seen = snapshot(deleting("cp-1"), broken, old("cp-3"), old("w-1"), machine("w-2"), machine("w-3"))
    commands = "\n".join(last([seen], parameters(), CP).pause_commands)
    pause = "kubectl -n default annotate"
    assert (
        f"{pause} taloscontrolplanes.controlplane.cluster.x-k8s.io homelab-cp cluster.x-k8s.io/paused=true" in commands
    )
    assert f"{pause} machinedeployments.cluster.x-k8s.io homelab-workers cluster.x-k8s.io/paused=true" in commands


def test_control_plane_step_of_a_whole_cluster_run_fails_if_too_many_workers_are_down() -> None:
    seen = snapshot(deleting("w-1"), down("w-2"), old("w-3"))
    assert last([seen], parameters(scope="all"), CP).exit is Exit.REFUSED


def test_two_machines_down_are_within_a_budget_of_two() -> None:
    seen = snapshot(deleting("w-1"), down("w-2"), old("w-3"))
    assert last([seen], parameters(maxConcurrentUnavailable="2"), WORKERS).exit is None


@pytest.mark.parametrize("asked", [{"scope": "control-plane"}, {"budgetScope": "cluster"}], ids=str)
@pytest.mark.parametrize(("size", "code"), [(3, Exit.REFUSED), (5, None)])
def test_two_control_plane_machines_may_be_down_only_if_etcd_keeps_quorum(
    size: int, code: Exit | None, asked: dict[str, str]
) -> None:
    rest = [old(f"cp-{number}") for number in range(3, size + 1)]
    seen = snapshot(deleting("cp-1"), down("cp-2"), *rest, pools=[pool(CP, replicas=size), pool(WORKERS)])
    assert last([seen], parameters(maxConcurrentUnavailable="2", **asked), CP).exit is code


def test_cluster_wide_budget_counts_control_plane_machines_and_workers_together() -> None:
    seen = snapshot(deleting("cp-1"), old("cp-2"), old("cp-3"), deleting("w-1"), old("w-2"), old("w-3"))
    assert last([seen], parameters(), CP).exit is None
    verdict = last([seen], parameters(budgetScope="cluster"), CP)
    assert verdict.exit is Exit.REFUSED
    assert rules(verdict) >= {"G1", "G2"}


def test_orphaned_machine_that_is_down_counts_against_the_budget() -> None:
    stranger = down("w-9", pool="", orphan_reason="has no owner")
    verdict = last([snapshot(deleting("w-1"), old("w-2"), old("w-3"), stranger)], parameters(), WORKERS)
    assert verdict.exit is Exit.REFUSED
    assert "w-9" in verdict.message


def test_ready_orphaned_machine_does_not_count_as_a_replica() -> None:
    stranger = machine("w-9", pool="", orphan_reason="has no owner")
    looks = [snapshot(machine("w-3"), stranger, at=after(s)) for s in (0, 15, 30)]
    verdict = last(looks, parameters(), WORKERS)
    assert verdict.exit is Exit.REFUSED
    assert rules(verdict) == {"G5"}


def gap(*seconds: float) -> list:  # type: ignore[type-arg]
    """Return snapshots in which one replica is absent and one is starting, so one Machine is not Ready but two replicas
    are unavailable.
    """
    return [snapshot(starting("w-4"), old("w-3"), at=after(s)) for s in seconds]


def test_run_fails_under_rule_g5_once_replicas_have_been_missing_for_three_polls_and_thirty_seconds() -> None:
    verdicts = watch(gap(0, 15, 29, 30), parameters(), WORKERS)
    assert [v.exit for v in verdicts] == [None, None, None, Exit.REFUSED]
    assert rules(verdicts[-1]) == {"G5"}


def test_missing_replicas_must_be_seen_in_three_polls_before_they_fail_the_run() -> None:
    verdicts = watch(gap(0, 60, 61), parameters(), WORKERS)
    assert [v.exit for v in verdicts] == [None, None, Exit.REFUSED]


def test_run_does_not_fail_if_a_machine_is_briefly_missing_on_two_separate_occasions() -> None:
    whole = snapshot(starting("w-4"), machine("w-5"), old("w-3"), at=after(20))
    verdicts = watch([*gap(0, 10), whole, *gap(30, 40, 50)], parameters(), WORKERS)
    assert all(v.exit is None for v in verdicts)


def test_run_polls_again_within_ten_seconds_while_a_replica_is_missing() -> None:
    assert watch(gap(0), parameters(), WORKERS)[0].max_poll_interval.total_seconds() == 10


@pytest.mark.parametrize("limit", ["1", "2"])
def test_run_fails_only_if_more_replicas_are_missing_than_the_budget_allows_under_rule_g5(limit: str) -> None:
    verdict = last(gap(0, 15, 30), parameters(maxConcurrentUnavailable=limit), WORKERS)
    assert verdict.exit is (Exit.REFUSED if limit == "1" else None)


def test_worker_pool_with_zero_replicas_has_no_missing_replicas() -> None:
    seen = snapshot(machine("cp-1"), machine("cp-2"), machine("cp-3"), pools=(pool(CP), pool(WORKERS, replicas=0)))
    assert last([seen], parameters(), CP).exit is None
