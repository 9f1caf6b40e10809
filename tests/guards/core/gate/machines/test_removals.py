"""Tests of which machine each controller would remove next, and of what that removal loses: a healthy, degraded, broken
or surplus machine, or nothing.
"""

from dataclasses import replace

import pytest

from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import Loss, Removal, classify_loss, removal_candidates
from guards.shared.admission import ScaleDownGatedPools
from tests.support.gate.polls import (
    OLD,
    cases,
    machine_of,
    machine_set,
    make_poll,
    permit,
    pool_of,
    record,
    sets,
    with_gate,
    with_machine,
)

LOSSES = {
    "healthy": ("w", "old", {}, Loss.HEALTHY),
    "rebooting": ("w", "old+rebooting", {}, Loss.HEALTHY),
    "broken": ("w", "old+broken", {}, Loss.BROKEN),
    "degraded": ("w", "old+degraded", {}, Loss.DEGRADED),
    "host-without-a-node": ("w", "old+nodeless", {}, Loss.DEGRADED),
    "no-host": ("w", "old+hostless", {}, Loss.NOTHING),
    "no-host-but-stale": ("w", "old+hostless+stale", {}, Loss.HEALTHY),
    "member-without-a-node": ("cp", "old+hostless", {}, Loss.HEALTHY),
    "never-ready": ("w", "old+nodeless", {"records": [record("w", "w-1", successor_was_ready=False)]}, Loss.NOTHING),
    "was-ready": ("w", "old+broken", {"records": [record("w", "w-1")]}, Loss.BROKEN),
}


@pytest.mark.parametrize(("pool", "states", "state", "loss"), **cases(LOSSES))
def test_each_removal_is_classified_by_the_state_of_its_machine_such_as_healthy_degraded_or_broken(
    pool, states, state, loss
):
    poll = make_poll(**{pool: states}, **state)
    assert classify_loss(poll, machine_of(poll, f"{pool}-1")) is loss


def test_only_removing_a_healthy_machine_uses_up_the_unavailability_budget():
    all_kinds = [Removal(permit("w-old", 2), (), loss) for loss in Loss]
    assert [each.loss for each in all_kinds if not each.keeps_availability] == [Loss.HEALTHY]
    assert [each.loss for each in all_kinds if each.takes_only_unavailable] == [
        Loss.NOTHING,
        Loss.BROKEN,
        Loss.DEGRADED,
    ]


def test_removal_is_described_by_its_machine_name_or_by_its_machine_set_if_it_has_no_machine():
    assert str(Removal(permit("w-old", 2), (machine_of(make_poll(), "w-1"),), Loss.HEALTHY)) == "w-1"
    assert str(Removal(permit("w-old", 2), (), Loss.NOTHING)) == "an unfilled replica of MachineSet w-old"


def found(name, **state):
    poll = make_poll(**state)
    return [
        (r.permit, " ".join(m.name for m in r.machines), r.loss) for r in predict_removals(poll, pool_of(poll, name))
    ]


CONTROL_PLANE = {
    "new new new": None,
    "new old old": ("cp-2", Loss.HEALTHY),
    "old old old+marked": ("cp-3", Loss.HEALTHY),
    "old+leaving old+deleting old": ("cp-3", Loss.HEALTHY),
    "old+leaving new new new": None,
    "old+broken old old": ("cp-1", Loss.BROKEN),
    "new new new new": ("cp-1", Loss.SURPLUS),
    "degraded new new new": ("cp-1", Loss.DEGRADED),
}


@pytest.mark.parametrize(("states", "expected"), CONTROL_PLANE.items())
def test_only_one_outdated_or_surplus_control_plane_machine_at_a_time_is_chosen_for_removal(states, expected):
    assert found("cp", cp=states) == ([(permit(expected[0]), *expected)] if expected else [])


WORKERS = {
    "up-to-date": ("new new new", {}, None),
    "first": (OLD, {}, (2, "w-1", Loss.HEALTHY)),
    "last": ("new new old", {}, (0, "w-3", Loss.HEALTHY)),
    "marked": ("old old+marked old", {}, (2, "w-2", Loss.HEALTHY)),
    "successor-is-starting": ("old old nodeless", {}, (1, "w-1", Loss.HEALTHY)),
    "previous-write-is-pending": (OLD, sets(2, 1), (1, "w-2", Loss.HEALTHY)),
    "deleting": ("old+deleting old old", sets(2, 1), (1, "w-2", Loss.HEALTHY)),
    "rebooting": ("old old+rebooting old", {}, (2, "w-2", Loss.HEALTHY)),
    "broken": ("old old+broken old", {}, (2, "w-2", Loss.BROKEN)),
    "broken-last": ("old+broken new new", {}, (0, "w-1", Loss.BROKEN)),
    "powered-off-does-not-outrank": ("old old+off old", {}, (2, "w-1", Loss.HEALTHY)),
    "no-host": ("old old old+hostless", {}, (2, "w-3", Loss.NOTHING)),
    "tie-takes-the-greater-loss": ("old+hostless old+degraded old", {}, (2, "w-1", Loss.DEGRADED)),
    "unfilled": ("old old", sets(3, 0), (2, "", Loss.NOTHING)),
    "unfilled-beside-broken": ("old+broken old", sets(3, 0), (2, "", Loss.NOTHING)),
    "two-unfilled": ("old", sets(3, 0), (2, "", Loss.NOTHING)),
    "empty-set": ("new new new", sets(1, 3), (0, "", Loss.NOTHING)),
    "scaled-from-5-to-3": ("old old old old old", {}, (2, "w-1 w-2 w-3", Loss.HEALTHY)),
    "only-surplus-is-old": ("old new new new", {}, (0, "w-1", Loss.SURPLUS)),
    "surplus-and-next": ("old old new new", {}, (0, "w-1 w-2", Loss.HEALTHY)),
    "broken-surplus": ("old+broken new new new", {}, (0, "w-1", Loss.BROKEN)),
    "broken-and-healthy-surplus": ("old+broken old new new new", {}, (0, "w-1 w-2", Loss.SURPLUS)),
    "broken-surplus-and-next": ("old+broken old old old", {}, (2, "w-1 w-2", Loss.HEALTHY)),
}


@pytest.mark.parametrize(("states", "pool", "expected"), **cases(WORKERS))
def test_next_worker_removal_is_predicted_as_a_scale_down_of_the_old_machine_set(states, pool, expected):
    assert found("w", w=states, w_pool=pool) == ([(permit("w-old", expected[0]), *expected[1:])] if expected else [])


def test_healthy_worker_is_removed_only_from_the_oldest_machine_set():
    old, newer = machine_set("w-old", 3), machine_set("w-older-template", 1)
    healthy, unfilled = (permit("w-old", 2), "w-1", Loss.HEALTHY), (permit(newer.name, 0), "", Loss.NOTHING)
    assert found("w", w=OLD, w_pool={"machine_sets": (old, newer)}) == [healthy, unfilled]
    second = machine_set("w-new", 1, is_outdated=True)
    for states in ("old old new", "old old rebooting"):
        both = {"machine_sets": (machine_set("w-old", 2), second)}
        assert found("w", w=states, w_pool=both) == [(permit("w-old", 1), "w-1", Loss.HEALTHY)]


@pytest.mark.parametrize(("reported", "expected"), [(None, None), (0, 0), (1, 1), (3, 2)])
def test_permit_uses_the_lower_ready_count_if_the_machine_set_status_and_its_machines_disagree(reported, expected):
    ((entry, *_),) = found("w", w="old+broken old old", w_pool=sets(3, 0, ready_replicas=reported))
    assert entry.required_ready_replicas == expected


def on_delete(old, new):
    return {"machine_sets": (machine_set("w-old", old, is_outdated=False), machine_set("w-new", new))}


HELD = {
    "complete": ("new new new", 3, {}, []),
    "one": ("new new new", 2, {}, [("w-new", 2, "w-1", Loss.SURPLUS)]),
    "two": ("new new new", 1, {}, [("w-new", 1, "w-1 w-2", Loss.SURPLUS)]),
    "hostless": ("new new new+hostless", 2, {}, [("w-new", 2, "w-3", Loss.NOTHING)]),
    "marked": ("new new new+off+marked", 2, {}, [("w-new", 2, "w-3", Loss.BROKEN)]),
    "current-set-first": ("old new new", 1, {}, [("w-new", 1, "w-2", Loss.SURPLUS)]),
    "old-set-alone": ("old old old+broken", 2, {}, [("w-old", 2, "w-3", Loss.BROKEN)]),
    "behind-an-empty-set": (
        "old old old+broken",
        2,
        {"machine_sets": (machine_set("w-older", 0), *sets(3, 0)["machine_sets"])},
        [("w-old", 2, "w-3", Loss.BROKEN)],
    ),
    "with-the-rollout": (OLD, 2, {}, [("w-old", 1, "w-1 w-2", Loss.HEALTHY)]),
    "on-delete-oldest-first": ("old old new", 2, on_delete(2, 1), [("w-old", 1, "w-1", Loss.SURPLUS)]),
    "on-delete-current-set-fits": ("old new new", 2, on_delete(1, 2), [("w-old", 0, "w-1", Loss.SURPLUS)]),
    "on-delete-current-set-first": ("old new new", 1, on_delete(1, 2), [("w-new", 1, "w-2", Loss.SURPLUS)]),
}


@pytest.mark.parametrize(("states", "replicas", "changes", "expected"), **cases(HELD))
def test_held_scale_down_is_predicted_as_the_controllers_first_write(states, replicas, changes, expected):
    poll = make_poll(w=states, w_pool={"replicas": replicas} | changes)
    poll = with_gate(poll, replace(poll.snapshot.gate, held_pools=ScaleDownGatedPools(("w",))))
    seen = predict_removals(poll, pool_of(poll, "w"))
    assert [
        (r.permit.name, r.permit.min_replicas, " ".join(m.name for m in r.machines), r.loss) for r in seen
    ] == expected


def test_held_scale_down_that_has_been_written_is_not_predicted_again():
    poll = make_poll(w="old old old+broken old+broken", w_pool={"replicas": 2} | sets(3, 0))
    poll = with_gate(poll, replace(poll.snapshot.gate, held_pools=ScaleDownGatedPools(("w",))))
    (removal,) = predict_removals(poll, pool_of(poll, "w"))
    assert removal.permit.min_replicas < 3


def test_keys_of_a_removal_and_its_pool_are_those_that_earlier_releases_stored_in_a_wait():
    poll = make_poll(w="old old old")
    pool = pool_of(poll, "w")
    assert pool.reference == "MachineDeployment w"
    assert [each.key for each in predict_removals(poll, pool)] == ["w-1"]


DOWN = "broken+unavailable"


def test_repair_run_expects_the_write_that_the_controller_asks_for_although_an_older_set_is_degraded():
    pool = {
        "machine_sets": (machine_set("w-old", 2), machine_set("w-new", 1, is_outdated=True), machine_set("w-next", 0))
    }
    assert found("w", w=f"old+{DOWN} old {DOWN}", w_pool=pool, repair=True) == [
        (permit("w-new", 0), "w-3", Loss.BROKEN)
    ]


def test_repair_run_expects_the_old_machine_that_is_down_while_the_controller_asks_for_nothing():
    pool = {
        "machine_sets": (machine_set("w-old", 1), machine_set("w-new", 1, is_outdated=True), machine_set("w-next", 1))
    }
    poll = with_machine(
        make_poll(w=f"old {DOWN} {DOWN}", w_pool=pool, repair=True), "w-3", machine_set_uid="uid-w-next"
    )
    assert [each.key for each in predict_removals(poll, pool_of(poll, "w"))] == ["w-2"]


COULD_GO = {
    "only-another-marked-one": ("old+marked old+broken old+marked+broken", ["w-1", "w-3"]),
    "none-for-an-unfilled-replica": ("old+marked+broken old", []),
}


@pytest.mark.parametrize(("states", "names"), **cases(COULD_GO))
def test_marked_worker_that_is_down_could_go_if_the_write_removes_any_machine(states, names):
    poll = make_poll(w=states, w_pool=sets(3, 0))
    pool = pool_of(poll, "w")
    (removal,) = predict_removals(poll, pool)
    assert [m.name for m in removal_candidates(poll, pool, removal)] == names


@pytest.mark.parametrize(("repair", "min_replicas"), [(False, 3), (True, 1)])
def test_repair_run_predicts_a_held_scale_down_of_an_old_set_from_the_controllers_counts(repair, min_replicas):
    """The controller counts all four machines as available, although only two are stable."""
    poll = make_poll(w="old old old+just-ready old+just-ready", w_pool={"replicas": 2}, repair=repair)
    poll = with_gate(poll, replace(poll.snapshot.gate, held_pools=ScaleDownGatedPools(("w",))))
    (removal,) = predict_removals(poll, pool_of(poll, "w"))
    assert removal.permit.min_replicas == min_replicas
