"""Tests that machines added or removed by a `replicas` change are exempt from the unavailability budget, and that no
others are.
"""

from dataclasses import replace

import pytest

from guards.core.model import Machine, Snapshot
from guards.core.verdict import Decision
from guards.exits import Exit
from tests.guards.core.rollout.test_preflight import ask
from tests.support.core.builders import (
    CP,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    old,
    parameters,
    pool,
    snapshot,
    starting,
)
from tests.support.core.looks import last, rules

ROLLING = (starting("w-4"), old("w-2"), old("w-3"))
MORE = (starting("w-5", after(9)), starting("w-6", after(9)))


def scaled(replicas: int, *machines: Machine) -> Snapshot:
    return snapshot(*machines, at=after(11), pools=(pool(CP), pool(WORKERS, replicas=replicas, generation=2)))


def test_scale_up_is_no_budget_violation_even_if_its_machines_are_seen_before_the_new_replica_count() -> None:
    early = replace(snapshot(*ROLLING, *MORE, at=after(10)), is_full_read=False)
    verdict = last([snapshot(*ROLLING), early, scaled(5, *ROLLING, *MORE)], parameters(), WORKERS)
    assert rules(verdict) == {"replicas"}
    assert not verdict.pause_commands


@pytest.mark.parametrize(
    ("replicas", "machines", "rule"),
    [
        (4, (*ROLLING, MORE[0]), "replicas"),
        (4, (*ROLLING, *MORE), "G2"),
        (5, (starting("w-4"), down("w-2"), old("w-3")), "G2"),
        (5, (starting("w-4"), down("w-2"), old("w-3"), *MORE), "G2"),
        (4, (machine("w-4"), down("w-2"), down("w-3"), machine("w-5")), "G2"),
        (2, (starting("w-4"), deleting("w-2"), old("w-3")), "replicas"),
        (2, (machine("w-4"), deleting("w-2"), deleting("w-3")), "replicas"),
        (2, (starting("w-4"), deleting("w-2"), deleting("w-3")), "G2"),
    ],
)
def test_scaling_a_pool_by_n_replicas_exempts_at_most_n_machines_from_the_unavailability_budget(
    replicas: int, machines: tuple[Machine, ...], rule: str
) -> None:
    assert rules(last([snapshot(*ROLLING), scaled(replicas, *machines)], parameters(), WORKERS)) == {rule}


def test_adding_or_deleting_a_whole_pool_is_not_a_budget_violation() -> None:
    other = pool(WORKERS, name="other", uid="uid-other", replicas=2)
    came = snapshot(*ROLLING, *(replace(m, pool="other") for m in MORE), pools=(pool(CP), pool(WORKERS), other))
    assert last([snapshot(*ROLLING), came], parameters(), WORKERS).exit is None
    goes = snapshot(deleting("w-1"), deleting("w-2"), pools=(pool(CP), pool(WORKERS, deleting=True)))
    assert rules(last([goes], parameters(), WORKERS)) == {"identity"}


def test_missing_machines_violate_the_budget_even_if_another_pool_has_a_surplus_machine() -> None:
    pools = (pool(CP), pool(WORKERS), pool(WORKERS, name="other", uid="uid-other", replicas=1))
    machines = (old("w-1"), machine("o-1", pool="other"), deleting("o-2", pool="other"))
    looks = [snapshot(*machines, pools=pools, at=after(second)) for second in (0, 15, 30)]
    assert rules(last(looks, parameters(), WORKERS)) == {"G5"}


@pytest.mark.parametrize("third", [machine("cp-4"), deleting("cp-2")], ids=["hand-over too long", "two deleting"])
def test_preflight_refuses_a_run_if_too_many_machines_are_down_even_when_the_rollout_is_nearly_done(
    third: Machine,
) -> None:
    ending = ask(snapshot(deleting("cp-1", after(-900)), starting("cp-5", after(-1200), node_name="node-cp-5"), third))
    assert (ending.decision, ending.exit) == (Decision.UNHEALTHY, Exit.REFUSED)


def test_preflight_reports_the_cluster_as_unhealthy_if_a_worker_and_an_orphaned_machine_are_not_ready() -> None:
    rest = (starting("w-4"), machine("w-2"), machine("w-3"))
    assert ask(snapshot(*rest, machine("w-9", pool="", orphan_reason="has no owner"))).decision is Decision.ROLL
    assert ask(snapshot(*rest, starting("w-9", pool="", orphan_reason="has no owner"))).decision is Decision.UNHEALTHY


def test_two_starting_workers_violate_the_budget_if_they_are_not_part_of_a_scale_up() -> None:
    assert rules(last([snapshot(*MORE)], parameters(), WORKERS)) == {"G2"}


def test_run_fails_at_once_on_a_budget_violation_that_cannot_be_caused_by_scaling() -> None:
    seen = replace(snapshot(down("w-1"), down("w-2"), old("w-3")), is_full_read=False)
    assert last([seen], parameters(), WORKERS).exit is Exit.REFUSED
