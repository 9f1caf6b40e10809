"""What a run learns from the request record."""

from dataclasses import replace

import pytest

from guards.core.observations import WorkflowState
from guards.core.request_record import Origin, RequestRecord
from guards.core.requests.limits import with_limits
from tests.support.core.builders import CP, NOON
from tests.support.core.requests import polled
from tests.support.core.stops import THREE_POOLS, after_a_stop


@pytest.mark.parametrize(
    ("record", "run", "is_a_persons"),
    [
        (after_a_stop(), "earlier", True),
        (after_a_stop(), "another", False),
        (RequestRecord(), "earlier", False),
        (RequestRecord(), "", True),
    ],
    ids=["recorded", "overwritten", "lost", "planned"],
)
def test_run_without_a_recorded_request_is_not_a_persons(record, run, is_a_persons):
    assert with_limits(WorkflowState(), record, polled(workflowUid=run).parameters).is_automatic is not is_a_persons


def test_run_knows_the_recorded_stop_its_submission_and_whether_it_leaves_the_workers():
    record = after_a_stop(Origin.TRIGGER, scope=CP)
    state = with_limits(WorkflowState(), record, polled(workflowUid="earlier").parameters)
    assert (state.recorded_stop, state.binding_stop) == (record.stop, record.stop)
    assert (state.submitted_at, state.leaves_workers) == (NOON, True)


@pytest.mark.parametrize(("origin", "names"), [(Origin.TRIGGER, ("x",)), (Origin.PERSON, ())])
def test_pools_that_a_person_has_left_out_bind_no_run_of_a_person(origin, names):
    record = replace(after_a_stop(origin), left_pool_names=("x",))
    assert with_limits(WorkflowState(), record, THREE_POOLS.parameters).left_pool_names == names


@pytest.mark.parametrize(
    ("origin", "is_repair", "names"),
    [(Origin.TRIGGER, False, ("x",)), (Origin.PERSON, True, ("x",)), (Origin.PERSON, False, ())],
)
def test_only_a_persons_ordinary_run_advises_a_run_of_the_pools_that_were_left_out(origin, is_repair, names):
    record = replace(after_a_stop(origin, is_repair=is_repair), left_pool_names=("x",))
    assert with_limits(WorkflowState(), record, THREE_POOLS.parameters).unadvised_pool_names == names
