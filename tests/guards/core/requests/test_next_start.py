"""Whether advice says that the next run starts without a command."""

from dataclasses import replace

import pytest

from guards.core.lease_state import LeaseState
from guards.core.request_record import Ending
from guards.core.requests.next_start import predict_start
from guards.shared.messages.remedies import Start
from tests.support.core.builders import after
from tests.support.core.requests import last_run, polled, recorded, seen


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
    assert predict_start(poll, recorded(stored_ending), LeaseState(), active_ending) is start


@pytest.mark.parametrize(
    ("commit_age", "active_ending", "start"),
    [
        (30, Ending.CHANGED, Start.AUTOMATIC),
        (60, Ending.CHANGED, Start.AUTOMATIC),
        (61, Ending.CHANGED, Start.MANUAL),
        (30, None, Start.MANUAL),
    ],
)
def test_the_trigger_alone_starts_a_run_only_for_a_commit_during_the_active_one(commit_age, active_ending, start):
    poll = polled(seen(generation=3, age=commit_age), automaticRuns="trigger", enforce=True)
    record = recorded(Ending.CHANGED, started_at=after(-59.5))
    assert predict_start(poll, record, LeaseState(), active_ending) is start


@pytest.mark.parametrize(("rolled_out", "start"), [(1, Start.AUTOMATIC), (2, Start.MANUAL)])
def test_a_generation_that_the_last_run_has_covered_gets_no_other(rolled_out, start):
    poll = polled(automaticRuns="lost-events", enforce=True)
    record = replace(recorded(Ending.SUCCEEDED), handled_generation=1, handled_machine_spec={"version": "older"})
    assert predict_start(poll, record, LeaseState(last_run=last_run(0, generation=rolled_out))) is start
