"""Each defence of docs/design/safety.md has a schedule that is safe with it, and a counterexample without it."""

import pytest

from tests.rollouts.schedules.catalogue import TALOS, WORKERS, faults_of
from tests.rollouts.schedules.defences import without
from tests.rollouts.schedules.placing import Placed, placed
from tests.rollouts.schedules.play import play
from tests.rollouts.schedules.schedule import Handover

pytestmark = pytest.mark.thorough


def violations_without(defence: str, handover: Handover, *faults: Placed) -> set[str]:
    """Assert that the faults are safe with the defence, and return the kinds of violation without it."""
    schedule = placed(handover, *faults)
    assert schedule.is_assumed
    assert all(fault in faults_of(handover) for _, fault in schedule.faults), "the exploration cannot find it"
    assert play(schedule).findings == []
    with without(defence):
        return {finding.kind for finding in play(placed(handover, *faults)).violations}


def test_compare_and_swap_stops_a_late_grant_beside_the_next_runs_permit() -> None:
    faults = ("grant", "commit", "cp"), ("grant", "late-write", 33.5)
    assert violations_without("compare-and-swap", WORKERS, *faults) == {"two-permits"}


def test_grace_holds_the_next_machine_until_an_admitted_removal_is_stored() -> None:
    faults = ("grant", "commit", "cp"), ("grant", "late-removal", 33.5)
    assert violations_without("grace", WORKERS, *faults) == {"two-permits", "two-at-once"}


def test_freshness_stops_a_pod_that_stalled_while_a_member_failed() -> None:
    faults = ("probe", "dead-kubelet", "cp-3"), ("probe", "stall", 10.5)
    assert violations_without("freshness", TALOS, *faults) == {"after-failure"}


def test_lease_check_stops_a_run_whose_lease_was_taken_over() -> None:
    takeover = "second update Lease", "outlives-takeover", 10.5  # the first acquires the Lease that preflight created
    assert violations_without("lease-check", WORKERS, takeover) == {"authority"}


def test_policy_rejects_a_renewal_after_the_pool_has_got_another_spec() -> None:
    faults = ("before renewal", "stall", 84), ("end of stall", "commit", "a")
    assert violations_without("no-late-renewal", WORKERS, *faults) == {"revived", "other-spec"}
