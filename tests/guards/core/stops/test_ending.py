"""Which run ends a stop, and for which pools."""

from dataclasses import replace

import pytest

from guards.core.request_record import Origin, Stop
from guards.core.stops.beginning import with_stop
from guards.core.stops.ending import record_passed_preflight, without_stop, without_stop_of
from guards.core.stops.pools import (
    stopped_pools,
)
from guards.parameters import Scope
from tests.support.core.builders import CP, NOON, WORKERS
from tests.support.core.requests import polled, recorded, seen
from tests.support.core.stops import THREE_POOLS, after_a_stop, stopped_names, with_workers
from tests.support.gate.polls import with_machine


@pytest.mark.parametrize(
    ("record", "left"),
    [
        (after_a_stop(), []),
        (after_a_stop(Origin.OWN_WORKFLOW), []),
        (after_a_stop(scope=CP), ["w"]),
        (after_a_stop(scope=WORKERS), ["cp"]),
        (after_a_stop(is_repair=True), ["cp", "w"]),
        (after_a_stop(Origin.TRIGGER), ["cp", "w"]),
        (after_a_stop(Origin.BACKSTOP), ["cp", "w"]),
        (with_stop(after_a_stop(), NOON), ["cp", "w"]),  # stopped again during preflight
    ],
)
def test_which_pools_stay_stopped_once_a_run_has_passed_preflight(record, left):
    assert stopped_names(record_passed_preflight(polled(workflowUid="earlier"), record)) == left


def test_a_run_that_has_recorded_no_request_ends_no_stop():
    assert stopped_names(record_passed_preflight(polled(workflowUid="other"), after_a_stop())) == ["cp", "w"]


@pytest.mark.parametrize(
    ("state", "left"),
    [
        (seen("cp-1"), []),
        (seen(), ["w"]),
        (seen("cp-1", paused=True), ["w"]),
        (with_machine(polled(seen("cp-1")), "w-2", paused=True).snapshot, ["w"]),
        (with_workers(seen("cp-1"), paused_object_names=("MachineSet w-a",)), ["w"]),
        (with_workers(seen("cp-1"), pending_upgrade_message="pending"), ["w"]),
        (with_workers(seen("cp-1"), unknown_state_reasons=("generation 3 is not observed",)), ["w"]),
    ],
)
def test_a_run_also_ends_the_stop_of_a_scope_in_which_nothing_waits(state, left):
    record = replace(recorded(None, scope=CP), stop=with_stop(recorded(), NOON).stop)
    poll = polled(state, workflowUid="earlier", scope=CP)
    assert stopped_names(record_passed_preflight(poll, record)) == left


def test_a_stop_ends_for_one_scope_only():
    assert stopped_names(without_stop(with_stop(recorded(), NOON), CP)) == ["w"]


def held_names(record):
    return [each.name for each in stopped_pools(record, THREE_POOLS.snapshot)]


@pytest.mark.parametrize(
    ("names", "held", "left"),
    [(("w",), ["cp", "x"], ("x",)), (("control-plane", "x"), ["w"], ("w",)), ((), [], ())],
)
def test_a_run_of_named_pools_releases_only_those(names, held, left):
    record = record_passed_preflight(THREE_POOLS, replace(after_a_stop(pool_names=names), left_pool_names=("w", "x")))
    assert (held_names(record), record.left_pool_names) == (held, left)


def test_a_pool_is_released_once_and_for_as_long_as_the_stop_of_the_workers_lasts():
    _, workers, _ = THREE_POOLS.snapshot.pools
    record = without_stop_of(after_a_stop(), workers)
    assert without_stop_of(record, workers) == record
    assert held_names(without_stop(record, CP)) == ["x"]
    assert without_stop(record, Scope.ALL).stop == Stop()


def test_a_run_of_the_workers_ends_the_stop_also_for_pools_that_are_added_later():
    assert record_passed_preflight(THREE_POOLS, after_a_stop(scope=WORKERS)).stop == Stop((CP,))


def test_a_stop_is_over_once_every_pool_has_been_named():
    record = after_a_stop(pool_names=("control-plane", "w", "x"))
    assert record_passed_preflight(THREE_POOLS, record).stop == Stop()
