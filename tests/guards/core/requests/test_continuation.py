from dataclasses import replace

import pytest

from guards.core.checkpoint import with_values
from guards.core.lease_state import LeaseState
from guards.core.request_record import Ending, Origin, with_generation
from guards.core.requests.continuation import (
    arguments_of_next_run,
    count_runs_without_progress,
    next_run_name,
    record_backstop_pass,
)
from guards.parameters import Scope
from guards.subcommand_parameters import BackstopStarts
from tests.support.core.builders import CP, NOON, WORKERS, after, make_run_state, parameters
from tests.support.core.requests import polled, recorded, seen
from tests.support.gate.polls import NEW, OLD, make_poll

CLOSED = replace(recorded(None), request=None)
CASES = {
    "a full Workflow": (seen(), recorded(), "all", "all"),
    "a lost pod": (seen(), recorded(Ending.LOST_POD), "all", "all"),
    "a hold": (seen(), recorded(Ending.HOLD), "all", "all"),
    "a stop": (seen(), recorded(Ending.STOPPED), None, None),
    "a failure": (seen(), recorded(Ending.FAILED), None, None),
    "a later commit": (seen(), recorded(Ending.CHANGED), None, "all"),
    "a repair": (seen(), recorded(is_repair=True), None, None),
    "a user's Workflow": (seen(), recorded(origin=Origin.OWN_WORKFLOW), None, None),
    "another Cluster": (seen(uid="other"), recorded(), None, None),
    "a restored etcd": (seen(restored="it went back"), recorded(), None, None),
    "already started": (
        seen(),
        replace(recorded(), pending_run_name=next_run_name(seen(), recorded(), parameters())),
        None,
        None,
    ),
    "two fruitless runs": (seen(), recorded(origin=Origin.BACKSTOP, no_progress_run_count=1), None, None),
    "two fruitless runs that the estimate hides": (
        seen(),
        recorded(origin=Origin.BACKSTOP, no_progress_run_count=2, outdated_count=9),
        None,
        None,
    ),
    "a new control plane": (seen(generation=3), recorded(), None, None),
    "a new control plane outside the scope": (seen(generation=3), recorded(scope=WORKERS), WORKERS, WORKERS),
    "new workers": (seen(template="b"), recorded(), CP, "all"),
    "only new workers": (seen("w-1", template="b"), recorded(), None, "all"),
    "new workers of a workers' run": (seen(template="b"), recorded(scope=WORKERS), None, None),
    "workers that a person left out": (seen("w-1"), recorded(Ending.SUCCEEDED, scope=CP), None, None),
    "no request": (seen(), CLOSED, None, "all"),
    "a fresh commit": (seen(age=599), CLOSED, None, None),
    "a machine down": (seen(broken="w-2"), CLOSED, None, None),
}


def next_run(state, record, starts="all", **lease_state):
    return arguments_of_next_run(polled(state), record, LeaseState(**lease_state), BackstopStarts(starts))


@pytest.mark.parametrize("case", CASES)
def test_the_scope_of_the_next_run_by_default_and_with_all(case):
    state, record, *expected = CASES[case]
    scopes = [(next_run(state, record, starts) or {}).get("scope") for starts in BackstopStarts]
    assert scopes == [None, None, *expected]


def test_only_an_unfinished_run_passes_on_its_limits():
    assert next_run(seen(), recorded(), "continue")["stuckAfter"] == next_run(seen(), recorded())["stuckAfter"] == "41m"
    assert next_run(seen(), recorded(Ending.SUCCEEDED)) == {"scope": "all"}


def test_a_run_that_saw_a_restore_is_not_followed():
    progress = make_run_state(started_at=NOON, backup_restore_evidence="it went back")
    assert not next_run(seen(), recorded(), run_state=progress, saved_by_run_uid="earlier")
    assert next_run(seen(), recorded(), run_state=progress, saved_by_run_uid="another")
    assert next_run(
        seen(), recorded(), run_state=with_values(progress, backup_restore_evidence=""), saved_by_run_uid="earlier"
    )


def test_which_runs_are_fruitless():
    record = recorded(origin=Origin.BACKSTOP)
    assert count_runs_without_progress(seen(), record) == 1
    assert count_runs_without_progress(seen(template="b"), recorded(origin=Origin.BACKSTOP, scope=CP)) == 1
    assert count_runs_without_progress(seen(template="b"), record) == 0
    assert count_runs_without_progress(seen("w-1"), record) == 0
    assert count_runs_without_progress(seen(), replace(record, run_ending=Ending.HOLD)) == 0
    assert count_runs_without_progress(seen(), recorded()) == 0


def test_a_request_closes_only_once_the_cluster_has_settled():
    record = recorded(Ending.FAILED)
    assert record_backstop_pass(polled(seen("")), record) == CLOSED
    assert record_backstop_pass(polled(seen("", age=5)), record) == record
    assert record_backstop_pass(polled(seen("", broken="w-1")), record) == record


def test_work_waits_from_the_first_pass_that_sees_it():
    assert record_backstop_pass(polled(), CLOSED).waiting_since == NOON
    assert record_backstop_pass(polled(), replace(CLOSED, waiting_since=after(-9))).waiting_since == after(-9)


def test_work_that_is_gone_no_longer_waits():
    assert record_backstop_pass(polled(seen("", age=5)), replace(CLOSED, waiting_since=NOON)) == CLOSED


@pytest.mark.parametrize(("outdated", "asked", "expected"), [("w-1", "all", "all"), ("cp-1", CP, CP)])
def test_a_change_that_has_rested_is_started_within_the_asked_scope(outdated, asked, expected):
    assert next_run(seen(outdated, age=600), recorded(Ending.SUCCEEDED, scope=Scope(asked))) == {"scope": expected}


@pytest.mark.parametrize(("workers", "expected"), [(OLD, {"scope": WORKERS}), (NEW, None)])
def test_an_enforced_cluster_gets_a_run_only_for_a_removal(workers, expected):
    poll = make_poll(w=workers)
    record = with_generation(recorded(Ending.SUCCEEDED), poll.snapshot)
    assert arguments_of_next_run(poll, record, LeaseState(), BackstopStarts.ALL) == expected


def test_work_that_waits_anew_gets_another_name():
    assert next_run_name(seen(), CLOSED, parameters()) != next_run_name(
        seen(), replace(CLOSED, waiting_since=NOON), parameters()
    )


def test_a_watching_run_has_the_same_name_whether_or_not_the_other_scope_was_read():
    own_pools = replace(seen(), pools=seen().pools_in_scope(WORKERS))
    watching = parameters(scope=WORKERS)
    assert next_run_name(seen(), recorded(), watching) == next_run_name(own_pools, recorded(), watching)
