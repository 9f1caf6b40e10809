"""In-place updates in a run: budget, completion, progress, preflight and messages."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.advice.remedies.pause_commands import pause_commands
from guards.core.lease_state import LeaseState
from guards.core.model import Machine, MachineHealthCheck, MachineSet, Snapshot
from guards.core.rollout.advance import build_poll
from guards.core.rollout.preflight import preflight
from guards.core.run_state import RunState
from guards.core.verdict import Decision, Result
from guards.exits import Exit
from tests.support.core.builders import (
    CLUSTER,
    CP,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    old,
    parameters,
    pool,
    snapshot,
)
from tests.support.core.looks import rules, watch
from tests.support.core.outages import Step
from tests.support.core.updates import updated, updating

HOUR = 3600
SETS = (
    MachineSet("old", "old", 1, 3, is_outdated=True, updates_in_place=True),
    MachineSet("new", "new", 1, 0, is_outdated=False),
)


def workers(second: float, first: Machine, *others: Machine) -> Snapshot:
    return snapshot(first, *(others or (machine("w-2"), machine("w-3"))), at=after(second))


def step(**given: object) -> Step:
    return Step(parameters(scope="workers", **given), WORKERS)


def start(seen: Snapshot, **given: object) -> Result:
    return preflight(
        build_poll(RunState(started_at=seen.taken_at), seen, parameters(**given)), LeaseState(), None, None
    )


def done_at(*states: tuple[int, Machine]) -> int:
    """Return the second at which the run completes, given (second, state) pairs for the successive states of worker
    w-1.
    """
    seconds = range(0, 900, 10)
    polls = (workers(now, [state for since, state in states if since <= now][-1]) for now in seconds)
    verdicts = watch(polls, parameters(scope="workers"), WORKERS)
    assert verdicts[-1].exit is Exit.DONE
    return seconds[len(verdicts) - 1]


def test_updating_machine_counts_against_the_budget_even_while_ready() -> None:
    verdict = step().see(workers(0, machine("w-1", in_place_update_message="annotation"), down("w-2"), old("w-3"))).last
    assert (verdict.exit, rules(verdict)) == (Exit.REFUSED, {"G2"})


def test_machine_updating_in_place_while_another_is_deleting_violates_the_budget() -> None:
    young = updating("cp-4", created_at=after(-60))
    assert "G2" in rules(Step().see(snapshot(deleting("cp-2"), young, old("cp-3"))).last)


def test_watch_mode_does_not_fail_if_an_in_place_update_starts_right_after_the_previous_one() -> None:
    polls = (workers(now, updated("w-1", 0), updating("w-2"), old("w-3")) for now in range(0, 90, 10))
    assert {verdict.exit for verdict in step().see(*polls).verdicts} == {None}


BACK = updated("w-1", 0, ready_since=after(300))


@pytest.mark.parametrize(
    ("states", "settled"),
    [
        ([(0, updating("w-1")), (20, updated("w-1", 20))], 110),
        ([(0, machine("w-1")), (20, updated("w-1", 15))], 105),
        ([(0, updated("w-1", 0)), (50, down("w-1", update_changed_at=NOON)), (300, BACK)], 390),
        ([(0, updated("w-1", 0, outdated_kubelet_version="v1.35.0")), (400, updated("w-1", 0))], 400),
    ],
    ids=["seen", "between two polls", "late reboot", "old kubelet"],
)
@pytest.mark.thorough
def test_run_completes_only_after_the_last_in_place_update_has_settled(
    states: list[tuple[int, Machine]], settled: int
) -> None:
    assert settled <= done_at(*states) < settled + 10


@pytest.mark.parametrize(
    ("first", "decision"),
    [
        (updating("w-1"), Decision.ROLL),
        (updating("w-1", update_failed=True), Decision.ROLL),
        (updated("w-1", -89), Decision.ROLL),
        (updated("w-1", -HOUR, outdated_kubelet_version="v1.35.0"), Decision.ROLL),
        (down("w-1", update_changed_at=after(-200), ready_since=after(-150)), Decision.ROLL),
        (updated("w-1", -90), Decision.CONVERGED),
        (updated("w-1", -25 * HOUR, outdated_kubelet_version="v1.35.0"), Decision.CONVERGED),
        (updated("w-1", -25 * HOUR, ready_since=after(-40)), Decision.CONVERGED),
        (down("w-1", update_changed_at=after(-2 * HOUR)), Decision.UNHEALTHY),
    ],
)
def test_preflight_treats_an_ongoing_or_just_finished_in_place_update_as_a_rollout_in_progress(
    first: Machine, decision: Decision
) -> None:
    assert start(workers(0, first)).decision is decision


def test_updating_the_same_machine_for_each_new_commit_counts_as_progress() -> None:
    run, rest = step(), (old("w-2"), old("w-3"))
    run.see(workers(0, old("w-1"), *rest))
    for turn in range(4):
        began, pools = (2 * turn + 1) * 3000, (pool(CP), pool(WORKERS, generation=turn + 1))
        for now, state in ((began, updating("w-1", began)), (began + 3000, updated("w-1", began + 3000))):
            run.see(replace(workers(now, state, *rest), pools=pools)).restart(now)
    assert {verdict.exit for verdict in run.verdicts} == {None}
    assert run.run_state is not None
    assert (run.run_state.updates.updated_in_place_count, run.run_state.tally.replaced_count) == (1, 0)


def test_run_times_out_if_the_same_machine_is_updated_in_place_again_and_again() -> None:
    polls = (workers(now, updating("w-1", now), old("w-2"), old("w-3")) for now in range(0, 4 * HOUR, 600))
    assert watch(polls, parameters(scope="workers"), WORKERS)[-1].exit is Exit.TIMED_OUT


def test_wait_for_a_machine_to_stabilize_after_an_in_place_update_does_not_time_out_the_run() -> None:
    polls = (workers(now, updated("w-1", 1)) for now in range(1, 100, 10))
    assert watch(polls, parameters(scope="workers", workersTimeout="60s"), WORKERS)[-1].exit is Exit.DONE


def test_machine_counts_as_updated_only_if_updated_during_this_run_and_ready_again() -> None:
    lost = down("w-3", update_changed_at=after(5))
    run = step().see(workers(0, old("w-1")), workers(9, updated("w-1", 5), updated("w-2", -HOUR), lost))
    assert run.run_state is not None
    assert run.run_state.updates.updated_in_place_count == 1


def test_failed_in_place_update_is_reported_immediately_and_again_when_the_step_times_out() -> None:
    failed = updating("w-1", in_place_update_message="InPlaceUpdateFailed: hook failed", update_failed=True)
    first, last = step().see(workers(0, failed), workers(2 * HOUR, failed)).verdicts
    assert (first.exit, last.exit) == (None, Exit.TIMED_OUT)
    assert "update-failed" in rules(first)
    assert "[update-failed]" in last.message
    assert "Machine w-1: InPlaceUpdateFailed: hook failed" in last.message


@pytest.mark.parametrize(
    ("hung", "awaited"),
    [(updating("w-1"), "rebooting"), (updated("w-1", 0, outdated_kubelet_version="v1.34.9"), "v1.34.9")],
)
def test_timeout_message_says_what_a_stuck_in_place_update_is_waiting_for(hung: Machine, awaited: str) -> None:
    last = step().see(workers(0, hung), workers(2 * HOUR, hung)).last
    assert last.exit is Exit.TIMED_OUT
    assert awaited in last.message


def test_pausing_the_whole_cluster_is_suggested_only_during_an_in_place_update() -> None:
    def pauses_cluster(seen: Snapshot) -> bool:
        pause = """clusters.cluster.x-k8s.io homelab --type merge -p '{"spec":{"paused":true}}'"""
        return any(pause in command for command in pause_commands(seen))

    paused = (pool(CP), pool(WORKERS, paused_object_names=("MachineDeployment homelab-workers",)))
    assert pauses_cluster(workers(0, updating("w-1")))
    assert pauses_cluster(replace(workers(0, updating("w-1")), pools=paused))
    assert not pauses_cluster(workers(0, old("w-1")))
    assert not pauses_cluster(replace(workers(0, updating("w-1")), cluster=replace(CLUSTER, paused=True)))


def announced(min_ready: int = 0, moves: bool = True) -> Snapshot:
    sets = (replace(SETS[0], updates_in_place=moves), SETS[1])
    pools = (pool(CP), pool(WORKERS, machine_sets=sets, min_ready_duration=timedelta(seconds=min_ready)))
    return snapshot(*(old(f"w-{n}", machine_set_uid="old") for n in (1, 2, 3)), pools=pools)


@pytest.mark.parametrize(
    ("seen", "enforce", "warns"),
    [
        (announced(), False, True),
        (announced(min_ready=90), False, False),
        (announced(moves=False), False, False),
        (announced(), True, False),
        (snapshot(updating("cp-1"), old("cp-2"), old("cp-3")), False, True),
    ],
)
def test_preflight_warns_about_in_place_updates_in_watch_mode_if_min_ready_seconds_is_unset(
    seen: Snapshot, enforce: bool, warns: bool
) -> None:
    result = start(seen, enforce=enforce)
    assert result.decision == Decision.ROLL
    assert ("[in-place]" in result.sentence) == warns


def test_preflight_warns_that_updates_of_an_unsupported_control_plane_are_not_gated() -> None:
    other = updating("cp-1", pool="", orphan_reason="is owned by an unknown RKE2ControlPlane")
    seen = announced()
    seen = replace(seen, pools=seen.pools[1:], machines=(other, *seen.machines_in_scope(WORKERS)))
    assert "[in-place]" in start(seen, enforce=True, scope="workers").sentence


@pytest.mark.parametrize(
    ("minutes", "selected", "moves", "warns"),
    [(5, "w-1", True, True), (30, "w-1", True, False), (5, "cp-1", True, False), (5, "w-1", False, False)],
)
def test_preflight_warns_if_the_reboot_of_an_in_place_update_could_trigger_a_machine_health_check(
    minutes: int, selected: str, moves: bool, warns: bool
) -> None:
    check = MachineHealthCheck("nodes", None, (selected,), timedelta(minutes=minutes))
    assert (
        "[health-check]" in start(replace(announced(moves=moves), machine_health_checks=(check,))).sentence
    ) is warns
