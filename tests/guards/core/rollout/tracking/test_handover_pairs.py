"""Tests that a tolerated overlap of one starting and one deleting control-plane machine (rule G3) survives commits and
pod restarts.

The two machines are recorded as a pair when the overlap is first seen.
"""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.model import Machine, Snapshot
from guards.exits import Exit
from guards.shared.values import Ready
from tests.support.core.builders import CP, NOON, after, deleting, down, machine, old, pool, snapshot
from tests.support.core.builders import WORKERS as WORKER_SCOPE
from tests.support.core.looks import rules
from tests.support.core.outages import NO_PROBE, Step

COMMITTED = {"outdated_reasons": ("version v1.35.1, wanted v1.35.2",)}
"""The Machine field overrides that mark a previously up-to-date machine as outdated by a second commit."""


def new(name: str = "cp-4", **changes: object) -> Machine:
    """Return a machine created ten minutes ago that has a Node but is not Ready yet."""
    return down(name, **{"created_at": after(-600), **changes})  # type: ignore[arg-type]


def make_poll(second: float, *machines: Machine, generation: int = 1) -> Snapshot:
    pools = (pool(CP, generation=generation), pool(WORKER_SCOPE))
    return snapshot(*machines, at=after(second), pools=pools)


def pair(second: float, *, generation: int = 1, third: Machine | None = None, **starting: object) -> Snapshot:
    """Return a snapshot in which cp-2 has been deleting since noon while cp-4 is starting."""
    return make_poll(second, deleting("cp-2", since=NOON), new(**starting), third or old("cp-3"), generation=generation)


@pytest.mark.parametrize("restart", [False, True], ids=["one-pod", "restarted"])
@pytest.mark.parametrize(
    ("starting", "third"),
    [
        (COMMITTED, old("cp-3")),
        ({"outdated_reasons": ("version", "patch", "template")}, old("cp-3")),
        ({}, machine("cp-3")),
        (COMMITTED, machine("cp-3")),
    ],
    ids=["second-commit", "larger-commit", "revert", "both"],
)
def test_new_commit_does_not_reset_the_grace_period_for_two_control_plane_machines_being_down(
    starting: dict[str, object], third: Machine, restart: bool
) -> None:
    run = Step().see(pair(1))
    if restart:
        run.restart(10)
    run.see(*(pair(s, generation=2, third=third, **starting) for s in (11, 60, 119)))
    assert set(run.exits) == {None}, run.last.message
    assert "G3" in rules(run.last)
    run.see(pair(120, generation=2, third=third, **starting))
    assert run.last.exit is Exit.REFUSED


@pytest.mark.parametrize("restarts", [(5,), (5, 50), (5, 50, 110), (119,)], ids=str)
def test_pod_restarts_do_not_extend_how_long_two_control_plane_machines_may_be_down(restarts: tuple[int, ...]) -> None:
    run = Step().see(pair(1))
    for second in restarts:
        run.restart(second).see(pair(second, **COMMITTED))
    assert set(run.exits) == {None}
    assert run.see(pair(121, **COMMITTED)).last.exit is Exit.REFUSED


def test_restarted_run_fails_if_two_control_plane_machines_have_been_down_for_an_hour() -> None:
    run = Step().see(pair(1)).restart(3_600, renewed=5).see(pair(3_600))
    assert run.last.exit is Exit.REFUSED


def test_new_commit_does_not_stop_the_run_from_briefly_tolerating_one_starting_and_one_deleting_machine() -> None:
    run = Step().see(make_poll(-5, old("cp-2"), new(**COMMITTED), old("cp-3"), generation=2))
    assert run.see(pair(1, generation=2, **COMMITTED)).last.exit is None
    assert run.see(pair(121, generation=2, **COMMITTED)).last.exit is Exit.REFUSED


@pytest.mark.parametrize("age", [after(-599), NOON, after(-1)])
def test_run_fails_if_a_machine_is_deleted_while_an_outdated_one_that_is_not_the_newest_is_starting(
    age: object,
) -> None:
    younger = machine("cp-3", created_at=age)
    run = Step().see(pair(1, generation=2, third=younger, **COMMITTED))
    assert run.last.exit is Exit.REFUSED


@pytest.mark.parametrize("restart", [False, True], ids=["one-pod", "restarted"])
@pytest.mark.parametrize("starting", [{}, COMMITTED], ids=["up-to-date", "after-a-commit"])
def test_run_fails_if_a_machine_that_was_ready_before_is_down_while_another_is_deleting(
    starting: dict[str, object], restart: bool
) -> None:
    run = Step().see(make_poll(-60, old("cp-2"), machine("cp-4", created_at=after(-600)), old("cp-3")))
    if restart:
        run.restart(-30)
    assert run.see(pair(1, **starting)).last.exit is Exit.REFUSED


def test_run_fails_if_a_new_machine_stops_being_ready_while_another_machine_is_being_deleted() -> None:
    well = {"ready_status": Ready.TRUE}
    run = Step().see(pair(1), pair(20, **well), pair(30))
    assert run.exits == [None, None, Exit.REFUSED]


@pytest.mark.parametrize(("age", "excused"), [(2_699, True), (2_700, False)])
def test_run_does_not_tolerate_deleting_the_next_machine_while_the_new_one_is_stuck_starting(
    age: int, excused: bool
) -> None:
    """A machine starting for longer than controlPlaneTimeout (45m) counts as stuck, but an overlap that is already
    tolerated keeps its grace period.
    """
    born = {"created_at": after(-age)}
    run = Step().see(pair(0, **born))
    assert (run.last.exit is None) is excused
    if excused:
        assert set(run.see(pair(10, **born), pair(119, **born)).exits) == {None}
        assert run.see(pair(120, **born)).last.exit is Exit.REFUSED


def test_another_new_machine_does_not_restart_the_grace_period_for_two_machines_being_down() -> None:
    """The grace period does not restart even if the API server's clock jumps back, so that the deletion appears to have
    just begun.
    """
    run = Step().see(pair(1), pair(20, ready_status=Ready.TRUE))
    jumped = [
        replace(
            make_poll(second, deleting("cp-2", since=NOON), machine("cp-4"), new("cp-5", created_at=after(15))),
            server_clock_offset=timedelta(seconds=-60),
        )
        for second in (60, 119, 120)
    ]
    assert set(run.see(*jumped[:2]).exits) == {None}, run.last.message
    assert run.see(jumped[2]).last.exit is Exit.REFUSED


@pytest.mark.parametrize("change", [{"uid": "uid-another"}, {"name": "cp-9", "uid": "uid-cp-9"}], ids=str)
def test_only_the_new_control_plane_machine_may_be_not_ready_while_an_old_one_is_being_deleted(
    change: dict[str, object],
) -> None:
    """The not-Ready machine is neither up to date nor the newest, so it could be tolerated only if mistaken for the
    recorded starting machine.
    """
    older = {"created_at": after(-9_000), **change, **COMMITTED}
    run = Step().see(pair(1)).see(pair(20, third=machine("cp-3"), **older))
    assert run.last.exit is Exit.REFUSED


def test_each_overlap_of_a_starting_and_a_deleting_control_plane_machine_gets_its_own_time_limit() -> None:
    run = Step().see(pair(1), pair(90), make_poll(100, machine("cp-4", created_at=after(-600)), old("cp-3")))
    second = [deleting("cp-3", since=after(700)), new("cp-5", created_at=after(200)), machine("cp-4")]
    run.see(make_poll(701, *second), make_poll(819, *second))
    assert set(run.exits) == {None}, run.last.message
    assert run.see(make_poll(820, *second)).last.exit is Exit.REFUSED


def test_run_fails_if_a_third_machine_goes_down_while_one_is_deleting_and_another_is_starting() -> None:
    """One deleting plus one starting machine is tolerated; a third machine down, or a second deletion, fails the run at
    once.
    """
    run = Step().see(pair(1)).see(pair(20, third=down("cp-3", outdated_reasons=("version",))))
    assert run.last.exit is Exit.REFUSED
    run = Step().see(pair(1)).see(pair(20, third=deleting("cp-3", since=after(10))))
    assert run.last.exit is Exit.REFUSED


def test_run_fails_if_a_deleting_and_a_starting_control_plane_machine_overlap_for_too_long() -> None:
    assert Step().see(pair(120)).last.exit is Exit.REFUSED
    assert Step().see(pair(3_600, **COMMITTED)).last.exit is Exit.REFUSED


@pytest.mark.parametrize(
    ("why", "rule"),
    [
        ({"in_place_update_message": "annotation update-in-progress is set"}, "G2"),
        ({"unmet_condition_messages": ("StorageSettled is False",)}, "G5"),
    ],
    ids=str,
)
def test_in_place_update_violates_the_budget_while_another_control_plane_machine_is_being_deleted(
    why: dict[str, object], rule: str
) -> None:
    """The machine has been Ready for a month, so it does not qualify for the exception for never-Ready machines."""
    run = Step().see(
        *(make_poll(s, deleting("cp-2", since=NOON), machine("cp-4", **why), old("cp-3")) for s in (1, 16, 31))
    )
    assert run.last.exit is Exit.REFUSED
    assert rule in rules(run.last)
    assert "G3" not in rules(run.last)


def out_of_sight(seen: Snapshot) -> Snapshot:
    return replace(seen, cluster=NO_PROBE)


def test_workload_api_outage_while_two_control_plane_replacements_overlap_does_not_fail_the_run() -> None:
    """cp-5 was created because cp-4 became Ready, but cp-4's status shows this only once the workload API is reachable
    again.
    """
    run = Step().see(pair(1))
    run.see(*(out_of_sight(make_poll(s, new(), new("cp-5", node_name=""), old("cp-3"))) for s in (60, 300, 599)))
    assert set(run.exits) == {None}, run.last.message


def test_machine_that_failed_before_an_api_outage_still_counts_as_down_during_the_outage() -> None:
    run = Step().see(pair(1), make_poll(60, machine("cp-4"), machine("cp-5"), old("cp-3")))
    failed = down("cp-4", ready_since=after(100))
    run.see(make_poll(101, failed, machine("cp-5"), old("cp-3")))
    assert set(run.exits) == {None}
    run.see(out_of_sight(make_poll(200, failed, machine("cp-5"), new("cp-6", node_name=""))))
    assert run.last.exit is Exit.REFUSED
