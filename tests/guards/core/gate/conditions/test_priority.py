"""Which removals are in the cluster's queue, and in which order."""

import pytest

from guards.core.gate.conditions.priority import queued_repairs, removal_queue, skips_the_queue
from guards.core.gate.machines.prediction import predict_removals
from tests.support.gate.polls import OLD, cases, make_poll, pool_of, record, sets

BROKEN = "old+broken old old"
QUEUES = {
    "the control plane precedes healthy workers": ({"cp": OLD, "w": OLD}, ["cp", "w"]),
    "a broken worker precedes the control plane": ({"cp": OLD, "w": BROKEN}, ["w", "cp"]),
    "a repair run leaves out available machines": ({"cp": OLD, "w": BROKEN, "repair": True}, ["w"]),
    "a repair run queues a replica without a Machine": ({"w": "old old", "w_pool": sets(3, 0), "repair": True}, ["w"]),
}


@pytest.mark.parametrize(("state", "expected"), **cases(QUEUES))
def test_order_of_the_pools(state, expected):
    assert [pool.name for pool, _ in removal_queue(make_poll(**state))] == expected


@pytest.mark.parametrize(("named", "skips"), [("", True), ("w-1", False)])
def test_broken_successor_skips_the_queue_unless_it_is_retried_by_name(named, skips):
    poll = make_poll(w=BROKEN, records=[record("w", "w-1")], repairMachines=named)
    (removal,) = predict_removals(poll, pool_of(poll, "w"))
    assert skips_the_queue(poll, removal) is skips


def test_broken_machine_is_queued_for_repair_behind_healthy_ones():
    poll = make_poll(w="old old old+broken")
    assert [machine.name for machine in queued_repairs(poll, pool_of(poll, "w"))] == ["w-3"]
