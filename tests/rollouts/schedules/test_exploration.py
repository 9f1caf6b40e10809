"""Explore the handovers: a small part in the thorough tests, and everything with --deep.

Print a counterexample's timeline with `python -m tests.rollouts.schedules SCHEDULE`.
"""

from collections.abc import Iterable

import pytest

from tests.rollouts.schedules.catalogue import HANDOVERS, KUBEADM, WORKERS, faults_of
from tests.rollouts.schedules.oracle import NO_EXPIRY, TOO_RECENT
from tests.rollouts.schedules.placing import placed
from tests.rollouts.schedules.play import Outcome, play
from tests.rollouts.schedules.schedule import Schedule
from tests.rollouts.schedules.search import extensions, pairs, singles
from tests.rollouts.schedules.tally import Tally

pytestmark = pytest.mark.thorough
each_handover = pytest.mark.parametrize("handover", HANDOVERS, ids=str)


def tally_of(outcomes: Iterable[Outcome]) -> Tally:
    tally = Tally()
    for outcome in outcomes:
        tally.add(outcome)
    assert tally.played
    return tally


@each_handover
def test_undisturbed_handover_grants_and_renews_and_offers_a_point_to_every_fault(handover) -> None:
    outcome = play(Schedule(handover))
    names = [point.name for point in outcome.points]
    assert (outcome.findings, len(outcome.removals)) == ([], 2)
    assert [name for name in names if name in ("grant", "renewal")] == ["grant", "renewal", "grant"]
    assert {each.faults[0][1] for each in extensions(outcome.schedule, outcome.points)} == set(faults_of(handover))


@each_handover
def test_longest_assumed_fault_of_each_kind_is_safe_at_the_second_grant(handover) -> None:
    names = [point.name for point in play(Schedule(handover)).points]
    number = names.index("grant", names.index("renewal"))
    longest = {fault.kind: fault for fault in faults_of(handover) if fault.is_assumed}
    assert tally_of(play(Schedule(handover).plus(number, fault)) for fault in longest.values()).violations == []


@each_handover
def test_a_few_pairs_of_faults_are_safe(handover) -> None:
    assert tally_of(pairs(handover, 4)).violations == []


def test_schedule_plays_the_same_again_from_its_printed_form() -> None:
    schedule = placed(WORKERS, ("grant", "lives-on", 9.5), ("end of stall", "commit", "a"))
    assert play(Schedule.parse(str(schedule))) == play(schedule)


def test_counterexample_beyond_the_assumptions_is_reported_apart_from_the_violations() -> None:
    tally = tally_of([play(placed(WORKERS, ("grant", "commit", "cp"), ("grant", "late-removal", 86)))])
    assert tally.violations == []
    assert "two-at-once" in tally.beyond[0]


def test_failure_within_the_freshness_limit_is_counted_as_a_documented_limit() -> None:
    schedule = placed(WORKERS, ("before grant", "dead-kubelet", "b-2"), ("before grant", "stall", 9.5))
    assert tally_of([play(schedule)]).excused == {TOO_RECENT: 1}


@pytest.mark.parametrize("handover", HANDOVERS, ids=str)
def test_only_a_permit_for_a_delete_outlasts_a_long_absence_of_the_pod(handover) -> None:
    schedule = placed(handover, ("grant", "dead-kubelet", "b-2"), ("grant", "kill", 100))
    excuses = [finding.excuse for finding in play(schedule).findings]
    assert excuses == ([NO_EXPIRY] if handover is KUBEADM else [])


@pytest.mark.deep
@pytest.mark.timeout(0)
@each_handover
@pytest.mark.parametrize("search", [singles, pairs])
def test_no_schedule_within_the_assumptions_violates_an_invariant(handover, search) -> None:
    tally = tally_of(search(handover))
    print(*tally.beyond, tally, sep="\n")
    assert tally.violations == []
