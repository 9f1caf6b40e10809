"""Tests of when a step completes, when it times out without progress, and which mid-run changes fail it."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.model import Snapshot, Strategy
from guards.exits import Exit
from tests.support.core.builders import (
    CLUSTER,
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


def test_step_succeeds_only_after_three_healthy_polls_that_span_thirty_seconds() -> None:
    verdicts = watch([snapshot(at=after(s)) for s in (0, 15, 29, 30)], parameters(), CP)
    assert [v.exit for v in verdicts] == [None, None, None, Exit.DONE]
    assert verdicts[0].max_poll_interval.total_seconds() == 10


def test_step_succeeds_only_after_three_polls_in_a_row_show_a_finished_rollout() -> None:
    verdicts = watch([snapshot(at=after(s)) for s in (0, 60, 61)], parameters(), CP)
    assert [v.exit for v in verdicts] == [None, None, Exit.DONE]


def test_step_restarts_its_final_stability_wait_if_a_machine_is_briefly_not_ready() -> None:
    flap = snapshot(down("cp-1"), machine("cp-2"), machine("cp-3"), at=after(20))
    looks = [snapshot(at=after(0)), snapshot(at=after(10)), flap, *(snapshot(at=after(s)) for s in (30, 40, 59, 60))]
    verdicts = watch(looks, parameters(), CP)
    assert [v.exit for v in verdicts] == [None] * 6 + [Exit.DONE]


@pytest.mark.parametrize(
    "machines",
    [
        (old("cp-1"), machine("cp-2"), machine("cp-3")),
        (machine("cp-1"), machine("cp-2"), deleting("cp-3", outdated_reasons=())),
        (machine("cp-1"), machine("cp-2")),
        (machine("cp-1"), machine("cp-2"), machine("cp-3"), machine("cp-4")),
        (machine("cp-1"), machine("cp-2"), down("cp-3")),
        (machine("cp-1"), machine("cp-2"), machine("cp-3", pool="", orphan_reason="has no owner")),
    ],
    ids=["outdated", "deleting", "too-few", "too-many", "not-ready", "stranger-for-a-slot"],
)
def test_step_does_not_complete_until_the_pool_has_the_right_number_of_ready_up_to_date_machines(
    machines: tuple,
) -> None:  # type: ignore[type-arg]
    looks = [snapshot(*machines, at=after(s)) for s in (0, 10, 20, 25, 29)]
    assert all(v.exit is None for v in watch(looks, parameters(), CP))
    verdict = last([*looks, snapshot(*machines, at=after(31))], parameters(scope="control-plane"), CP)
    assert verdict.exit is not Exit.DONE


def test_old_machine_set_with_replicas_prevents_completion() -> None:
    behind = pool(WORKERS, unfinished_reasons=("MachineSet x of an older template still has 1 replicas",))
    looks = [snapshot(pools=(pool(CP), behind), at=after(s)) for s in (0, 20, 40)]
    verdict = last(looks, parameters(), WORKERS)
    assert verdict.exit is None
    assert "MachineSet x" in verdict.message


def test_workers_step_does_not_report_success_if_it_finds_no_worker_pool() -> None:
    looks = [snapshot(pools=(pool(CP),), at=after(s)) for s in (0, 20, 40)]
    assert last(looks, parameters(scope="workers"), WORKERS).exit is None


def test_control_plane_step_completes_while_workers_are_still_outdated() -> None:
    looks = [snapshot(old("w-1"), machine("w-2"), machine("w-3"), at=after(s)) for s in (0, 20, 40)]
    assert last(looks, parameters(), CP).exit is Exit.DONE


# progress


def stuck(*seconds: float) -> list[Snapshot]:
    return [snapshot(starting("cp-4"), old("cp-2"), old("cp-3"), at=after(s)) for s in seconds]


def test_step_without_progress_times_out_and_its_message_names_the_last_machine_change() -> None:
    begin = snapshot(deleting("cp-1"), old("cp-2"), old("cp-3"))
    looks = [begin, *stuck(60, 60 + 899, 60 + 900)]
    verdicts = watch(looks, parameters(controlPlaneTimeout="15m"), CP)
    assert [v.exit for v in verdicts] == [None, None, None, Exit.TIMED_OUT]
    assert "cp-1 is gone, cp-4 created" in verdicts[-1].message
    assert verdicts[-1].pause_commands


def test_machine_reaching_its_next_lifecycle_stage_resets_the_progress_timeout() -> None:
    booted = snapshot(starting("cp-4", infrastructure_ready=True), old("cp-2"), old("cp-3"), at=after(800))
    verdicts = watch([*stuck(0), booted, *stuck(1000, 1699)], parameters(controlPlaneTimeout="15m"), CP)
    assert all(v.exit is None for v in verdicts)


def test_flapping_machine_does_not_count_as_progress() -> None:
    looks = []
    for second in range(0, 1100, 100):
        flapping = machine("cp-1") if second % 200 else down("cp-1")
        looks.append(snapshot(flapping, old("cp-2"), machine("cp-3"), at=after(second)))
    verdicts = watch(looks, parameters(controlPlaneTimeout="15m"), CP)
    assert verdicts[-1].exit is Exit.TIMED_OUT


def test_worker_progress_does_not_reset_the_control_plane_timeout() -> None:
    looks = [*stuck(0)]
    looks += [snapshot(starting("cp-4"), old("cp-2"), old("cp-3"), machine(f"w-{s}"), machine("w-2"), machine("w-3"),
                       at=after(s)) for s in (400, 901)]  # fmt: skip
    assert last(looks, parameters(controlPlaneTimeout="15m"), CP).exit is Exit.TIMED_OUT


# what must not change under a run


def test_run_fails_if_control_plane_replicas_change_while_it_is_running() -> None:
    looks = [snapshot(), snapshot(pools=(pool(CP, replicas=5, generation=2), pool(WORKERS)), at=after(10))]
    verdict = last(looks, parameters(), CP)
    assert verdict.exit is Exit.REFUSED
    assert rules(verdict) == {"replicas"}


def test_run_fails_if_a_pools_rollout_strategy_changes_even_to_another_valid_one() -> None:
    other = pool(CP, strategy=Strategy("RollingUpdate", "0", None), generation=2)
    verdict = last([snapshot(), snapshot(pools=(other, pool(WORKERS)), at=after(10))], parameters(), CP)
    assert verdict.exit is Exit.REFUSED


def test_run_fails_if_the_spec_changes_while_the_cluster_has_the_hold_annotation() -> None:
    held, new = (
        replace(CLUSTER, rollout_annotations={"capi-rollout/hold": "disk swap"}),
        (pool(CP, generation=2), pool(WORKERS)),
    )
    verdict = last([snapshot(), snapshot(pools=new, cluster=held, at=after(10))], parameters(), CP)
    assert verdict.exit is Exit.REFUSED


@pytest.mark.parametrize("generation", [1, 2], ids=["by annotation", "by spec.paused, or after a second commit"])
def test_manual_pause_is_reported_and_the_run_keeps_waiting(generation: int) -> None:
    paused = pool(CP, generation=generation, paused_object_names=("TalosControlPlane homelab-cp",))
    looks = [
        snapshot(),
        snapshot(old("cp-1"), machine("cp-2"), machine("cp-3"), pools=(paused, pool(WORKERS)), at=after(9)),
    ]
    verdict = last(looks, parameters(), CP)
    assert verdict.exit is None
    assert "paused" in rules(verdict)


@pytest.mark.parametrize(
    "changed",
    [
        snapshot(cluster=replace(CLUSTER, uid="another"), at=after(9)),
        snapshot(cluster=replace(CLUSTER, deleting=True), at=after(9)),
        snapshot(pools=(pool(CP, deleting=True), pool(WORKERS)), at=after(9)),
        snapshot(pools=(pool(WORKERS),), at=after(9)),
        snapshot(pools=(pool(CP, uid="another"), pool(WORKERS)), at=after(9)),
    ],
    ids=["cluster-recreated", "cluster-deleting", "pool-deleting", "pool-gone", "pool-recreated"],
)
def test_deleting_or_recreating_the_cluster_or_a_pool_fails_the_run(changed: Snapshot) -> None:
    verdict = last([snapshot(), changed], parameters(), CP)
    assert verdict.exit is Exit.REFUSED
    assert rules(verdict) >= {"identity"}


def test_run_reports_a_machine_that_has_no_owner_reference_with_rule_id_g6() -> None:
    seen = snapshot(
        machine("cp-1"), machine("cp-2"), machine("cp-3"), machine("cp-9", pool="", orphan_reason="has no owner")
    )
    assert "G6" in rules(last([seen], parameters(), CP))


@pytest.mark.thorough
def test_workers_step_does_not_time_out_while_the_control_plane_is_making_progress() -> None:
    """MachineSets create no machines until the control plane is stable; the control plane does not wait for workers."""
    still = [machine("w-2"), machine("w-3")]
    looks = [snapshot(old("cp-1"), old("cp-2"), old("cp-3"), *still)]
    looks += [snapshot(machine(f"cp-{second}"), old("cp-2"), old("cp-3"), *still, at=after(second))
              for second in range(800, 4_000, 800)]  # fmt: skip
    assert last(looks, parameters(workersTimeout="15m"), WORKERS).exit is None
    assert last(looks, parameters(workersTimeout="15m", scope="workers"), WORKERS).exit is None
    rest = [replace(each, machines=looks[0].machines) for each in looks]
    assert last(rest, parameters(workersTimeout="15m"), WORKERS).exit is Exit.TIMED_OUT


@pytest.mark.parametrize(("acts", "seconds"), [("0", 600), ("1", 60)])
def test_run_with_remediation_enabled_polls_at_least_every_minute(acts: str, seconds: int) -> None:
    asked = parameters(pollInterval="10m", maxRemediations=acts)
    verdict = last([snapshot(old("w-1"), machine("w-2"), machine("w-3"))], asked, WORKERS)
    assert verdict.max_poll_interval == timedelta(seconds=seconds)
