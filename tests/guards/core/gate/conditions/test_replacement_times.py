"""How replacements are timed, and the estimate that follows (docs/design/decisions.md, "Window estimates")."""

from datetime import timedelta

import pytest

from guards.core.gate.conditions.replacement_times import (
    estimate_replacement_time,
    median_seconds,
    record_replacement_times,
)
from tests.support.core.builders import NOON, after
from tests.support.gate.polls import cases, make_poll, override, pool_of, with_machine

POOL = "MachineDeployment w"


def durations(*seconds):
    return tuple(timedelta(seconds=each) for each in seconds)


def test_estimate_is_the_slowest_measured_replacement():
    poll = make_poll(run_state={"replacement_durations": {POOL: durations(100, 300, 200)}})
    found = estimate_replacement_time(poll, pool_of(poll, "w"))
    assert found.duration == timedelta(seconds=300)
    assert found.is_measured is True


def test_estimate_without_a_measurement_is_twice_the_time_from_creation_to_ready():
    poll = with_machine(make_poll(w="new"), "w-1", created_at=after(-500), ready_since=after(-300))
    found = estimate_replacement_time(poll, pool_of(poll, "w"))
    assert found.duration == timedelta(seconds=400)
    assert found.is_measured is False


@pytest.mark.parametrize(("seconds", "expected"), [((1, 20, 10799), 20), ((0,), None), ((10800,), None)])
def test_median_counts_only_durations_between_zero_and_three_hours(seconds, expected):
    assert median_seconds(durations(*seconds)) == expected


@pytest.mark.parametrize(("state", "since"), [("deleting", after(-5)), ("leaving", NOON), ("updating", NOON)])
def test_timing_starts_when_a_machine_departs(state, since):
    assert record_replacement_times(make_poll(cp=f"{state} old old")).pace.replacing_since == {"uid-cp": since}


UNTIMED = {
    "watch-mode": {"enforce": False},
    "override": {"overrides": [override("MachineDeployment", "w")]},
    "control-plane-upgrade": {"cp": "v1.34 new new"},
}


@pytest.mark.parametrize("state", **cases(UNTIMED))
def test_replacement_is_not_timed_if_it_is_ungated_or_waits_for_another_pool(state):
    assert record_replacement_times(make_poll(w="deleting old old", **state)).pace.replacing_since == {}


def finished(departed=-600, created=-500, ready=-200, earlier=(), **state):
    """Return the run state once the workers are complete again. The times are seconds from now."""
    run_state = {"replacing_since": {"uid-w": after(departed)}, "replacement_durations": {POOL: durations(*earlier)}}
    poll = make_poll(run_state=run_state, **state)
    return record_replacement_times(with_machine(poll, "w-1", created_at=after(created), ready_since=after(ready)))


MEASURED = {
    "ready": ({}, [400]),
    "min-ready-seconds": ({"w_pool": {"min_ready_duration": timedelta(seconds=30)}}, [430]),
    "required-conditions": ({"requiredConditions": "StorageSettled"}, [600]),
    "created-in-the-same-second": ({"departed": -599.9, "created": -600}, [400]),
    "no-successor": ({"created": -601}, []),
    "no-time-passed": ({"created": -600, "ready": -600}, []),
}


@pytest.mark.parametrize(("state", "seconds"), **cases(MEASURED))
def test_replacement_lasts_from_the_departure_until_a_successor_is_available(state, seconds):
    run_state = finished(**state)
    assert (run_state.pace.replacement_durations, run_state.pace.replacing_since) == ({POOL: durations(*seconds)}, {})


def test_only_the_last_three_replacements_are_kept():
    assert finished(earlier=(900, 100, 200)).pace.replacement_durations == {POOL: durations(100, 200, 400)}


def test_pools_are_timed_side_by_side():
    poll = make_poll(w="deleting old old", x="deleting old old")
    assert set(record_replacement_times(poll).pace.replacing_since) == {"uid-w", "uid-x"}


def test_pool_with_an_open_gate_does_not_stop_the_timing_of_another():
    poll = make_poll(w="deleting old old", x="deleting old old", overrides=[override("MachineDeployment", "w")])
    assert list(record_replacement_times(poll).pace.replacing_since) == ["uid-x"]


def test_replacements_in_two_pools_are_both_timed():
    poll = make_poll(w="deleting old old", x="deleting old old")
    assert set(record_replacement_times(poll).pace.replacing_since) == {"uid-w", "uid-x"}
