"""G3: the real control-plane provider deletes the next machine before the new one is Ready."""

from datetime import datetime

import pytest

from guards.core.model import Machine, Snapshot
from guards.exits import Exit
from tests.core.builders import (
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
from tests.core.looks import last, rules, watch
from tests.messages import says


def new(name: str = "cp-4", **changes: object) -> Machine:
    """Return an up-to-date machine that has a Node but is not Ready yet."""
    return down(name, **{"created_at": NOON, **changes})


def overlap(at: datetime = NOON, **changes: object) -> Snapshot:
    return snapshot(deleting("cp-2", since=NOON), new(**changes), old("cp-3"), at=at)


def test_g3_handover_is_tolerated_and_names_both_machines() -> None:
    verdict = last([overlap()], parameters(), CP)
    assert verdict.exit is None
    assert "G3" in rules(verdict)
    assert any(says(f, "[G3]", "cp-4", "cp-2") for f in verdict.findings)


@pytest.mark.parametrize(("grace", "second", "ends"), [("2m", 119, False), ("2m", 120, True), ("0s", 0, True)])
def test_handover_is_tolerated_for_the_grace_period_since_the_deletion_began(
    grace: str, second: int, ends: bool
) -> None:
    verdict = last([overlap(at=after(second))], parameters(handoverGrace=grace), CP)
    assert (verdict.exit is Exit.REFUSED) is ends
    if ends:
        assert "cp-2, cp-4" in verdict.sentence


@pytest.mark.parametrize(
    "wrong",
    [{"node": ""}, {"pool": "", "foreign": "has no owner"}],
    ids=["no-node", "stranger"],
)
def test_handover_does_not_excuse_an_orphaned_machine_or_one_without_a_node(wrong: dict[str, object]) -> None:
    assert last([overlap(**wrong)], parameters(), CP).exit is Exit.REFUSED


def test_handover_excuses_an_outdated_machine_only_if_it_is_the_newest() -> None:
    """A commit may have arrived between the machine's creation and the first poll that saw the handover."""
    behind = {"outdated": ("version",)}
    assert last([overlap(**behind)], parameters(), CP).exit is None
    newer = machine("cp-5", created_at=after(-1))
    older = new(**{**behind, "created_at": after(-2)})
    seen = snapshot(deleting("cp-2", since=NOON), older, newer)
    assert last([seen], parameters(), CP).exit is Exit.REFUSED


def test_handover_does_not_excuse_a_machine_that_was_ready_earlier_in_the_run() -> None:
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
def test_larger_budget_does_not_extend_a_handover_to_more_machines(machines: tuple[Machine, ...]) -> None:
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
def test_workers_or_two_starting_machines_are_not_a_handover(machines: tuple[Machine, ...]) -> None:
    """The real provider produces the first two cases when Nodes are slow to become Ready."""
    verdict = last([snapshot(*machines)], parameters(), machines[0].scope)
    assert (verdict.exit, rules(verdict)) == (Exit.REFUSED, {"G2"})


def test_control_plane_handover_does_not_excuse_a_worker_budget_violation() -> None:
    seen = snapshot(deleting("cp-2", since=NOON), new(), old("cp-3"), deleting("w-1"), down("w-2"), old("w-3"))
    verdict = last([seen], parameters(), CP)
    assert verdict.exit is Exit.REFUSED
    assert says(verdict.sentence, "workers: ", "(w-1, w-2)", "[G2]")
    assert "control-plane:" not in verdict.sentence


def test_handover_also_excuses_the_missing_replica() -> None:
    looks = [overlap(at=after(second)) for second in (0, 20, 40, 60)]
    assert all(verdict.exit is None for verdict in watch(looks, parameters(), CP))


def test_next_poll_is_scheduled_for_the_end_of_the_handover_grace_period() -> None:
    verdict = last([overlap(at=after(113))], parameters(), CP)
    assert verdict.poll_within.total_seconds() == 7
    assert any("allowed until 12:02:00 UTC" in f.text for f in verdict.findings)


@pytest.mark.parametrize(("began", "code"), [(-3_600, Exit.REFUSED), (-10_800, None)])
def test_handover_excuses_a_slow_machine_only_if_created_during_the_run(began: float, code: Exit | None) -> None:
    """The machine takes two hours to get a Node, each stage within the timeout; one older than the
    run may have failed.
    """
    slow = new(created_at=after(-7_200))
    looks = [snapshot(slow, old("cp-2"), old("cp-3"), at=after(began)), snapshot(deleting("cp-2"), slow, old("cp-3"))]
    assert last(looks, parameters(controlPlaneTimeout="90m"), CP).exit is code
