"""Tests of rule G4: which machines an outage of the workload API exempts from the unavailability budget, and for how
long.
"""

from dataclasses import replace
from datetime import datetime

import pytest

from guards.core.checkpoint import with_values
from guards.core.model import Machine
from guards.core.observations import Handover, LifecycleStage, Milestone, PollStreak
from guards.core.poll import Poll, is_available
from guards.core.rollout.tracking.connectivity import (
    counts_as_down,
    counts_as_ready,
    is_cluster_unreachable,
    is_explained_by_outage,
)
from guards.core.run_state import RunState
from guards.shared.values import Ready
from tests.guards.core.rollout.tracking.test_memory_updates import taught
from tests.support.core.builders import (
    CLUSTER,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    make_run_state,
    parameters,
    snapshot,
    stale,
    starting,
)

UID = "uid-w-1"
DARK = make_run_state(started_at=after(-900), outage_since=after(-60), last_reachable_at=after(-60))
"""The run state after the workload API has been unreachable for a minute."""
WELL = with_values(DARK, last_known_ready_by_uid={UID: True})
"""The run state during a workload API outage, in which the Workflow's current pod last saw worker w-1 available."""
COMING_BACK = with_values(DARK, reachable_streak=PollStreak(NOON, 1), unavailable_uids=frozenset({UID}))


def on_the_way(rank: LifecycleStage) -> RunState:
    """Return a run state in which connectivity is returning, and w-1 was starting at the last poll
    before the outage.
    """
    return with_values(COMING_BACK, milestones={UID: Milestone("w-1", WORKERS, rank, after(-120))})


@pytest.mark.parametrize(
    ("seen", "run_state", "explained"),
    [
        (stale("w-1"), WELL, True),
        (stale("w-1"), with_values(WELL, outage_since=None), False),
        (stale("w-1"), with_values(DARK, last_known_ready_by_uid={UID: False}), False),
        (down("w-1"), WELL, False),
        (stale("w-1", deleting_since=NOON), WELL, False),
        (stale("w-1", in_place_update_message="kubelet"), WELL, False),
        (stale("w-1", node_name=""), WELL, False),
        (machine("w-1", has_only_legacy_conditions=True), WELL, True),
    ],
    ids=["stale", "no outage", "was ill", "seen to be ill", "deleting", "updating", "no node", "older conditions"],
)
def test_machine_last_seen_healthy_does_not_count_as_down_while_an_api_outage_hides_its_status(
    seen: Machine, run_state: RunState, explained: bool
) -> None:
    assert is_explained_by_outage(seen, run_state) is explained


@pytest.mark.parametrize(
    ("starting", "reported", "explained"),
    [(UID, -60, True), (UID, -59, False), (UID, None, False), ("uid-w-2", -60, False)],
    ids=["as old as the last good look", "newer", "never", "another machine's"],
)
def test_starting_machine_is_exempt_from_the_budget_during_an_api_outage_until_its_status_is_updated(
    starting: str, reported: float | None, explained: bool
) -> None:
    run_state = with_values(DARK, handover=Handover("uid-w-9", starting, after(-90)))
    one = down("w-1", ready_since=None if reported is None else after(reported))
    assert is_explained_by_outage(one, run_state) is explained


@pytest.mark.parametrize(
    ("created", "run_state", "explained"),
    [
        (after(-60), DARK, True),
        (after(-59), DARK, False),
        (after(-60), with_values(DARK, unavailable_uids=frozenset({UID})), False),
        (after(-60), with_values(DARK, last_reachable_at=None), True),
        (after(-60), with_values(DARK, last_reachable_at=None, has_lost_state=True), False),
    ],
    ids=["there at the last good look", "newer", "was ill", "the run began in the dark", "nobody knows any more"],
)
def test_machine_does_not_count_as_down_during_an_api_outage_if_it_was_available_before(
    created: datetime, run_state: RunState, explained: bool
) -> None:
    assert is_explained_by_outage(stale("w-1", created_at=created), run_state) is explained


@pytest.mark.parametrize(
    ("seen", "run_state", "explained"),
    [
        (stale("w-1"), on_the_way(LifecycleStage.HAS_A_NODE), True),
        (stale("w-1", created_at=after(-60)), on_the_way(LifecycleStage.HAS_A_NODE), True),
        (stale("w-1", created_at=after(-59)), on_the_way(LifecycleStage.HAS_A_NODE), False),
        (stale("w-1", outdated_reasons=("version",)), on_the_way(LifecycleStage.HAS_A_NODE), False),
        (stale("w-1"), on_the_way(LifecycleStage.READY), False),
        (stale("w-1"), COMING_BACK, False),
        (stale("w-1"), with_values(on_the_way(LifecycleStage.HAS_A_NODE), reachable_streak=None), False),
        (down("w-1"), on_the_way(LifecycleStage.HAS_A_NODE), False),
    ],
    ids=["starting", "just made", "newer", "outdated", "was Ready", "unknown", "still dark", "seen to be ill"],
)
def test_starting_machine_with_stale_status_is_exempt_from_the_budget_just_after_an_api_outage(
    seen: Machine, run_state: RunState, explained: bool
) -> None:
    """Cluster API may already be replacing the next machine because this one is Ready, although its conditions do not
    show that yet.
    """
    assert is_explained_by_outage(seen, run_state) is explained


@pytest.mark.parametrize(
    ("seen", "was_ready", "ready"),
    [
        (machine("w-1"), False, True),
        (down("w-1"), True, False),
        (stale("w-1"), True, True),
        (stale("w-1"), False, False),
        (machine("w-1", has_only_legacy_conditions=True), True, False),
        (stale("w-1", has_only_legacy_conditions=True), True, False),
    ],
    ids=["Ready", "not Ready", "stale and was Ready", "stale and was not", "unread", "unread and stale"],
)
def test_machine_with_a_stale_status_keeps_its_last_known_readiness(
    seen: Machine, was_ready: bool, ready: bool
) -> None:
    assert (
        counts_as_ready(
            seen, Poll(snapshot(seen), with_values(WELL, last_known_ready_by_uid={UID: was_ready}), parameters())
        )
        is ready
    )


def test_api_outage_exempts_a_machine_from_the_budget_even_if_it_lacks_a_required_condition() -> None:
    unmet = {"unmet_condition_messages": ("StorageSettled is False",)}
    assert not is_available(machine("w-1", **unmet))
    assert is_explained_by_outage(stale("w-1", **unmet), WELL)


@pytest.mark.parametrize(
    ("seen", "run_state", "is_down"),
    [
        (machine("w-1"), WELL, False),
        (down("w-1"), WELL, True),
        (stale("w-1"), WELL, False),
        (stale("w-1"), with_values(WELL, stale_since={UID: after(-61)}), False),
        (stale("w-1"), with_values(WELL, stale_since={UID: after(-61)}, outage_since=None), True),
    ],
    ids=["well", "ill", "just out of sight", "out of sight with all others", "out of sight alone"],
)
def test_machine_whose_status_is_stale_for_a_minute_counts_as_down_if_the_cluster_is_reachable(
    seen: Machine, run_state: RunState, is_down: bool
) -> None:
    assert counts_as_down(seen, Poll(snapshot(seen), run_state, parameters())) is is_down


@pytest.mark.parametrize(
    ("machines", "unreachable"),
    [
        ((stale("w-1"), stale("w-2")), True),
        ((stale("w-1"), machine("w-2")), False),
        ((stale("w-1"), starting("w-2")), True),
        ((stale("w-1"), deleting("w-2")), True),
        ((starting("w-1"), starting("w-2")), False),
    ],
    ids=["all", "not all", "one has no node yet", "one is on its way out", "no node at all"],
)
def test_nodeless_and_deleting_machines_are_ignored_when_detecting_an_outage(
    machines: tuple[Machine, ...], unreachable: bool
) -> None:
    seen = replace(snapshot(), machines=machines)
    assert is_cluster_unreachable(seen) is unreachable


def test_machine_counts_as_unavailable_once_its_status_has_been_stale_for_a_minute_without_an_outage() -> None:
    """Recording the machine as unavailable keeps a later API outage from exempting it from the budget."""
    first, turned = snapshot(machine("w-1"), machine("w-2")), stale("w-1", is_connection_down=False)
    looks = [replace(snapshot(turned, machine("w-2")), taken_at=after(second)) for second in (10, 70, 71)]
    assert UID not in taught([first, *looks[:2]]).connectivity.unavailable_uids
    assert UID in taught([first, looks[0], looks[2]]).connectivity.unavailable_uids


def test_workload_api_outage_counts_as_over_only_after_a_minute_of_uninterrupted_connectivity() -> None:
    dark = replace(CLUSTER, remote_connection_status=Ready.FALSE)
    away = [snapshot(at=after(second), cluster=dark) for second in (0, 50)]
    back = [snapshot(at=after(second)) for second in (10, 60, 119, 120)]
    looks = (away[0], back[0], away[1], *back[1:])
    assert taught(looks[:-1]).connectivity.outage_since == NOON
    assert taught(looks).connectivity.outage_since is None
