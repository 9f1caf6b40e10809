"""Tests of the machine counts behind each unavailability budget, and of how machine lists are formatted."""

from dataclasses import replace
from typing import Any

import pytest

from guards.core.model import Machine
from guards.core.observations import LifecycleStage
from guards.core.rollout.advance import build_poll
from guards.core.rollout.decide import decide
from guards.core.rollout.rules import counts
from guards.core.rollout.rules.counts import BudgetCounts, count_budgets
from guards.core.run_state import RunState, record_action_as_progress
from guards.core.wording.phrases import join_machine_names
from guards.exits import Exit
from tests.support.core.builders import (
    CP,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    old,
    parameters,
    pool,
    snapshot,
    stale,
)


def counted(*machines: Machine, slots: int = 5, **told: str) -> dict[str, BudgetCounts]:
    """Return the counts of a first poll by budget label, with three control-plane replicas and `slots` workers."""
    seen = snapshot(*machines, pools=(pool(CP), pool(WORKERS, replicas=slots)))
    return {
        counts.label: counts
        for counts in count_budgets(build_poll(RunState(started_at=NOON), seen, parameters(**told)))
    }


FOREIGN = machine("w-9", pool="", orphan_reason="has no owner")
LOST = down("w-8", pool="", orphan_reason="has no owner")
FIVE = (deleting("w-1"), down("w-2"), down("w-3"), machine("w-4"), machine("w-5"), FOREIGN, LOST)


def test_replicas_and_machines_are_counted_separately_for_the_control_plane_and_the_workers() -> None:
    found = counted(*FIVE)
    assert {label: counts.replicas for label, counts in found.items()} == {"control-plane": 3, "workers": 5}
    assert join_machine_names(found["workers"].available_machines) == "w-4, w-5"
    assert join_machine_names(found["workers"].not_ready_machines) == "w-1, w-2, w-3, w-8"
    assert join_machine_names(found["workers"].deleting_machines) == "w-1"
    assert found["workers"].missing_count == 3
    assert found["workers"].non_deleting_count == 4, (
        "w-2 to w-5: a stranger is none of the pool's, a deleting one is on its way"
    )


def test_machine_keeps_its_last_known_availability_for_a_short_time_after_its_status_goes_stale() -> None:
    before, now = snapshot(), snapshot(stale("w-1"), machine("w-2"), machine("w-3"), at=after(9))
    run_state = build_poll(RunState(started_at=NOON), before, parameters()).run_state
    workers = count_budgets(build_poll(run_state, now, parameters()))[1]
    assert (join_machine_names(workers.available_machines), workers.not_ready_machines, workers.non_deleting_count) == (
        "w-1, w-2, w-3",
        (),
        3,
    )


def test_cluster_wide_budget_sums_the_replicas_of_the_control_plane_and_the_workers() -> None:
    found = counted(*FIVE, budgetScope="cluster")
    assert {label: (counts.replicas, counts.missing_count) for label, counts in found.items()} == {"cluster": (8, 3)}


@pytest.mark.parametrize(
    ("count", "told"),
    [
        (0, "none"),
        (1, "w-1"),
        (8, "w-1, w-2, w-3, w-4, w-5, w-6, w-7, w-8"),
        (9, "w-1, w-2, w-3, w-4, w-5, w-6, w-7, w-8 and 1 more"),
        (5000, "w-1, w-2, w-3, w-4, w-5, w-6, w-7, w-8 and 4992 more"),
    ],
)
def test_machine_list_names_the_first_eight_and_counts_the_rest(count: int, told: str) -> None:
    assert join_machine_names(machine(f"w-{n + 1}") for n in range(count)) == told


def test_remediating_a_control_plane_machine_restarts_only_the_control_plane_timeout() -> None:
    told = parameters(controlPlaneTimeout="15m")
    first, later = (snapshot(down("cp-1"), old("cp-2"), old("cp-3"), at=after(second)) for second in (0, 1000))
    run_state = build_poll(RunState(started_at=NOON), first, told).run_state
    rebooted = record_action_as_progress(run_state, CP, after(950), "our reboot of cp-1")
    assert decide(build_poll(run_state, later, told), CP).exit is Exit.TIMED_OUT
    assert decide(build_poll(rebooted, later, told), CP).exit is None
    assert rebooted.progress.last_progress_by_scope[WORKERS] == run_state.progress.last_progress_by_scope[WORKERS]


def test_machines_are_counted_only_once_per_poll_for_each_unavailability_budget(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """All consumers of a poll share one machine count per budget, because counting thousands of machines is slow."""
    counted: list[str] = []

    def counting(label: str, *rest: Any) -> counts.BudgetCounts:
        counted.append(label)
        return count(label, *rest)

    poll = build_poll(RunState(started_at=NOON), snapshot(down("w-1")), parameters())
    count = counts._count
    monkeypatch.setattr(counts, "_count", counting)
    decide(replace(poll), CP)
    assert counted == ["control-plane", "workers"]


def test_counting_machines_during_an_api_outage_avoids_slow_pairwise_comparisons(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """With thousands of machines, pairwise comparison would take seconds per poll."""
    workers = counted(stale("cp-1"), *(stale(f"w-{number}") for number in range(5)))["workers"]
    monkeypatch.setattr(Machine, "__eq__", lambda *_: pytest.fail("compared field by field"))
    assert workers.excused_count == 5


def test_control_plane_budget_still_applies_if_the_cluster_wide_budget_is_larger() -> None:
    assert [*counted(budgetScope="cluster", maxConcurrentUnavailable="2")] == ["cluster", "control-plane"]


def test_starting_machine_may_briefly_overlap_with_a_deleting_one_only_in_the_control_plane() -> None:
    new = down("cp-4", created_at=NOON)
    found = counted(deleting("cp-2"), new, old("cp-3"))
    assert (found["control-plane"].handover_machine, found["workers"].handover_machine) == (new, None)


def test_machine_lifecycle_stages_have_readable_names() -> None:
    assert [*map(str, LifecycleStage)] == ["created", "infrastructure ready", "has a node", "Ready", "deleting"]
