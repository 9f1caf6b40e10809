"""Schedules within the assumptions that have shown a violation."""

import pytest

from tests.rollouts.schedules.catalogue import TALOS, WORKERS
from tests.rollouts.schedules.placing import placed
from tests.rollouts.schedules.play import play
from tests.rollouts.schedules.schedule import Fault, Schedule

pytestmark = pytest.mark.thorough

COMMIT = "grant", "commit", "cp"


@pytest.mark.parametrize(
    "delay",
    [("revocation", "late-write", 14.5), ("before revocation", "stall", 84)],
    ids=["stored late", "sent late"],
)
def test_removal_that_is_admitted_before_a_late_revocation_holds_the_next_machine(delay) -> None:
    outcome = play(placed(WORKERS, COMMIT, delay, (f"end of {delay[1]}", "late-removal", 33.5)))
    assert outcome.findings == []
    assert [*outcome.removals] == ["a-1", "cp-1"]


def test_pool_keeps_its_spec_until_a_renewal_that_was_admitted_in_time_is_stored() -> None:
    late = ("renewal", "kill", 84), ("renewal", "late-write", 33.5)
    outcome = play(placed(WORKERS, *late, ("end of late-write", "commit", "a")))
    assert outcome.findings == []


def test_permit_that_is_revoked_before_the_policy_has_seen_it_holds_the_next_machine_only_for_the_grace() -> None:
    names = [point.name for point in play(Schedule(TALOS)).points]
    before = names.index("grant", names.index("renewal")) - 1
    outcome = play(Schedule(TALOS).plus(before, Fault("revert", "cp")).plus(before, Fault("stale-cache", 5.5)))
    assert outcome.findings == []
    assert [*outcome.removals] == ["cp-1", "cp-4"]
