"""Tests of how hooks affect permits and replacement records, one poll at a time."""

from dataclasses import replace

import pytest

from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.gate.replacements.departures import build_departure, with_pending_hooks
from guards.core.gate.replacements.hooks import (
    after_hook_waits,
    are_after_hooks_due,
    find_missing_hooks,
    has_machine_hooks,
    pending_hook_waits,
)
from guards.core.gate.replacements.records import max_open_replacements, open_replacements
from guards.core.gate.replacements.running_hooks import has_running_hooks, is_in_hook_stage
from guards.core.replacements import Departure
from guards.core.rollout.rounds import with_rounds
from guards.core.rounds import HookRun, Preparation
from guards.core.verdict import Wait
from guards.core.workloads import WorkloadBaseline
from guards.parameters import Scope
from guards.shared.argo.stages import Stage
from tests.support.core.builders import machine
from tests.support.gate.builders import (
    CP_2,
    CP_3,
    CP_KEY,
    W_2,
    W_3,
    WORKERS_KEY,
    ago,
    failed,
    make_poll,
    opened,
    permit,
    ready,
    succeeded,
    vacant,
)
from tests.support.hooks.polls import AFTER, BEFORE, END, START, hooks, in_round, ran

GONE = Departure("w-0", "node-0", "10.0.0.9", "v1.33.0", {"prepare": "osd 4"})
PENDING = succeeded("w-0", "w-1", departures_awaiting_hooks=(GONE,))
CP_1 = machine("cp-1", addresses=("10.0.0.1", "fd00::1"), version="v1.34.0")
KNOWN = Departure("cp-1", "node-cp-1", "10.0.0.1,fd00::1", "v1.34.0")
PREPARED = replace(KNOWN, before_hook_results={"prepare": "osd 1"})


def control_plane(*records, **facts):
    return make_poll(CP_1, CP_2, CP_3, records=records, **hooks(CP_KEY), **facts)


@pytest.mark.parametrize(("phase", "serial"), [(START, False), (BEFORE, True), (AFTER, True), (END, False)])
def test_per_machine_hooks_limit_the_run_to_one_replacement_at_a_time(phase, serial):
    poll = make_poll(**hooks(**{phase: ["one"]}), max_concurrent_unavailable=3)
    assert has_machine_hooks(poll, WORKERS_KEY) == serial
    assert has_machine_hooks(poll, CP_KEY) is False
    assert max_open_replacements(poll) == (1 if serial else 3)


@pytest.mark.parametrize(
    ("changes", "expected"), [({}, True), ({"abandoned_reason": "stopped"}, False), ({"stage": Stage.REPLACE}, False)]
)
def test_run_stops_waiting_for_before_machine_hooks_once_the_replacement_starts_or_is_abandoned(changes, expected):
    assert is_in_hook_stage(make_poll(run_state=in_round("w-1", **changes))) is expected


@pytest.mark.parametrize(
    ("run_state", "phases"),
    [
        ({}, [START, BEFORE]),
        (in_round("w-1", ran(START, snapshot=""), ran(BEFORE, prepare="")), []),
        (in_round("w-1", ran(START, "failed", snapshot=""), ran(BEFORE, "failed", prepare="")), [START, BEFORE]),
        (in_round("w-1", ran(START, number=6, snapshot=""), ran(BEFORE, number=6, prepare="")), [BEFORE]),
        (in_round("w-1", ran(START, other=""), ran(BEFORE, snapshot="")), [START, BEFORE]),
        (in_round("w-1", ran(AFTER, prepare="")), [START, BEFORE]),
        (in_round("w-2", ran(BEFORE, prepare="")), [START, BEFORE]),
        (in_round("w-1", ran(BEFORE, prepare=""), abandoned_reason="w-2 goes first"), [START, BEFORE]),
    ],
)
def test_before_machine_hook_must_run_again_if_it_failed_or_ran_for_another_replacement(run_state, phases):
    names = {START: ("snapshot",), BEFORE: ("prepare",)}
    assert find_missing_hooks(make_poll(**hooks(), run_state=run_state), WORKERS_KEY, "w-1") == {
        phase: names[phase] for phase in phases
    }


def test_all_unfinished_hooks_are_named_in_one_waiting_message():
    reason = "waiting for the hooks beforeRollout (a, b) and beforeMachine (c)"
    assert [*pending_hook_waits({START: ("a", "b"), BEFORE: ("c",)}), *pending_hook_waits({})] == [
        Wait("hook", reason, key=ROUTINE_WAIT_KEY)
    ]


def test_machine_replacement_is_not_complete_until_its_after_machine_hook_has_finished():
    poll = make_poll(**hooks())
    assert [each.reason for each in after_hook_waits(poll, PENDING)] == ["waiting for the hooks afterMachine (purge)"]
    assert list(after_hook_waits(poll, replace(PENDING, departures_awaiting_hooks=()))) == []


@pytest.mark.parametrize(
    ("successor", "changes", "due"),
    [
        (ready("w-1", 10), {}, True),
        (failed("w-1", 10), {}, False),
        (replace(ready("w-1", 10), node_name=""), {}, False),  # the nodeRef is stored after the conditions
        (ready("w-1", 10, is_status_stale=True), {}, False),
        (ready("w-1", 10, in_place_update_message="rebooting"), {}, False),
        (ready("w-1", 10), {"departures_awaiting_hooks": ()}, False),
        (ready("w-1", 10), {"gone_at": None}, False),
        (ready("w-1", 10), {"successor_name": ""}, False),
        (ready("w-1", 10), {"successor_name": "", "is_scale_down": True}, True),
        (ready("w-1", 10), {"successor_name": "", "is_scale_down": True, "gone_at": None}, False),
        (ready("w-1", 10), {"successor_name": "", "is_scale_down": True, "departures_awaiting_hooks": ()}, False),
    ],
)
def test_after_machine_hook_may_run_once_the_old_machine_is_gone_and_the_new_one_is_ready(successor, changes, due):
    assert are_after_hooks_due(make_poll(successor, W_2, W_3), replace(PENDING, **changes)) is due


@pytest.mark.parametrize(
    ("run", "prepared"),
    [
        (ran(BEFORE, prepare="osd 1", quiet=""), {"prepare": "osd 1"}),
        (ran(BEFORE, "failed", prepare="osd 1"), {}),
        (ran(START, prepare="osd 1"), {}),
        (HookRun(7, BEFORE, ("too-long",)), {"too-long": ""}),
    ],
)
def test_output_of_successful_before_machine_hooks_is_saved_when_the_machine_is_removed(run, prepared):
    poll = control_plane(run_state=in_round("cp-1", run))
    assert (build_departure(poll, "cp-1"), build_departure(poll, "cp-0")) == (
        replace(KNOWN, before_hook_results=prepared),
        Departure("cp-0"),
    )


def test_pending_hook_calls_are_dropped_if_the_pool_no_longer_has_hooks():
    record = replace(PENDING, permitted_departure=GONE)
    assert with_pending_hooks(make_poll(records=[record], **hooks(CP_KEY)), record) == succeeded("w-0", "w-1")


@pytest.mark.parametrize(
    ("stored", "result", "expected"),
    [
        (None, "osd 1", PREPARED),
        (PREPARED, "", PREPARED),
        (replace(KNOWN, before_hook_results={"prepare": "old"}), "osd 1", PREPARED),
        (GONE, "", KNOWN),
    ],
)
@pytest.mark.parametrize("record", [opened("cp-1"), succeeded("cp-0", "cp-1")], ids=["first", "successor"])
def test_inputs_for_a_machines_after_machine_hooks_are_saved_once_it_has_a_permit(record, stored, result, expected):
    run_state = in_round("cp-1", ran(BEFORE, prepare=result))
    poll = control_plane(replace(record, permitted_departure=stored), permits=[permit("cp-1")], run_state=run_state)
    assert with_pending_hooks(poll, record) == replace(record, permitted_departure=expected)


def test_values_saved_for_after_machine_hooks_are_discarded_if_the_machine_loses_its_permit():
    record = opened("cp-1", permitted_departure=PREPARED)
    assert with_pending_hooks(control_plane(record, permits=[permit("cp-2")]), record).permitted_departure is None
    orphan = replace(record, pool_key="workers/deleted")
    assert with_pending_hooks(make_poll(permits=[permit("cp-1")], **hooks("")), orphan).permitted_departure is None


@pytest.mark.parametrize(
    ("stored", "expected"),
    [
        ([], [KNOWN]),
        ([opened("cp-0", permitted_departure=PREPARED)], [PREPARED]),
        ([opened("cp-0", permitted_departure=GONE)], [KNOWN]),
        ([opened("cp-9", permitted_departure=PREPARED)], [KNOWN]),
        (
            [succeeded("cp-0", "cp-1", departures_awaiting_hooks=(GONE,), permitted_departure=PREPARED)],
            [GONE, PREPARED],
        ),
        ([vacant("cp-0", successor_name="cp-1", departures_awaiting_hooks=(GONE,))], [GONE]),
        ([succeeded("cp-0", "cp-1", departures_awaiting_hooks=(PREPARED,))], [PREPARED]),
        ([succeeded("cp-0", "cp-4", removed_machine_name="cp-1", removal_started_at=ago(5))], []),
    ],
)
def test_after_machine_hooks_are_queued_exactly_once_for_a_removed_machine(stored, expected):
    record = opened("cp-0", removal_started_at=ago(5), removed_machine_name="cp-1")
    assert with_pending_hooks(control_plane(*stored), record) == replace(
        record, departures_awaiting_hooks=tuple(expected)
    )


@pytest.mark.parametrize(("permitted", "added"), [(None, (Departure("cp-9"),)), (Departure("cp-9"), ())])
def test_after_machine_hooks_become_pending_for_a_replacement_machine_removed_without_a_permit(permitted, added):
    stored = vacant("cp-0", successor_name="cp-9", departures_awaiting_hooks=(GONE,), permitted_departure=permitted)
    record = opened("cp-0", removed_machine_name="cp-9", removal_started_at=ago(5))
    assert with_pending_hooks(control_plane(stored), record).departures_awaiting_hooks == (GONE, *added)


@pytest.mark.parametrize(("in_place", "expected"), [(True, (KNOWN,)), (False, ())])
def test_after_machine_hooks_also_run_for_a_machine_that_was_updated_in_place(in_place, expected):
    record = opened("cp-1", removal_started_at=ago(5), successor_name="cp-1", is_in_place=in_place)
    poll = make_poll(replace(CP_1, in_place_update_message="running"), CP_2, CP_3, **hooks(CP_KEY))
    assert with_pending_hooks(poll, record).departures_awaiting_hooks == expected


@pytest.mark.parametrize(
    ("pending", "failure", "since", "left", "expected"),
    [
        ((GONE,), "", ago(50), (), ago(0)),
        ((GONE,), "", None, (), None),
        ((GONE,), "failed", ago(50), (GONE,), ago(50)),
        ((GONE, KNOWN), "", ago(50), (KNOWN,), ago(50)),
        ((), "", ago(50), (), ago(50)),
    ],
)
def test_new_machine_counts_as_available_only_since_the_last_after_machine_hook_succeeded(
    pending, failure, since, left, expected
):
    record = replace(PENDING, departures_awaiting_hooks=pending, available_at=since)
    poll = make_poll(records=[record], **hooks(), run_state=in_round("w-0", ran(AFTER, failure, purge="")))
    assert with_pending_hooks(poll, record) == replace(record, departures_awaiting_hooks=left, available_at=expected)


@pytest.mark.parametrize(
    ("runs", "changes", "running"),
    [
        ([], {}, True),
        ([ran(START, snapshot="")], {}, True),
        ([ran(START, snapshot=""), ran(BEFORE, number=6, prepare="")], {}, True),
        ([ran(START, snapshot=""), ran(BEFORE, prepare="")], {}, False),
        ([ran(START, snapshot=""), ran(BEFORE, "failed", prepare="")], {}, False),
        ([], {"abandoned_reason": "stopped"}, False),
        ([], {"stage": Stage.REPLACE}, False),
    ],
)
def test_hooks_count_as_running_until_both_before_rollout_and_before_machine_hooks_have_finished(
    runs, changes, running
):
    run_state = in_round("w-1", *runs, hook_calls={START: "call", BEFORE: "call"}, **changes)
    assert has_running_hooks(make_poll(run_state=run_state)) is running


def test_machine_that_is_gone_keeps_the_results_of_its_hooks():
    poll = make_poll(run_state=in_round("w-0", ran(BEFORE, prepare="receipt")), **hooks())
    assert build_departure(poll, "w-0").before_hook_results == {"prepare": "receipt"}


@pytest.mark.parametrize(
    ("hook", "called_for", "successor", "is_pending"),
    [
        ("purge", "w-1", "w-1", False),
        ("other", "w-1", "w-1", True),
        ("purge", "w-0", "w-0", False),
        ("purge", "w-0", "w-1", True),
    ],
    ids=["replaced", "another hook ran", "updated in place", "removed after its update"],
)
def test_hooks_count_only_if_all_ran_for_the_latest_departure(hook, called_for, successor, is_pending):
    record = succeeded("w-0", successor, departures_awaiting_hooks=(Departure("w-0"),))
    run = replace(ran(AFTER, **{hook: ""}), successor_name=called_for)
    poll = make_poll(records=[record], run_state=in_round("w-0", run, stage=Stage.FINISH), **hooks())
    assert bool(with_pending_hooks(poll, record).departures_awaiting_hooks) is is_pending


def test_machine_that_leaves_after_its_round_keeps_the_results_of_its_hooks():
    ended = {"rounds": (), "preparations": {"w-1": Preparation(7, "prepare", ago(60), ago(60))}}
    poll = make_poll(run_state=in_round("w-1", ran(BEFORE, prepare="receipt")) | ended, **hooks())
    assert build_departure(poll, "w-1").before_hook_results == {"prepare": "receipt"}


@pytest.mark.parametrize("leaving", [[machine("w-1", deleting_since=ago(5))], []], ids=["deleting", "gone"])
def test_record_of_a_machine_that_left_without_a_permit_gets_what_its_preparation_saved(leaving):
    baseline = WorkloadBaseline(node_name="node-w-1", read_at=ago(60))
    preparation = Preparation(7, "prepare", ago(60), ago(60), workload_baseline=baseline)
    state = in_round("w-1", ran(BEFORE, prepare="receipt")) | {"rounds": (), "preparations": {"w-1": preparation}}

    def poll_with(records):
        stored = {"records": records, "roster": {WORKERS_KEY: "w-2 w-3" if records else "w-1 w-2 w-3"}}
        poll = make_poll(*leaving, W_2, W_3, run_state=state, **stored, **hooks(), preconditions="workloads")
        return with_rounds(poll, Scope.WORKERS)

    (record,) = open_replacements(poll_with([]))
    assert record.workload_baseline == baseline
    assert [each.before_hook_results for each in record.departures_awaiting_hooks] == [{"prepare": "receipt"}]
    assert poll_with([record]).run_state.hooks.preparations == {}


@pytest.mark.parametrize(("called_for", "is_missing"), [("w-1", False), ("w-2", True)])
def test_hook_counts_only_for_the_machine_that_it_was_called_for(called_for, is_missing):
    run = replace(ran(BEFORE, prepare="receipt"), machine_name=called_for)
    poll = make_poll(run_state=in_round("w-1", run), **hooks())
    assert (BEFORE in find_missing_hooks(poll, WORKERS_KEY, "w-1")) is is_missing
