"""Tests of a run's metrics, and of the replacement timings that it stores for the next run."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.lease_state import ReplacementDurations
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.tracking.replacements import measure_pace, updated_paces
from guards.core.run_state import RunState
from tests.support.core.builders import NOON, after, down, machine, parameters, snapshot


@pytest.mark.parametrize(
    ("starts_in", "apart", "is_a_turn"),
    [(100, 50, False), (100, 51, True), (100, 10_799, True), (100, 10_800, False), (0, 1, True)],
)
def test_estimate_of_the_time_per_replacement_ignores_implausibly_short_or_long_measurements(
    starts_in: int, apart: int, is_a_turn: bool
) -> None:
    found = measure_pace(machine("w-1", created_at=after(at), ready_since=after(at + starts_in)) for at in (0, apart))
    assert found.replacement_duration == (timedelta(seconds=apart) if is_a_turn else None)
    assert found.startup_duration == (timedelta(seconds=starts_in) or None)


def three(second: int, run_state: RunState) -> Poll:
    """Return a poll of three workers, of which the second was created exactly when the run started.

    The API server's clock is one minute ahead.
    """
    workers = (machine(f"w-{at}", created_at=after(at), ready_since=after(at + 10)) for at in (59, 60, 360))
    seen = replace(snapshot(*workers, at=after(second)), server_clock_offset=timedelta(minutes=1))
    return build_poll(run_state, seen, parameters())


def test_stored_replacement_durations_come_only_from_machines_created_during_the_run() -> None:
    usual = ReplacementDurations(timedelta(minutes=5), timedelta(seconds=10), 2)
    assert updated_paces({}, three(400, RunState(started_at=NOON))) == {"MachineDeployment homelab-workers": usual}


def test_run_counts_the_replaced_machines_and_the_most_machines_that_were_down_at_once() -> None:
    first = build_poll(
        RunState(started_at=NOON), snapshot(down("w-1", created_at=NOON), down("w-2")), parameters()
    ).run_state
    assert (first.tally.replaced_count, first.tally.peak_not_ready_count) == (0, 2)
    later = three(400, first).run_state
    assert (later.tally.replaced_count, later.tally.peak_not_ready_count) == (2, 2)
