"""What a commit makes of the rollout's machines, if it arrives while a successor has not passed."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.replacements.rollout_machines import with_rollout_machines
from guards.core.workloads import ClusterBaseline, CrashingPod, Survey, SurveyReading
from tests.guards.core.gate.replacements.test_workload_rules import FAILING, RECORD, UNUSED, WEB, compared, reading
from tests.support.core.builders import NOON, after
from tests.support.gate.polls import with_gate, with_snapshot

CRASHING = reading(regressions=(replace(WEB, crashing_pod=CrashingPod("a", "web", 2, timedelta(0))),))
ALL = ("w-1", "w-2", "w-3")


def old_and_released(answer, records=(RECORD,), stuck_after="30m"):
    """The rollout has replaced all three workers, the last 15 minutes ago. A survey has just found nothing owed."""
    poll = compared(answer, w="old old old", records=list(records), stuckAfter=stuck_after)
    survey = SurveyReading(read_at=NOON, asked_since=NOON, survey=Survey(began_at=NOON, is_first=False))
    poll = with_snapshot(poll, workload_readings=replace(poll.snapshot.workload_readings, survey=survey))
    gate = poll.snapshot.gate
    stored = replace(gate.records, cluster_baseline=ClusterBaseline(read_at=after(-7200), has_begun=True, old_names=()))
    baseline = with_rollout_machines(with_gate(poll, replace(gate, records=stored)), stored).cluster_baseline
    return baseline.old_names, baseline.released_names


@pytest.mark.parametrize("answer", [None, reading(), FAILING, reading(error="refused")])
def test_nothing_is_decided_while_the_successor_may_be_starting(answer):
    assert old_and_released(answer) == ((), ())


def test_crash_is_a_fault_at_once():
    assert old_and_released(CRASHING) == ((), ALL)


def test_any_failure_is_a_fault_after_stuck_after():
    assert old_and_released(FAILING, stuck_after="15m") == ((), ALL)


def test_successor_that_has_passed_is_not_starting():
    assert old_and_released(FAILING, [replace(RECORD, passed_at=after(-600))]) == ((), ALL)


def test_permit_for_another_machine_makes_them_old():
    assert old_and_released(None, [RECORD, UNUSED]) == (ALL, ())


def test_permit_for_the_successor_itself_decides_nothing():
    assert old_and_released(None, [RECORD, replace(UNUSED, name="w-3")]) == ((), ())
