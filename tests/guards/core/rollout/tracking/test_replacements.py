"""Tests of how a run counts the machines that it has replaced."""

from guards.core.checkpoint import extract_persisted_state
from guards.core.model import Machine
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState
from tests.support.core.builders import (
    CP,
    NOON,
    WORKERS,
    after,
    down,
    machine,
    old,
    parameters,
    pool,
    snapshot,
    stale,
    starting,
)


def make_poll(run_state: RunState, *machines: Machine, replicas: int = 3) -> RunState:
    seen = snapshot(*machines, at=after(60), pools=(pool(CP), pool(WORKERS, replicas=replicas)))
    return build_poll(run_state, seen, parameters()).run_state


def new(name: str, second: int = 10) -> Machine:
    return machine(name, created_at=after(second))


def test_run_counts_a_machine_that_was_already_starting_as_replaced_once_it_becomes_ready() -> None:
    first = make_poll(RunState(NOON), starting("w-4", after(-60)), old("w-2"), old("w-3"))
    assert first.tally.replaced_count == 0
    assert make_poll(extract_persisted_state(first), new("w-4", -60), new("w-5"), new("w-6")).tally.replaced_count == 3


def test_new_machine_that_was_ready_before_the_run_is_not_counted_as_replaced_by_the_run() -> None:
    first = make_poll(RunState(NOON), new("w-4", -60), old("w-2"), old("w-3"))
    assert make_poll(first, new("w-4", -60), new("w-5"), new("w-6")).tally.replaced_count == 2


def test_machine_that_was_down_and_became_ready_again_is_not_counted_as_replaced() -> None:
    first = make_poll(RunState(NOON), down("w-1"), stale("w-2", created_at=after(-60)), old("w-3"))
    assert make_poll(first, machine("w-1"), new("w-2", -60), old("w-3")).tally.replaced_count == 0


def test_scale_up_is_not_counted_as_a_replacement() -> None:
    first = make_poll(RunState(NOON), old("w-1"), old("w-2"), old("w-3"))
    grown = make_poll(first, old("w-1"), old("w-2"), old("w-3"), new("w-4"), replicas=4)
    assert grown.tally.replaced_count == 0
    assert make_poll(grown, *(new(f"w-{number}") for number in range(4, 8)), replicas=4).tally.replaced_count == 3


def test_api_outage_does_not_lower_the_count_of_replaced_machines() -> None:
    first = make_poll(RunState(NOON), new("w-4"), old("w-2"), old("w-3"))
    assert make_poll(first, stale("w-4", created_at=after(10)), old("w-2"), old("w-3")).tally.replaced_count == 1
