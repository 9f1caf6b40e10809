"""Successors that have passed their comparison, and are still watched. Here, w-3 has replaced w-0."""

from dataclasses import replace

import pytest

from guards.core.gate.replacements.baselines import (
    build_comparison,
    find_stored_baseline,
    second_look_waits,
    watched_records,
    with_passed_records,
)
from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.gate.replacements.records import current_records
from guards.core.permits import MACHINE, Permit
from guards.core.replacements import ReplacementRecords
from guards.core.wording import commands
from guards.core.workloads import WorkloadReadings
from tests.guards.core.gate.replacements.test_workload_rules import (
    FAILING,
    RECORD,
    WEB,
    compared,
    reading,
    released,
    waits_before,
)
from tests.support.core.builders import after
from tests.support.gate.polls import cases, make_poll, permit, record, with_gate, with_snapshot
from tests.support.gate.second_check import violated_invariants

PASSED = replace(RECORD, passed_at=after(-600))
DAY = 86_400


def watching(answer=None, passed=(PASSED,), **facts):
    """Return a poll with these closed records, and this answer to the comparison of w-3."""
    poll = make_poll(**{"w": "old old new", "preconditions": "workloads"} | facts)
    gate = poll.snapshot.gate
    poll = with_gate(poll, replace(gate, records=replace(gate.records, passed=tuple(passed))))
    answers = {build_comparison(poll, PASSED): answer} if answer else {}
    return with_snapshot(poll, workload_readings=WorkloadReadings(comparisons=answers))


def updated(poll, *open_records):
    return with_passed_records(poll, replace(poll.snapshot.gate.records, replacements=open_records), [])


@pytest.mark.parametrize(("seconds_left", "is_watched"), [(1, True), (0, False)])
def test_watch_ends_at_its_time(seconds_left, is_watched):
    poll = watching(passed=[replace(PASSED, watched_until=after(seconds_left))])
    assert bool(watched_records(poll)) is is_watched


def test_successor_that_is_being_replaced_is_no_longer_watched():
    assert watched_records(watching(records=[record("w", "w-3")])) == []


@pytest.mark.parametrize(
    ("answer", "is_reopened"),
    **cases({
        "broken for 30 s": (FAILING, True),
        "broken for 29 s": (reading(lasted=29, regressions=(WEB,)), False),
        "working": (reading(), False),
    }),
)  # fmt: skip
def test_record_opens_again_if_its_successor_stays_broken(answer, is_reopened):
    records = updated(watching(answer))
    messages = [each.wait_message for each in records.replacements]
    assert messages == (["the workloads of w-3 (failing)"] if is_reopened else [])
    assert bool(records.passed) is not is_reopened


@pytest.mark.parametrize(
    ("workers", "open_records", "watched_until"),
    **cases({
        "finished": ("new new new", [], after(DAY)),
        "a machine is outdated": ("old new new", [], None),
        "a replacement is open": ("new new new", [record("cp", "cp-3")], None),
    }),
)  # fmt: skip
def test_last_day_of_the_watch_begins_when_the_rollout_is_finished(workers, open_records, watched_until):
    (kept,) = updated(watching(w=workers), *open_records).passed
    assert kept.watched_until == watched_until


def test_closed_record_has_passed_its_checks_and_waits_for_nothing():
    closed = replace(PASSED, name="w-9", wait_message="a")
    _, kept = with_passed_records(watching(reading()), ReplacementRecords(), [closed]).passed
    assert (kept.has_passed_checks, kept.wait_message) == (True, "")


def test_faster_pool_does_not_push_out_the_last_two_successors_of_an_unfinished_one():
    successors = ["w-1", "w-2", "w-3", "x-1", "x-2", "x-3"]
    passed = [
        replace(PASSED, name=f"before-{name}", pool_key=f"workers/{name[0]}", successor_name=name, passed_at=after(age))
        for age, name in enumerate(successors, start=-600)
    ]
    poll = watching(passed=passed, w="new new new old", w_pool={"replicas": 4}, x="new new new")
    assert [each.successor_name for each in updated(poll).passed] == ["w-2", "w-3", "x-2", "x-3"]


@pytest.mark.parametrize(
    ("answer", "expected"),
    **cases({
        "working": (reading(50), []),
        "outdated": (reading(51), [("baseline", ROUTINE_WAIT_KEY, "")]),
        "broken": (FAILING, [("workload", ROUTINE_WAIT_KEY, "the workloads of w-3")]),
    }),
)  # fmt: skip
def test_next_permit_needs_a_current_result(answer, expected):
    waits = second_look_waits(watching(answer), PASSED)
    assert [(wait.rule, wait.key, wait.awaited_description) for wait in waits] == expected


def test_unreadable_successor_shows_the_error_and_offers_to_connect():
    poll = watching(reading(error="401"))
    (wait,) = second_look_waits(poll, PASSED)
    assert (wait.key, wait.detail, wait.remedies[0].command) == ("w-3", "401", commands.cli(poll, "connect"))


@pytest.mark.parametrize(("enforce", "names"), [(True, ["w-0"]), (False, [])])
def test_only_an_enforcing_run_watches_a_successor_that_has_passed(enforce, names):
    assert [each.name for each in current_records(compared(reading(), enforce=enforce)).passed] == names


@pytest.mark.parametrize(("name", "is_held"), [("w-3", False), ("w-2", True)])
def test_revert_may_take_a_watched_successor_without_a_current_result(name, is_held):
    assert bool(waits_before(released(watching(w="new old old"), "w-3"), name)) is is_held


def test_revert_may_take_a_successor_that_has_passed_before_the_broken_one():
    earlier = replace(PASSED, name="w-9", successor_name="w-2")
    poll = watching(passed=[earlier], w="new old old", records=[RECORD])
    assert waits_before(released(poll, "w-2", "w-3"), "w-2") == []


@pytest.mark.parametrize(("answer", "expected"), [(FAILING, {"replacement"}), (reading(), set())])
def test_second_check_refuses_a_working_machine_while_a_passed_successor_is_broken(answer, expected):
    assert violated_invariants(watching(answer), permit("w-old", 1)) == expected


@pytest.mark.parametrize(
    ("names", "expected"), [((), {"replacement", "order"}), (("w-1", "w-2"), set())], ids=["old", "released"]
)
def test_second_check_lets_only_a_released_worker_pass_an_owed_workload_and_the_control_plane(names, expected):
    poll = released(watching(passed=[], cp="old old old"), *names)
    gate = poll.snapshot.gate
    baseline = replace(gate.records.cluster_baseline, owed_names=("Deployment shop/web",))
    poll = with_gate(poll, replace(gate, records=replace(gate.records, cluster_baseline=baseline)))
    assert violated_invariants(poll, permit("w-old", 1)) == expected


@pytest.mark.parametrize(
    ("control_plane", "successors", "expected"),
    [("new new new", [], {"replacement"}), ("new new new", ["w-1"], set()), ("old old old", ["w-1"], {"order"})],
)
def test_second_check_lets_an_automatic_run_take_only_an_open_successor_while_a_workload_is_owed(
    control_plane, successors, expected
):
    records = [record("w", name) for name in successors]
    poll = watching(passed=[], cp=control_plane, w="old new new", records=records)
    poll = released(poll, "w-1", is_automatic=True)
    gate = poll.snapshot.gate
    baseline = replace(gate.records.cluster_baseline, owed_names=("Deployment shop/web",))
    poll = with_gate(poll, replace(gate, records=replace(gate.records, cluster_baseline=baseline)))
    assert violated_invariants(poll, permit("w-old", 0)) == expected


def test_second_check_gives_a_released_worker_no_go_ahead_while_a_workload_is_owed():
    poll = released(watching(passed=[], replaceMachine="w-1"), "w-1", "w-2")
    gate = poll.snapshot.gate
    baseline = replace(gate.records.cluster_baseline, owed_names=("Deployment shop/web",))
    poll = with_gate(poll, replace(gate, records=replace(gate.records, cluster_baseline=baseline)))
    assert violated_invariants(poll, Permit(MACHINE, "w-1", "uid-w-1", go_ahead_of="run-1")) == {"replacement"}


def test_second_check_allows_a_machine_that_is_down_beside_a_broken_successor():
    assert violated_invariants(watching(FAILING, w="old+broken old new"), permit("w-old", 1)) == set()


def test_second_check_allows_the_broken_successor_itself():
    assert violated_invariants(watching(FAILING, w="new new old"), permit("w-old", 0)) == set()


def test_second_check_allows_the_retry_of_a_named_successor_beside_a_broken_one():
    poll = watching(FAILING, w="old new new", records=[record("w", "w-1")], repair_machines="w-1")
    assert violated_invariants(poll, permit("w-old", 0)) == set()


def test_second_check_ignores_a_failing_comparison_of_another_node():
    poll = watching(FAILING, passed=[replace(PASSED, successor_name="cp-3", pool_key=record("cp").pool_key)])
    assert violated_invariants(poll, permit("w-old", 1)) == set()


def test_successor_that_is_gone_ends_the_watch_of_no_other():
    assert watched_records(watching(passed=[replace(PASSED, name="w-8", successor_name="w-9"), PASSED])) == [PASSED]


def test_only_the_restarts_after_a_successor_has_passed_count():
    counts = {"shop/web-0/main": 3}
    poll = compared(reading(restart_counts=counts))
    (passed,) = current_records(poll).passed
    assert build_comparison(poll, passed).restart_counts == counts
    assert build_comparison(poll, RECORD).restart_counts is None


@pytest.mark.parametrize(
    ("answer", "names"), [(reading(), ["w-2", "w-1"]), (reading(lasted=5, regressions=(WEB,)), ["w-3", "w-2", "w-1"])]
)
def test_earlier_successor_is_forgotten_only_while_it_works(answer, names):
    later = [replace(PASSED, name=f"before-w-{n}", successor_name=f"w-{n}", passed_at=after(-n)) for n in (1, 2)]
    poll = watching(answer, passed=[*later, PASSED], w="new new new")
    assert [each.successor_name for each in updated(poll).passed] == names


@pytest.mark.parametrize(("name", "expected"), [("w-3", RECORD.workload_baseline), ("w-2", None)])
def test_released_successor_hands_on_the_baseline_that_it_has_passed(name, expected):
    assert find_stored_baseline(released(watching(w="new old old"), "w-2", "w-3"), name) == expected
