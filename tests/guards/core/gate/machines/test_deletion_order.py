"""The order in which a MachineSet deletes its machines, and when that order is uncertain."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.machines import order
from guards.core.gate.machines.order import may_precede_a_new_machine, may_swap_order, outdated_in_deletion_order
from tests.support.core.builders import NOON, after
from tests.support.gate.polls import OLD, cases, machine_of, machine_set, make_poll, pool_of, sets, with_machine

IN_PLACE = sets(3, 0, updates_in_place=True)
SECOND = 1 / 86_400


def aged(order, states, days):
    """Return a poll whose workers have this deletion order and these ages."""
    poll = make_poll(w=states, w_pool={"deletion_order": order})
    for number, age in enumerate(days, 1):
        poll = with_machine(poll, f"w-{number}", created_at=NOON - timedelta(days=age))
    return poll


def order_of(poll):
    return " ".join(m.name for m in outdated_in_deletion_order(poll.snapshot, pool_of(poll, "w")))


BY_AGE = {
    "oldest": ("Oldest", OLD, (20, 10, 30), "w-3 w-1 w-2"),
    "newest": ("Newest", OLD, (20, 10, 30), "w-2 w-1 w-3"),
    "random": ("Random", OLD, (20, 10, 30), "w-1 w-2 w-3"),
    "just-created": ("Oldest", "old old", (0, SECOND), "w-2 w-1"),
    "unhealthy-before-the-oldest": ("Oldest", "old old+broken", (30, 10), "w-2 w-1"),
    "unhealthy-before-the-newest": ("Newest", "old old+broken", (10, 30), "w-2 w-1"),
}


@pytest.mark.parametrize(("order", "states", "days", "expected"), **cases(BY_AGE))
def test_unhealthy_workers_go_first_and_the_rest_in_the_pools_deletion_order(order, states, days, expected):
    assert order_of(aged(order, states, days)) == expected


@pytest.mark.parametrize("state", ["updating", "nodeless"])
def test_worker_that_is_updating_or_has_no_node_is_deleted_first_but_updated_in_place_last(state):
    states = f"old old+{state} old"
    assert order_of(make_poll(w=states)) == "w-2 w-1 w-3"
    assert order_of(make_poll(w=states, w_pool=IN_PLACE)) == "w-1 w-3 w-2"


def test_worker_without_a_node_is_not_expected_to_go_first_until_the_new_machine_set_exists():
    poll = make_poll(w="old old+nodeless old", w_pool={"machine_sets": (machine_set("w-old", 3),)})
    assert order_of(poll) == "w-1 w-3 w-2"


BESIDE_A_NEW_MACHINE = {
    "healthy": ("old", {}, False),
    "unhealthy-ties": ("old+broken", {}, True),
    "marked": ("old+marked", {}, True),
    "updating": ("old+updating", {}, True),
    "in-place-skips-the-new-one": ("old", IN_PLACE, True),
}


@pytest.mark.parametrize(("state", "pool", "expected"), **cases(BESIDE_A_NEW_MACHINE))
def test_worker_may_go_before_a_machine_without_a_node_unless_it_ranks_lower(state, pool, expected):
    poll = make_poll(w=f"{state} old old", w_pool=pool)
    assert may_precede_a_new_machine(poll.snapshot, pool_of(poll, "w"), machine_of(poll, "w-1")) is expected


SWAPS = {
    "oldest": ("Oldest", OLD, (360, 361), True),
    "newest": ("Newest", OLD, (360, 361), True),
    "random": ("Random", OLD, (360, 361), False),
    "young": ("Oldest", OLD, (30, 31), False),
    "same-age": ("Oldest", OLD, (360, 360), False),
    "marked": ("Oldest", "old+marked old+marked", (360, 361), False),
    "nearly-equal-for-good": ("Oldest", OLD, (380 - SECOND, 400), True),
    "equal-for-good": ("Oldest", OLD, (380, 400), False),
}


@pytest.mark.parametrize(("order", "states", "days", "expected"), **cases(SWAPS))
def test_two_workers_may_swap_places_only_while_rounding_decides_their_order_by_age(order, states, days, expected):
    poll = aged(order, states, days)
    assert (
        may_swap_order(poll.snapshot, pool_of(poll, "w"), machine_of(poll, "w-1"), machine_of(poll, "w-2")) is expected
    )


def test_tie_is_uncertain_even_without_the_tolerance_for_floats(monkeypatch) -> None:
    monkeypatch.setattr(order, "PRIORITY_MARGIN", 0)
    snapshot = make_poll(w="old+broken old+broken").snapshot
    pool = snapshot.pools[1]
    one, other = snapshot.machines_in_pool(pool)
    assert order.count_deleted_first(snapshot, pool, [one, other], {one.uid}) == 0
    assert order.may_precede_a_new_machine(snapshot, pool, one)


@pytest.mark.parametrize(("rounding", "expected"), [(0, False), (order.ROUNDING_ERROR, True)])
def test_only_rounding_lets_two_workers_of_different_ages_swap(rounding, expected, monkeypatch) -> None:
    monkeypatch.setattr(order, "ROUNDING_ERROR", rounding)
    snapshot = make_poll(w="old old", w_pool={"deletion_order": "Oldest"}).snapshot
    pool, year = snapshot.pools[1], 365 * 86_400
    one, other = snapshot.machines_in_pool(pool)
    one, other = replace(one, created_at=after(-year)), replace(other, created_at=after(-year - 1))
    assert order.may_swap_order(snapshot, pool, one, other) is expected
