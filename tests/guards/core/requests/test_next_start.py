"""Whether advice says that the next run starts without a command."""

from dataclasses import replace

import pytest

from guards.core.lease_state import LeaseState
from guards.core.request_record import Ending
from guards.core.requests.lost_events import TriggeredRun
from guards.core.requests.next_start import StartFacts, predict_start
from guards.shared.messages.remedies import Start
from tests.support.core.builders import after
from tests.support.core.requests import last_run, polled, recorded, seen, submission

NO_WORKFLOW = StartFacts(TriggeredRun.MISSING, backstop_created_at=after(-86400))


@pytest.mark.parametrize(
    ("automatic_runs", "stored_ending", "active_ending", "start"),
    [
        ("unknown", Ending.FULL, None, Start.UNKNOWN),
        ("continue", None, None, Start.UNKNOWN),
        ("continue", None, Ending.FULL, Start.AUTOMATIC),
        ("continue", Ending.STOPPED, Ending.FULL, Start.MANUAL),
        ("lost-events", None, Ending.FULL, Start.MANUAL),
    ],
)
def test_only_the_backstop_continues_a_run_that_nobody_has_stopped(automatic_runs, stored_ending, active_ending, start):
    poll = polled(automaticRuns=automatic_runs, enforce=True)
    assert predict_start(poll, recorded(stored_ending), LeaseState(), NO_WORKFLOW, active_ending) is start


@pytest.mark.parametrize(
    ("facts", "start"),
    [
        (None, Start.UNKNOWN),
        (replace(NO_WORKFLOW, backstop_created_at=None), Start.UNKNOWN),
        (replace(NO_WORKFLOW, is_backstop_suspended=True), Start.MANUAL),
        (replace(NO_WORKFLOW, backstop_created_at=after(1)), Start.MANUAL),
    ],
    ids=["unreadable", "missing", "suspended", "newer than the run"],
)
def test_only_a_backstop_that_makes_passes_is_promised_to_continue(facts, start):
    poll = polled(automaticRuns="continue", enforce=True)
    assert predict_start(poll, recorded(), LeaseState(), facts) is start


def test_a_run_whose_stored_arguments_are_invalid_is_not_continued():
    record = recorded(submission=replace(submission(), arguments={"stuckAfter": "soon"}))
    poll = polled(automaticRuns="continue", enforce=True)
    assert predict_start(poll, record, LeaseState(), NO_WORKFLOW) is Start.MANUAL


def test_a_run_that_preflight_would_refuse_is_not_promised():
    poll = polled(seen(paused=True), automaticRuns="continue", enforce=True)
    assert predict_start(poll, recorded(), LeaseState(), NO_WORKFLOW) is Start.UNKNOWN


@pytest.mark.parametrize(
    ("automatic_runs", "commit_age", "run", "start"),
    [
        ("trigger", 3600, TriggeredRun.UNFINISHED, Start.AUTOMATIC),
        ("trigger", 59, TriggeredRun.MISSING, Start.UNKNOWN),
        ("trigger", 60, TriggeredRun.MISSING, Start.MANUAL),
        ("trigger", 30, TriggeredRun.FINISHED, Start.MANUAL),
        ("continue", 3600, TriggeredRun.MISSING, Start.AUTOMATIC),
        ("continue", 3600, TriggeredRun.FINISHED, Start.MANUAL),
        ("continue", None, TriggeredRun.MISSING, Start.MANUAL),
    ],
)
def test_a_commit_gets_its_run_if_that_is_queued_or_the_backstop_misses_it(automatic_runs, commit_age, run, start):
    poll = polled(seen(generation=3, age=commit_age), automaticRuns=automatic_runs, enforce=True)
    facts = replace(NO_WORKFLOW, triggered_run=run)
    assert predict_start(poll, recorded(Ending.CHANGED), LeaseState(), facts) is start


@pytest.mark.parametrize(("rolled_out", "start"), [(1, Start.AUTOMATIC), (2, Start.MANUAL)])
def test_a_generation_that_the_last_run_has_covered_gets_no_other(rolled_out, start):
    poll = polled(automaticRuns="lost-events", enforce=True)
    record = replace(recorded(Ending.SUCCEEDED), handled_generation=1, handled_machine_spec={"version": "older"})
    assert predict_start(poll, record, LeaseState(last_run=last_run(0, generation=rolled_out)), NO_WORKFLOW) is start
