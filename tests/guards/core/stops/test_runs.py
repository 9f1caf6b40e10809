"""Which runs a stop refuses or binds."""

from dataclasses import replace

import pytest

from guards.core.request_record import Origin
from guards.core.stops.beginning import with_stop
from guards.core.stops.ending import without_stop
from guards.core.stops.runs import binding_stop, submitter_predates_stop, why_stop_refuses_run
from guards.parameters import Scope
from tests.support.core.builders import NOON, after
from tests.support.core.requests import polled, recorded
from tests.support.core.stops import after_a_stop


@pytest.mark.parametrize(
    ("record", "arguments", "is_bound"),
    [
        (after_a_stop(), {}, False),
        (after_a_stop(is_repair=True), {"repair": "true"}, False),
        (after_a_stop(is_repair=True), {"repairMachines": "w-1"}, True),
        (after_a_stop(is_repair=True), {"replaceMachine": "w-1"}, False),
        (after_a_stop(Origin.TRIGGER), {}, True),
        (after_a_stop(Origin.BACKSTOP), {}, True),
    ],
)
def test_which_runs_a_stop_binds(record, arguments, is_bound):
    assert (binding_stop(record, polled(workflowUid="earlier", **arguments).parameters) == record.stop) is is_bound


@pytest.mark.parametrize(("seconds", "is_refused"), [(-1, True), (0, True), (1, False)])
def test_a_persons_run_is_refused_unless_it_was_created_after_the_stop(seconds, is_refused):
    run = replace(recorded(None, Origin.PERSON).request.submission, created_at=after(seconds))
    assert bool(why_stop_refuses_run(with_stop(recorded(), NOON), run, None)) is is_refused


def test_the_rule_for_a_persons_run_leaves_a_triggered_one_alone():
    run = replace(recorded(None, Origin.TRIGGER).request.submission, created_at=after(-1))
    assert not why_stop_refuses_run(with_stop(recorded(), NOON), run, None)


def test_an_earlier_submitter_counts_only_while_the_stop_stands():
    record = with_stop(recorded(), NOON)
    assert submitter_predates_stop(record, after(-1))
    assert not submitter_predates_stop(record, after(1))
    assert not submitter_predates_stop(without_stop(record, Scope.ALL), after(-1))
