"""Which pool begins when machines are replaced again during a fault."""

import pytest

from guards.core.gate.conditions.fault_order import (
    FaultRank,
    broken_outdated_workers,
    fault_rank,
    goes_before_held_control_plane,
    may_change_order,
)
from guards.core.gate.holds.order import rollout_order_holds
from guards.core.gate.holds.request import PermitRequest
from guards.core.gate.machines.removals import Loss
from tests.guards.core.gate.faults.test_faults import AUTOMATIC, failing
from tests.support.gate.faults import baseline, compared, during, owing, replaced_by, taking
from tests.support.gate.polls import NEW, OLD, cases, pool_of


@pytest.mark.parametrize(
    ("facts", "names", "rank"),
    **cases({
        "the broken machine is next": (failing("w-1"), ["w-1"], FaultRank.NEXT),
        "a healthy one is": (failing("w-2"), ["w-2"], FaultRank.LATER),
        "it is up to date": (failing("w-2") | {"w": "old new old"}, [], FaultRank.NEVER),
        "it is in another pool": (failing("x-1") | {"x": OLD}, [], FaultRank.NEVER),
        "nothing is broken": ({}, [], FaultRank.NEVER),
    }),
)  # fmt: skip
def test_pool_ranks_by_how_soon_it_removes_a_broken_machine(facts, names, rank):
    poll = during(baseline(released="w-1 w-2 w-3"), **facts)
    assert [machine.name for machine in broken_outdated_workers(poll, pool_of(poll, "w"))] == names
    assert fault_rank(poll, pool_of(poll, "w")) is rank


@pytest.mark.parametrize(
    ("released", "pool", "facts", "may_change"),
    **cases({
        "another pool is outdated again": ("x-1", "w", {}, True),
        "it has only old machines": ("", "w", {}, False),
        "its machine is up to date": ("x-1", "w", {"x": "new old old"}, False),
        "its machine is leaving": ("x-1", "w", {"x": "old+deleting old old"}, False),
        "only the control plane is": ("cp-1", "w", {"cp": OLD}, False),
        "the control plane has no place in the order": ("x-1", "cp", {}, False),
        "the comparison has arrived": ("x-1", "w", {"answers": {"w-1": compared()}}, False),
        "none is asked for": ("x-1", "w", {"waive": "workload"}, False),
    }),
)  # fmt: skip
def test_first_comparison_may_put_another_worker_pool_first(released, pool, facts, may_change):
    poll = during(baseline(released=released), **{"x": OLD, "records": [replaced_by("w-1")]} | facts)
    assert may_change_order(poll, pool_of(poll, pool), replaced_by("w-1")) is may_change


@pytest.mark.parametrize(
    ("stored", "name", "facts", "goes"),
    **cases({
        "an owed workload holds the old control plane": (owing(released="w-1"), "w-1", {}, True),
        "the control plane may go again": (owing(released="cp-1 w-1"), "w-1", {}, False),
        "it may, but the worker is broken": (baseline(released="cp-1 w-1"), "w-1", failing("w-1"), True),
        "the control plane is to blame": (owing(released="w-1"), "w-1", failing("cp-2"), False),
        "nothing holds the control plane": (baseline(released="w-1"), "w-1", {}, False),
        "the control plane is up to date": (owing(released="w-1"), "w-1", {"cp": NEW}, False),
        "the worker is old": (owing(released="w-2"), "w-1", {}, False),
        "an automatic run": (owing(released="w-1"), "w-1", AUTOMATIC, False),
        "its successor could not join": (owing(released="w-1"), "w-1", {"cp": "old+v1.34 old old"}, False),
        "no worker": (owing(released="cp-2"), "cp-2", {}, False),
        "no rollout": (None, "w-1", {}, False),
    }),
)  # fmt: skip
def test_worker_goes_again_before_a_control_plane_that_the_same_fault_holds(stored, name, facts, goes):
    assert goes_before_held_control_plane(*taking(during(stored, **{"cp": OLD} | facts), name)) is goes


@pytest.mark.parametrize(
    ("name", "loss", "facts", "is_held"),
    **cases({
        "a healthy worker of another pool": ("x-1", Loss.HEALTHY, {}, True),
        "one that is down": ("x-1", Loss.BROKEN, {"x": "old+broken old old"}, False),
        "the broken one": ("w-1", Loss.HEALTHY, {}, False),
        "a control-plane machine": ("cp-1", Loss.HEALTHY, {"cp": OLD}, False),
    }),
)  # fmt: skip
def test_pool_with_the_broken_worker_goes_first(name, loss, facts, is_held):
    poll = during(baseline(released="w-1 x-1"), **{"x": OLD} | failing("w-1") | facts)
    holds = rollout_order_holds(PermitRequest(*taking(poll, name, loss)))
    assert [(hold.rule, "w-1" in hold.text) for hold in holds] == [("order", True)] * is_held
