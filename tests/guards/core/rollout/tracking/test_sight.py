"""Tests that unreachable machines count as neither healthy nor a budget violation.

They cover outages of the workload API (rule G4) and the 60 seconds for which a stale Machine status is tolerated.
"""

from datetime import datetime

import pytest

from guards.core.model import Snapshot
from guards.exits import Exit
from guards.shared.values import Ready
from tests.support.core.builders import CP, NOON, WORKERS, after, deleting, machine, old, parameters, snapshot, stale
from tests.support.core.looks import last, rules, watch
from tests.support.core.outages import NO_PROBE


def everything_dark(at: datetime, **changes: object) -> Snapshot:
    machines = [stale(name, **changes) for name in ("cp-1", "cp-2", "cp-3", "w-1", "w-2", "w-3")]
    return snapshot(*machines, at=at)


def test_workload_api_outage_of_ten_minutes_fails_the_run_with_code_4_under_rule_g4() -> None:
    looks = [snapshot(), *(everything_dark(after(s)) for s in (30, 600, 629, 630))]
    verdicts = watch(looks, parameters(), CP)
    assert [v.exit for v in verdicts] == [None, None, None, None, Exit.TIMED_OUT]
    assert rules(verdicts[-1]) >= {"G4"}


@pytest.mark.thorough
def test_run_that_starts_during_an_outage_waits_for_connectivity() -> None:
    """Preflight saw all machines healthy; the outage began while the step's pod was starting."""
    names = ("cp-1", "cp-2", "cp-3", "w-1", "w-2", "w-3")
    dark = [snapshot(*(stale(n) for n in names), at=after(second)) for second in range(0, 601, 60)]
    assert [each.exit for each in watch(dark, parameters(), CP)] == [*[None] * 10, Exit.TIMED_OUT]
    seen = snapshot(
        machine("w-1", ready_status=Ready.FALSE), machine("w-2", ready_status=Ready.FALSE), machine("w-3"), at=after(90)
    )
    assert last([*dark[:2], seen], parameters(), CP).exit is Exit.REFUSED, "two are really down"


def test_run_fails_if_two_machines_are_deleting_even_while_the_workload_cluster_is_unreachable() -> None:
    seen = snapshot(deleting("w-1"), deleting("w-2"), old("w-3"), cluster=NO_PROBE)
    assert last([seen], parameters(), WORKERS).exit is Exit.REFUSED


def test_failed_remote_connection_probe_condition_is_enough_to_count_as_a_workload_api_outage() -> None:
    looks = [snapshot(at=after(s), cluster=NO_PROBE) for s in (0, 20, 40, 60)]
    verdicts = watch(looks, parameters(), CP)
    assert all(v.exit is None for v in verdicts), "done is never concluded without sight"
    assert any("connection refused" in f.text for f in verdicts[-1].findings)


def test_machine_whose_status_goes_stale_is_counted_by_its_last_known_state_for_60_seconds() -> None:
    def poll(second: int) -> Snapshot:
        return snapshot(deleting("w-1"), stale("w-2"), old("w-3"), at=after(second))

    before = snapshot(machine("w-1"), machine("w-2"), old("w-3"))
    verdicts = watch([before, poll(30), poll(90), poll(91)], parameters(), WORKERS)
    assert [v.exit for v in verdicts] == [None, None, None, Exit.REFUSED]


def test_machine_with_stale_status_counts_as_down_at_once_if_it_was_never_seen_ready() -> None:
    seen = snapshot(deleting("w-1"), stale("w-2"), old("w-3"), at=NOON)
    assert last([seen], parameters(), WORKERS).exit is Exit.REFUSED


def test_node_that_stopped_reporting_counts_as_down_at_once() -> None:
    lost = machine("w-2", ready_status=Ready.UNKNOWN, ready_reason="NodeHealthyUnknown")
    before = snapshot(machine("w-1"), machine("w-2"), old("w-3"))
    verdict = last([before, snapshot(deleting("w-1"), lost, old("w-3"), at=after(5))], parameters(), WORKERS)
    assert verdict.exit is Exit.REFUSED


def test_machine_that_was_not_ready_still_counts_as_down_when_its_status_becomes_stale() -> None:
    """The run began during the outage, so there is no earlier poll with connectivity to rely on."""
    fallen = [snapshot(machine("w-1", ready_status=Ready.FALSE), machine("w-2"), machine("w-3"), cluster=NO_PROBE)]
    fallen.append(snapshot(stale("w-1"), deleting("w-2"), machine("w-3"), cluster=NO_PROBE, at=after(10)))
    assert "G2" in rules(last(fallen, parameters(), WORKERS))
