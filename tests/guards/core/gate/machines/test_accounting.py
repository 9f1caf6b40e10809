"""Tests of which permits can still be used, and of how many machines would be unavailable if all of them were used."""

from dataclasses import replace

import pytest

from guards.core.gate.machines import accounting, attribution
from guards.core.gate.machines.accounting import is_pool_held
from guards.core.permits import Gate
from guards.shared.admission import ScaleDownGatedPools
from tests.support.core.builders import after
from tests.support.gate import polls
from tests.support.gate.polls import (
    OLD,
    cases,
    machine_of,
    machine_set,
    make_poll,
    override,
    permit,
    pool_of,
    sets,
    with_gate,
)

CP1, W2 = permit("cp-1"), permit("w-old", 2)
SHRUNK = {"w": "old+deleting old old", "w_pool": sets(2, 0, generation=2)}


def test_snapshot_without_rollout_permit_object_is_treated_as_having_no_permits():
    assert accounting.gate_of(with_gate(make_poll(), None).snapshot) == Gate()


USABLE = {
    "machine": (CP1, {}, "cp"),
    "any-uid": (permit("cp-1", uid=""), {}, "cp"),
    "recreated-machine": (permit("cp-1", uid="other"), {}, None),
    "unknown-machine": (permit("cp-9", uid=""), {}, None),
    "worker-machine": (permit("w-1"), {}, "w"),
    "deleting-worker": (permit("w-1"), {"w": "new+deleting new new"}, None),
    "leaving-etcd": (CP1, {"cp": "old+leaving old old"}, None),
    "deleting": (CP1, {"cp": "old+deleting old old"}, None),
    "updating": (permit("cp-1", granted_at=after(0)), {"cp": "updating old old"}, None),
    "updated-since": (CP1, {"cp": "updated old old"}, None),
    "updated-in-the-same-second": (permit("cp-1", granted_at=after(-10)), {"cp": "updated old old"}, None),
    "updated-before": (permit("cp-1", granted_at=after(-9)), {"cp": "updated old old"}, "cp"),
    "undated": (permit("cp-1", granted_at=None), {"cp": "updated old old"}, "cp"),
    "machine-set": (W2, {"w": OLD}, "w"),
    "next-generation": (W2, SHRUNK, None),
    "recreated-set": (permit("w-old", 2, uid="other"), {"w": OLD}, None),
}


@pytest.mark.parametrize(("entry", "state", "pool"), **cases(USABLE))
def test_permit_becomes_unusable_once_its_machine_or_machine_set_is_changed_or_recreated(entry, state, pool):
    found = accounting.find_pool_able_to_use(entry, make_poll(**state).snapshot)
    assert (found and found.name) == pool


def test_revoked_permit_still_counts_against_the_budget_for_80_seconds():
    recent, expired, spent = permit("cp-2", revoked=79), permit("cp-3", revoked=80), permit("cp-9")
    by_hand = override("MachineSet", "w-old", generation=1, min_replicas=2)
    poll = make_poll(w=OLD, permits=[CP1, recent, expired, spent], overrides=[by_hand])
    assert accounting.outstanding_permits(poll.snapshot) == (CP1,)
    assert accounting.usable_permits(poll) == (CP1, recent, by_hand.as_permit)


@pytest.mark.parametrize(("age", "is_usable"), [(20, False), (5, True)])
def test_override_is_spent_only_by_an_in_place_update_that_follows_it(age, is_usable):
    by_hand = override("Machine", "cp-1", created_at=after(-age))
    poll = make_poll(cp="old+updated old old", overrides=[by_hand])  # updated 10 s ago
    assert bool(accounting.usable_permits(poll)) is is_usable


OPEN = {
    "closed": ({}, []),
    "cluster": ({"overrides": [override("Cluster", "homelab")]}, ["cp", "w"]),
    "other-cluster": ({"overrides": [override("Cluster", "other")]}, []),
    "pool": ({"overrides": [override("MachineDeployment", "w")]}, ["w"]),
    "machine": ({"overrides": [override("Machine", "cp-1")]}, []),
    "exempt": ({"cp_pool": {"is_exempt": True}}, ["cp"]),
}


@pytest.mark.parametrize(("state", "pools"), **cases(OPEN))
def test_pool_needs_no_permits_if_it_is_exempt_or_an_operator_has_overridden_the_gate_for_it(state, pools):
    snapshot = make_poll(**state).snapshot
    assert [pool.name for pool in snapshot.pools if accounting.is_gate_open(snapshot, pool)] == pools


OVERRIDDEN = {
    "any-uid": (CP1, override("Machine", "cp-1"), True),
    "same-uid": (CP1, override("Machine", "cp-1", uid="uid-cp-1"), True),
    "other-uid": (permit("cp-1", uid="other"), override("Machine", "cp-1", uid="uid-cp-1"), False),
    "other-machine": (CP1, override("Machine", "cp-2"), False),
    "spent": (permit("cp-3"), override("Machine", "cp-3"), False),
    "same-floor": (
        permit("w-old", 2, required_ready_replicas=3),
        override("MachineSet", "w-old", generation=1, min_replicas=2),
        True,
    ),
    "other-floor": (W2, override("MachineSet", "w-old", generation=1, min_replicas=1), False),
}


@pytest.mark.parametrize(("entry", "by_hand", "expected"), **cases(OVERRIDDEN))
def test_manual_override_matches_a_permit_only_if_both_allow_the_same_machine_removal(entry, by_hand, expected):
    assert (
        accounting.is_covered_by_override(make_poll(cp="old old old+leaving", w=OLD, overrides=[by_hand]), entry)
        is expected
    )


UNAVAILABLE = {
    "healthy": ("cp", {}, 0),
    "surplus": ("cp", {"cp": "new new new new"}, 0),
    "missing": ("cp", {"cp": "new new"}, 1),
    "ready-for-2s": ("cp", {"cp": "just-ready new new"}, 1),
    "permitted": ("cp", {"permits": [CP1]}, 1),
    "permitted-and-down": ("cp", {"cp": "broken new new", "permits": [CP1]}, 1),
    "permitted-beside-down": ("cp", {"cp": "new broken new", "permits": [CP1]}, 2),
    "healthy-workers": ("w", {"w": "old old new", "permits": [CP1]}, 0),
    "one-worker": ("w", {"w": OLD, "permits": [W2]}, 1),
    "lowest-floor": ("w", {"w": OLD, "permits": [W2, permit("w-old", 1)]}, 2),
    "floor-0": ("w", {"w": OLD, "permits": [permit("w-old", 0)]}, 3),
    "own-set-only": ("w", {"w": "old new new", "permits": [permit("w-old", 0)]}, 1),
    "already-written": ("w", {"w": OLD, "w_pool": sets(2, 0)}, 1),
    "deleting": ("w", SHRUNK, 1),
    "unfilled": ("w", {"w": "old old", "w_pool": sets(3, 0)}, 1),
    "broken-goes-first": ("w", {"w": "old old+broken old", "permits": [W2]}, 1),
    "powered-off-may-stay": ("w", {"w": "old old+off old", "permits": [W2]}, 2),
    "all-of-a-set": ("w", {"w": "old old+off new", "permits": [permit("w-old", 0)]}, 2),
}


@pytest.mark.parametrize(("pool", "state", "count"), **cases(UNAVAILABLE))
def test_machines_that_have_a_removal_permit_are_counted_as_already_unavailable(pool, state, count):
    poll = make_poll(**state)
    assert accounting.count_worst_case_down(poll, pool_of(poll, pool)) == count


def test_count_of_unavailable_machines_includes_both_the_granted_permits_and_a_proposed_one():
    poll = make_poll(permits=[CP1])
    assert accounting.count_worst_case_down(poll, pool_of(poll, "cp"), [permit("cp-2")]) == 2


GOING = {
    "nothing": ({"cp": OLD, "w": OLD}, []),
    "both-scopes": ({"w": "old old+marked old", "permits": [permit("cp-2"), W2]}, ["cp-2", "w-2"]),
    "two": ({"w": OLD, "permits": [permit("w-old", 1)]}, ["w-1", "w-2"]),
    "written-in-both-sets": ({"w": "old old new new", "w_pool": sets(1, 1)}, ["w-1", "w-3"]),
    "unfilled": ({"w": "old old", "w_pool": sets(3, 0)}, []),
    "departed": (SHRUNK, []),
    "override": ({"w": OLD, "overrides": [override("MachineSet", "w-old", generation=1, min_replicas=2)]}, ["w-1"]),
    "reverted, but the write may have been admitted": ({"permits": [permit("w-new", 2)]}, ["w-1"]),
    "reverted after an override": ({"overrides": [override("MachineSet", "w-new", generation=1, min_replicas=2)]}, []),
}


@pytest.mark.parametrize(("state", "names"), **cases(GOING))
def test_upcoming_machine_removals_are_predicted_from_permits_and_machine_set_replicas(state, names):
    poll = make_poll(**state)
    assert [m.name for pool in poll.pools for m in accounting.machines_pending_removal(poll, pool)] == names


def test_override_for_the_current_machine_set_counts_if_a_scale_down_needs_a_permit():
    poll = make_poll(w_pool={"replicas": 2}, overrides=[override("MachineSet", "w-new", generation=1, min_replicas=2)])
    poll = with_gate(poll, replace(poll.snapshot.gate, held_pools=ScaleDownGatedPools(("w",))))
    assert [m.name for m in accounting.machines_pending_removal(poll, pool_of(poll, "w"))] == ["w-1"]


ACCOUNTS = {
    "named": (CP1, "cp-1", {"cp": "old+leaving old old"}, True),
    "other-machine": (CP1, "cp-2", {}, False),
    "running-update": (CP1, "cp-1", {"cp": "updating old old"}, True),
    "finished-update": (CP1, "cp-1", {"cp": "updated+deleting old old"}, False),
    "set-has-shrunk": (W2, "w-1", SHRUNK, True),
    "second-set": (
        W2,
        "w-1",
        SHRUNK | {"w_pool": {"machine_sets": (machine_set("w-older", 0), machine_set("w-old", 2, generation=2))}},
        True,
    ),
    "updated-worker": (W2, "w-1", SHRUNK | {"w": "old+updated+deleting old old"}, True),
    "unused": (W2, "w-1", SHRUNK | {"w_pool": sets(2, 0)}, False),
    "below-the-floor": (W2, "w-1", SHRUNK | {"w_pool": sets(1, 0, generation=2)}, False),
    "to-zero": (permit("w-old", 0), "w-1", SHRUNK | {"w_pool": sets(0, 0, generation=2)}, True),
    "departure-is-over": (W2, "w-1", SHRUNK | {"w": "old+deleting old"}, False),
    "other-set": (W2, "w-4", SHRUNK | {"w": "old old old new+deleting"}, False),
    "other-permit": (permit("x-old", 2), "w-1", SHRUNK, False),
}


@pytest.mark.parametrize(("entry", "name", "state", "expected"), **cases(ACCOUNTS))
def test_machine_removal_counts_as_permitted_only_if_the_permit_covers_that_machine(entry, name, state, expected):
    poll = make_poll(**state)
    assert attribution.explains_removal(entry, machine_of(poll, name), poll.snapshot) is expected


HAS_PERMIT = {
    "machine": ({"permits": [CP1]}, ["cp-1"]),
    "unused": ({"w": "old new new", "permits": [permit("w-old", 0)]}, ["w-1"]),
    "used": (SHRUNK | {"permits": [W2]}, ["w-1", "w-2", "w-3"]),
    "expired": ({"w": OLD, "permits": [permit("w-old", 2, revoked=80)]}, []),
    "override": ({"overrides": [override("Machine", "cp-1")]}, []),
}


@pytest.mark.parametrize(("state", "names"), **cases(HAS_PERMIT))
def test_machine_has_a_permit_only_if_a_run_granted_it_and_it_has_not_expired(state, names):
    poll = make_poll(**state)
    assert [m.name for m in poll.snapshot.machines if attribution.has_permit(poll, m)] == names


UNPERMITTED = {
    "none": ({}, []),
    "leaving": ({"cp": "leaving new new"}, ["cp-1"]),
    "deleting": ({"cp": "new deleting new", "w": "deleting new new", "permits": [CP1]}, ["cp-2", "w-1"]),
    "permitted": (SHRUNK | {"cp": "leaving new new", "permits": [CP1, W2]}, []),
    "overridden": ({"cp": "leaving new new", "overrides": [override("Machine", "cp-1")]}, []),
    "open": ({"cp": "leaving new new", "cp_pool": {"is_exempt": True}}, []),
    "beside-an-open-pool": ({"w": "deleting new new", "cp_pool": {"is_exempt": True}}, ["w-1"]),
    "pool-deleted": ({"w": "deleting new new", "w_pool": {"deleting": True}}, []),
    "remediated": ({"cp": "deleting new new", "cp_pool": {"remediating_machine_names": ("cp-1",)}}, []),
    "beside-a-remediated-one": (
        {"cp": "deleting deleting new", "cp_pool": {"remediating_machine_names": ("cp-1",)}},
        ["cp-2"],
    ),
    "worker-scale-down": ({"w": "deleting new new new"}, []),
    "control-plane-scale-down": ({"cp": "deleting new new new"}, ["cp-1"]),
}


@pytest.mark.parametrize(("state", "names"), **cases(UNPERMITTED))
def test_machine_removals_without_permit_are_detected(state, names):
    assert [m.name for m in attribution.find_unpermitted_removals(make_poll(**state).snapshot)] == names


@pytest.mark.parametrize(
    ("state", "names"),
    [({}, ["cp-1"]), ({"permits": [permit("cp-2")]}, ["cp-1"]), ({"permits": [CP1]}, []), (OPEN["cluster"][0], [])],
)
def test_in_place_update_of_a_control_plane_machine_is_reported_if_it_has_no_permit(state, names):
    poll = make_poll(cp="updating old old", w="updating old old", **state)
    assert [m.name for m in attribution.find_unpermitted_updates(poll.snapshot)] == names


@pytest.mark.parametrize("gap", [{"missing": "no policy"}, {"w_pool": {"ungated_reason": "no label"}}])
def test_pool_is_not_held_if_any_part_of_the_gate_is_missing(gap):
    poll = polls.make_poll(**gap)
    assert not is_pool_held(poll.snapshot, polls.pool_of(poll, "w"))


def test_unpermitted_update_is_found_behind_machines_that_are_not_updating():
    poll = make_poll(cp="old old updating")
    assert [machine.name for machine in attribution.find_unpermitted_updates(poll.snapshot)] == ["cp-3"]
