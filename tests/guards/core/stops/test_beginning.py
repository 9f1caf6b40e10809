"""What begins a stop, and at which time."""

from dataclasses import replace

import pytest

from guards.core.request_record import Ending, RequestRecord, with_request
from guards.core.requests.admission import with_ending
from guards.core.stops.beginning import (
    with_commanded_stop,
    with_corrected_stop_time,
    with_deleted_run,
    with_stop,
    with_vanished_run,
)
from tests.support.core.builders import NOON, after
from tests.support.core.requests import recorded, seen
from tests.support.core.stops import stopped_names


def test_a_stop_without_a_request_holds_every_pool():
    assert stopped_names(with_stop(RequestRecord(), NOON)) == ["cp", "w"]


def test_a_stop_outlasts_the_next_request():
    assert stopped_names(with_request(recorded(Ending.STOPPED), seen(), None)) == ["cp", "w"]


@pytest.mark.parametrize(
    ("run", "ending", "stops"),
    [("earlier", None, True), ("earlier", Ending.SUCCEEDED, False), ("another", None, False)],
)
def test_a_stop_from_before_the_recorded_one_counts_only_for_the_active_run(run, ending, stops):
    record = with_ending(replace(recorded(ending), stopped_at=NOON), run, Ending.STOPPED, after(-60))
    assert (stopped_names(record), record.stopped_at) == (["cp", "w"] if stops else [], NOON)


def test_the_command_also_stops_the_present_commit():
    record = with_commanded_stop(RequestRecord(), seen(generation=9), NOON)
    assert (stopped_names(record), record.handled_generation) == (["cp", "w"], 9)


@pytest.mark.parametrize(
    ("run", "ending", "stopped_at"),
    [("earlier", None, after(9)), ("earlier", Ending.FAILED, None), ("another", None, None)],
)
def test_deleting_a_workflow_is_a_stop_only_while_its_run_is_active(run, ending, stopped_at):
    assert with_deleted_run(recorded(ending), run, after(9)).stopped_at == stopped_at


@pytest.mark.parametrize(("waited_until", "stopped_at"), [(None, NOON), (after(-9), NOON), (after(9), after(9))])
def test_a_vanished_run_also_stops_the_run_that_has_waited_for_it(waited_until, stopped_at):
    assert with_vanished_run(recorded(None), "earlier", NOON, waited_until).stopped_at == stopped_at


@pytest.mark.parametrize(("seconds", "stopped_at"), [(5, after(5)), (6, NOON)])
def test_a_stop_in_the_future_is_moved_to_now(seconds, stopped_at):
    assert with_corrected_stop_time(with_stop(recorded(), after(seconds)), NOON).stopped_at == stopped_at
