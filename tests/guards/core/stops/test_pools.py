"""Which pools a stop holds."""

from dataclasses import replace

import pytest

from guards.core.request_record import Ending
from guards.core.stops.beginning import with_stop
from guards.core.stops.ending import without_stop
from guards.core.stops.pools import (
    describe_stop,
    has_lasting_effect,
    is_all_work_stopped,
    stopped_pools_with_work,
)
from tests.support.core.builders import CP, NOON, WORKERS
from tests.support.core.requests import polled, recorded, seen
from tests.support.core.stops import stopped_names, with_workers
from tests.support.gate.polls import make_poll


def test_a_stop_holds_a_pool_at_any_spec_and_under_any_name():
    state = with_workers(seen(template="b", generation=9), name="added", version="v1.99.0")
    assert stopped_names(with_stop(recorded(), NOON), state) == ["cp", "w"]


def test_a_stop_holds_the_removal_of_a_surplus_control_plane_machine():
    poll = make_poll(cp="new new new new")
    assert [each.scope for each in stopped_pools_with_work(poll, with_stop(recorded(), NOON))] == [CP]


@pytest.mark.parametrize(("reasons", "is_all_stopped"), [((), True), (("generation 3 is not observed",), False)])
def test_a_spec_that_its_controller_has_not_seen_may_be_work(reasons, is_all_stopped):
    state = seen("w-1")
    record = without_stop(with_stop(recorded(), NOON), CP)
    control_plane, workers = state.pools
    state = replace(state, pools=(replace(control_plane, unknown_state_reasons=reasons), workers))
    assert is_all_work_stopped(polled(state), record) is is_all_stopped


def test_a_stopped_control_plane_is_named_with_the_pools_that_wait_for_it():
    record = without_stop(with_stop(recorded(), NOON), WORKERS)
    assert describe_stop(polled(), record) == (
        "the rollout of TalosControlPlane homelab-cp was stopped at 2026-01-01 12:00 UTC; "
        "MachineDeployment homelab-workers must wait for the control plane"
    )


@pytest.mark.parametrize(
    ("enforce", "ending", "lasts"), [(True, Ending.STOPPED, True), (False, Ending.STOPPED, False), (True, None, False)]
)
def test_a_stop_lasts_only_with_the_gate(enforce, ending, lasts):
    assert has_lasting_effect(polled(enforce=enforce), recorded(ending)) is lasts
