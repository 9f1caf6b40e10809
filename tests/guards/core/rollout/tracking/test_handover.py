"""Tests of rule G3, which briefly tolerates a handover: the next control-plane machine is deleted before the new one is
Ready.

The real control-plane provider behaves this way.
"""

from datetime import datetime

import pytest

from guards.core.model import Machine, Snapshot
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
)
from tests.support.core.looks import last, rules, watch
from tests.support.messages import says


def new(name: str = "cp-4", **changes: object) -> Machine:
    """Return an up-to-date machine that has a Node but is not Ready yet."""
    return down(name, **{"created_at": NOON, **changes})


def overlap(at: datetime = NOON, **changes: object) -> Snapshot:
    return snapshot(deleting("cp-2", since=NOON), new(**changes), old("cp-3"), at=at)


def test_run_tolerates_one_control_plane_machine_starting_while_another_is_being_deleted() -> None:
    verdict = last([overlap()], parameters(), CP)
    assert verdict.exit is None
    assert "G3" in rules(verdict)
    assert any(says(f, "[G3]", "cp-4", "cp-2") for f in verdict.findings)


@pytest.mark.parametrize(("grace", "second", "ends"), [("2m", 119, False), ("2m", 120, True), ("0s", 0, True)])
def test_run_fails_if_a_starting_and_a_deleting_control_plane_machine_overlap_beyond_the_grace_period(
    grace: str, second: int, ends: bool
) -> None:
    verdict = last([overlap(at=after(second))], parameters(handoverGrace=grace), CP)
    assert (verdict.exit is Exit.REFUSED) is ends
    if ends:
        assert "cp-2, cp-4" in verdict.message


@pytest.mark.parametrize(
    "wrong",
    [{"node_name": ""}, {"pool": "", "orphan_reason": "has no owner"}],
    ids=["no-node", "stranger"],
)
def test_run_fails_if_a_second_machine_is_deleted_while_the_first_replacement_has_no_node_or_no_owner(
    wrong: dict[str, object],
) -> None:
    assert last([overlap(**wrong)], parameters(), CP).exit is Exit.REFUSED


def test_starting_machine_may_overlap_with_a_deletion_even_if_a_commit_has_already_outdated_it() -> None:
    """A commit may have made the new machine outdated between its creation and the first poll that saw the overlap."""
    behind = {"outdated_reasons": ("version",)}
    assert last([overlap(**behind)], parameters(), CP).exit is None
    newer = machine("cp-5", created_at=after(-1))
    older = new(**{**behind, "created_at": after(-2)})
    seen = snapshot(deleting("cp-2", since=NOON), older, newer)
    assert last([seen], parameters(), CP).exit is Exit.REFUSED


def test_previously_ready_machine_that_fails_during_another_deletion_violates_the_budget() -> None:
    before = snapshot(old("cp-2"), machine("cp-4"), old("cp-3"), at=after(-10))
    verdict = last([before, overlap()], parameters(), CP)
    assert verdict.exit is Exit.REFUSED
    assert rules(verdict) == {"G2"}


@pytest.mark.parametrize(
    "machines",
    [
        (deleting("cp-1"), deleting("cp-2"), new("cp-4")),
        (deleting("cp-3"), new("cp-4"), new("cp-5")),
    ],
    ids=["two-deleting", "two-starting"],
)
def test_run_fails_if_three_control_plane_machines_are_down_and_the_budget_is_two(
    machines: tuple[Machine, ...],
) -> None:
    """Three of five are down with a budget of two; G3 covers exactly one deleting and one starting machine."""
    seen = snapshot(*machines, old("cp-6"), old("cp-7"), pools=(pool(CP, replicas=5), pool(WORKERS)))
    assert last([seen], parameters(maxConcurrentUnavailable="2"), CP).exit is Exit.REFUSED


@pytest.mark.parametrize(
    "machines",
    [
        (new("cp-4"), new("cp-5"), old("cp-3")),
        (deleting("cp-3"), new("cp-4"), new("cp-5")),
        (deleting("w-2"), new("w-4"), old("w-3")),
    ],
    ids=["none is deleting", "three are down", "workers"],
)
def test_two_down_machines_fail_the_run_unless_they_are_a_deleting_and_a_starting_control_plane_machine(
    machines: tuple[Machine, ...],
) -> None:
    """The real provider produces the two control-plane cases when Nodes are slow to become Ready."""
    verdict = last([snapshot(*machines)], parameters(), machines[0].scope)
    assert (verdict.exit, rules(verdict)) == (Exit.REFUSED, {"G2"})


def test_tolerance_for_two_control_plane_machines_being_down_does_not_extend_to_workers() -> None:
    seen = snapshot(deleting("cp-2", since=NOON), new(), old("cp-3"), deleting("w-1"), down("w-2"), old("w-3"))
    verdict = last([seen], parameters(), CP)
    assert verdict.exit is Exit.REFUSED
    assert says(verdict.message, "workers: ", "(w-1, w-2)", "[G2]")
    assert "control-plane:" not in verdict.message


def test_run_tolerates_one_control_plane_machine_being_deleted_while_another_is_starting() -> None:
    looks = [overlap(at=after(second)) for second in (0, 20, 40, 60)]
    assert all(verdict.exit is None for verdict in watch(looks, parameters(), CP))


def test_run_polls_again_when_the_grace_period_for_two_overlapping_replacements_ends() -> None:
    verdict = last([overlap(at=after(113))], parameters(), CP)
    assert verdict.max_poll_interval.total_seconds() == 7
    assert any("allowed until 12:02:00 UTC" in f.text for f in verdict.findings)


@pytest.mark.parametrize(("began", "code"), [(-3_600, Exit.REFUSED), (-10_800, None)])
def test_run_fails_if_a_machine_is_deleted_while_one_created_before_the_run_is_still_starting(
    began: float, code: Exit | None
) -> None:
    """The machine takes two hours to get a Node, each stage within the timeout.

    If it predates the run, it may have failed instead.
    """
    slow = new(created_at=after(-7_200))
    looks = [snapshot(slow, old("cp-2"), old("cp-3"), at=after(began)), snapshot(deleting("cp-2"), slow, old("cp-3"))]
    assert last(looks, parameters(controlPlaneTimeout="90m"), CP).exit is code
