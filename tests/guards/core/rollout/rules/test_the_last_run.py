"""Tests that a failed run blocks the next until acknowledged, and that preflight waits for unreported machines."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.lease_state import (
    Action,
    ActionState,
    LastRun,
    LeaseState,
    RemediationRecord,
    collect_run_metrics,
    find_uncovered_failure,
)
from guards.core.model import Snapshot
from guards.core.observations import PinnedPool
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.preflight import preflight
from guards.core.rollout.preflight_waits import wait_before_refusing
from guards.core.rollout.rules.last_run import check_last_run
from guards.core.run_state import RunState
from guards.core.verdict import Decision
from guards.exits import Exit
from tests.support.core.builders import (
    CLUSTER,
    CP,
    NOON,
    WORKERS,
    deleting,
    machine,
    make_run_state,
    old,
    parameters,
    pool,
    snapshot,
    stale,
    starting,
)
from tests.support.messages import says

LIVE = {"uid-control-plane": 1, "uid-workers": 1}
BREACH = LastRun("uid-1", "run-1", LIVE, 3, "two were down\x1b", NOON - timedelta(hours=2))
ACT = RemediationRecord(
    Action.REBOOT, "w-1", "uid-w-1", NOON - timedelta(hours=3), "uid-1", "uid-workers", 1, ActionState.PROVEN
)
SILENT = replace(BREACH, exit=None, message="it did not say how it ended")


def refused(ended: LastRun | None, *acts: RemediationRecord, **changes: object) -> str:
    found = check_last_run(
        Poll(snapshot(old("w-1"), old("cp-1")), RunState(started_at=NOON), parameters(**changes)),
        LeaseState(acts, ended),
    )
    return "; ".join(map(str, found))


def test_refusal_after_a_failed_run_lists_its_remediation_actions_and_suggests_the_acknowledge_flag() -> None:
    said = refused(BREACH, ACT, replace(ACT, run_uid="uid-0", machine_name="w-0"))
    assert says(said, "[last-run]", "run-1", "10:00 UTC", "reboot of w-1", "two were down ;", "--acknowledge")
    assert "w-0" not in said
    assert "10:00 UTC: two were down" in refused(BREACH)
    assert f"{'x' * 499}…; " in refused(replace(BREACH, message="x" * 501))
    assert refused(replace(BREACH, message="down.", pause_commands=("x" * 500,))) == refused(
        replace(BREACH, message="down")
    )


def test_run_that_remediated_a_machine_but_recorded_no_result_blocks_the_next_run() -> None:
    assert refused(SILENT) == ""
    assert refused(SILENT, replace(ACT, run_uid="uid-0")) == ""
    assert SILENT.message in refused(SILENT, ACT)


def test_earlier_failed_run_blocks_a_new_run_unless_the_new_run_sets_the_acknowledge_parameter() -> None:
    assert refused(None) == ""
    assert refused(replace(BREACH, exit=0), ACT) == ""
    assert refused(BREACH, acknowledge="true") == ""
    assert refused(BREACH, workflowUid="uid-1") == "", "it is this run"
    assert refused(BREACH, workflowUid="uid-2") != ""


def test_failed_run_stops_blocking_the_next_run_once_the_spec_of_a_pool_in_both_runs_changes() -> None:
    newer = replace(BREACH, pool_generations={**LIVE, "uid-workers": 0})
    assert refused(newer) == ""
    assert refused(newer, scope="workers") == ""
    assert refused(newer, scope="control-plane") != ""


def test_failed_run_for_the_workers_blocks_the_next_run_for_the_workers_or_for_the_whole_cluster() -> None:
    """A run's record lists only the pools in its own scope."""
    narrow = replace(BREACH, pool_generations={"uid-workers": 1})
    assert refused(narrow, scope="workers") != ""
    assert refused(narrow, scope="all") != ""
    assert refused(narrow, scope="control-plane") == "", "it never looked at these"


def test_preflight_reports_both_that_the_last_run_failed_and_that_another_run_holds_the_lease() -> None:
    seen = snapshot(old("w-1"), machine("w-2"), machine("w-3"))
    poll = Poll(seen, RunState(started_at=NOON), parameters())
    ending = preflight(poll, LeaseState(last_run=BREACH), newer_run=None, holder="held by run-0")
    assert ending.decision is Decision.REFUSED
    assert ending.exit is Exit.REFUSED
    assert says(ending.sentence, "run-0 [fence]", "[last-run]")


def too_soon(seen: Snapshot, waited: float) -> bool:
    poll = Poll(seen, RunState(started_at=NOON - timedelta(seconds=waited)), parameters())
    awaited = wait_before_refusing(poll, LeaseState())
    return awaited is not None and "to report the status" in awaited.text


def test_preflight_waits_up_to_a_minute_if_a_machines_reported_status_is_stale() -> None:
    one = snapshot(stale("w-1"), machine("w-2"), machine("w-3"))
    assert too_soon(one, 59)
    assert not too_soon(one, 60)
    assert not too_soon(snapshot(), 0), "all are reported"


def test_preflight_waits_out_a_workload_api_outage_only_if_the_cluster_is_not_paused() -> None:
    away = snapshot(*(stale(name) for name in ("cp-1", "cp-2", "cp-3", "w-1", "w-2", "w-3")))
    assert too_soon(away, 3_600)
    assert not too_soon(replace(away, cluster=replace(CLUSTER, paused=True)), 0)


@pytest.mark.parametrize(("before", "waits"), [(3, True), (4, False), (5, False)])
def test_preflight_waits_instead_of_refusing_while_machines_from_a_scale_up_are_starting(
    before: int, waits: bool
) -> None:
    """The replica change ended the last run; this is the next run, started by the same commit."""
    workers = pool(WORKERS, replicas=5, generation=2)
    known = {workers.uid: PinnedPool(workers.kind, workers.name, WORKERS, 1, before, workers.strategy)}
    machines = [old("w-1"), machine("w-2"), deleting("w-3"), starting("w-4"), starting("w-5")]
    poll = build_poll(RunState(started_at=NOON), snapshot(*machines, pools=(pool(CP), workers)), parameters())
    awaited = wait_before_refusing(poll, LeaseState(run_state=RunState(started_at=NOON, pinned_pools=known)))
    assert (awaited is not None and "w-4, w-5" in awaited.text) is waits


def test_failed_run_does_not_block_the_next_run_once_its_pools_are_up_to_date() -> None:
    """The workers timed out in an earlier run and have since been repaired; the new commit changes only the control
    plane.
    """
    workers = replace(BREACH, pool_generations={"uid-workers": 1})
    known = LeaseState(last_run=workers)
    assert not [*check_last_run(Poll(snapshot(old("cp-1")), RunState(started_at=NOON), parameters()), known)]
    assert [*check_last_run(Poll(snapshot(old("cp-1"), old("w-1")), RunState(started_at=NOON), parameters()), known)]


@pytest.mark.parametrize("code", [Exit.INTERRUPTED, Exit.UNREACHABLE, Exit.FORBIDDEN])
def test_interrupted_run_blocks_the_next_run_only_if_it_rebooted_or_deleted_a_machine(
    code: Exit,
) -> None:
    assert refused(replace(BREACH, exit=code)) == ""
    assert refused(replace(BREACH, exit=code), ACT) != "", "it has done something"


def test_control_plane_budget_violation_still_blocks_new_runs_after_a_workers_only_run() -> None:
    """A control-plane budget violation is followed by a workers-only run."""
    breach = replace(BREACH, pool_generations={"uid-control-plane": 1})
    for code in (0, 4):
        later = LastRun(
            "uid-2",
            "run-2",
            {"uid-workers": 1},
            code,
            "x",
            NOON,
            find_uncovered_failure(breach, "uid-2", ["uid-workers"]),
        )
        assert "two were down" in refused(later)
        again = find_uncovered_failure(later, "uid-3", ["uid-workers"])
        assert again == breach, "however many there are"
    assert find_uncovered_failure(breach, "uid-2", ["uid-control-plane", "uid-workers"]) is None, (
        "that one has looked after it"
    )
    assert find_uncovered_failure(replace(breach, exit=0), "uid-2", ["uid-workers"]) is None


def test_lease_remembers_the_failure_of_each_pool_until_a_run_supervises_that_pool() -> None:
    def kept_by(run_uid: str, *pools: str) -> LastRun | None:
        return find_uncovered_failure(last, run_uid, pools)

    last = None
    for name in "abc":
        failure = replace(BREACH, run_uid=name, pool_generations={name: 1}, message="x" * 3000)
        last = replace(failure, earlier_failed_run=kept_by(name, name))
    everything = list(kept_by("replacement").with_earlier_runs())
    assert [(run.run_uid, len(run.message) < 1000) for run in everything] == [("c", False), ("b", True), ("a", True)]
    assert [run.run_uid for run in kept_by("next", "b").with_earlier_runs()] == ["c", "a"]


def test_lease_remembers_only_the_later_of_two_failed_runs_of_the_same_pools() -> None:
    assert find_uncovered_failure(replace(BREACH, earlier_failed_run=BREACH), "uid-2", ["uid-workers"]) == BREACH


def test_metric_of_remediation_actions_excludes_refused_actions_and_those_of_other_runs() -> None:
    lease_state = LeaseState(
        (ACT, replace(ACT, state=ActionState.REFUSED)),
        saved_by_run_uid="uid-1",
        run_state=make_run_state(NOON, replaced_count=2, peak_not_ready_count=1),
    )
    assert collect_run_metrics(lease_state, "uid-1") == {"replaced": 2, "down": 1, "acts": 1}
    assert collect_run_metrics(lease_state, "uid-2") == {"replaced": 0, "down": 0, "acts": 0}


def test_failure_of_an_earlier_run_stays_recorded_when_the_current_run_is_retried() -> None:
    assert (
        find_uncovered_failure(replace(SILENT, run_uid="uid-2", earlier_failed_run=BREACH), "uid-2", ["uid-workers"])
        == BREACH
    )
