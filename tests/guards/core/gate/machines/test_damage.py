"""Which machines may hold a last copy, and which ones a repair run may remove or must wait for."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.machines.damage import (
    damaged_uids,
    machines_in_transition,
    recorded_last_copies,
    repair_candidates,
)
from guards.core.gate.machines.last_copies import (
    down_machines_with_data,
    last_copy_names,
    may_hold_data_reason,
    record_damage,
)
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import Loss, Removal
from guards.shared.storage import Disks, StorageEntry, StorageKind, encode_storage
from tests.support.core.builders import after, with_state
from tests.support.gate import polls
from tests.support.gate.polls import (
    OBSERVED,
    OLD,
    cases,
    heartbeats,
    machine_of,
    make_poll,
    permit,
    pool_of,
    record,
    sets,
    with_machine,
    with_snapshot,
)

BROKEN, TWO_BROKEN = "old+broken old old", "old+broken old+broken old"
REPAIR = {"repair": True, **OBSERVED}


def names(machines) -> list[str]:
    return [each.name for each in machines]


def found_down(*machines: str) -> dict:
    """Return the arguments for a repair run that found these machines down when it began."""
    return REPAIR | {"run_state": {"repair_target_uids": frozenset(f"uid-{name}" for name in machines)}}


def recorded(*entries: str) -> dict:
    return {"run_state": {"last_copy_names": frozenset(entries)}}


def storage(disks: Disks) -> dict:
    return {"storage": encode_storage([StorageEntry(StorageKind.ROOK, disks)])}


LAST_COPIES = {
    "one machine is down": ({"w": BROKEN}, set()),
    "two are down": ({"w": TWO_BROKEN}, {"w-1", "w-2"}),
    "two are down in watch mode": ({"w": TWO_BROKEN, "enforce": False, **recorded("w-3")}, {"w-3"}),
    "one is down beside a deletion": ({"w": "old+broken old+deleting old"}, {"w-1"}),
    "the other one has no host": ({"w": "old+broken old+hostless old"}, set()),
    "the other one has never served": ({"w": "old+broken old+unbooted old", **OBSERVED}, set()),
    "the other one is hidden": ({"w": "old+broken old+stale old"}, set()),
    "the other one is hidden in a repair run": ({"w": "old+broken old+stale old", **found_down()}, {"w-1", "w-2"}),
    "the other one was found degraded": ({"w": "old+broken old+unmet old", **found_down("w-2")}, {"w-1", "w-2"}),
    "the other one is Ready and was not found down": ({"w": "old+broken old+unmet old", **found_down("w-1")}, set()),
    "it is down while a replacement is open": ({"w": BROKEN, "records": [record("cp", "cp-1")]}, {"w-1"}),
    "it is down as the successor": ({"w": BROKEN, "records": [record("w", "w-1")]}, set()),
    "it is down while a permit is unused": ({"w": BROKEN, "permits": [permit("cp-1")]}, set()),
    "it is recorded by name": (recorded("w-1", "w-9"), {"w-1"}),
    "it is recorded by UID": (recorded("uid-w-1"), {"w-1"}),
}


@pytest.mark.parametrize(("state", "expected"), **cases(LAST_COPIES))
def test_machine_may_hold_a_last_copy_if_it_was_down_beside_another(state, expected):
    assert last_copy_names(make_poll(**state)) == expected


CAME_BACK = {
    "just before the run": ({}, {"w-1"}),
    "when the run began": ({"node_ready_since": after(-60)}, set()),
    "when the other machine left": ({"node_ready_since": after(-1800)}, set()),
    "at an unknown time": ({"node_ready_since": None}, set()),
    "and has been Ready for five minutes": ({"ready_since": after(-300)}, set()),
    "but was created only when the other machine left": ({"created_at": after(-1800)}, set()),
}


def came_back(name: str, **facts):
    poll = make_poll(records=[record("cp", "cp-1")], run_state={"started_at": after(-60)})
    return with_machine(poll, name, **{"ready_since": after(-100), "node_ready_since": after(-100)} | facts)


@pytest.mark.parametrize(("facts", "expected"), **cases(CAME_BACK))
def test_machine_that_came_back_during_a_replacement_may_hold_a_last_copy(facts, expected):
    assert last_copy_names(came_back("w-1", **facts)) == expected


def test_successor_that_became_ready_before_the_run_holds_no_last_copy():
    assert last_copy_names(came_back("cp-1")) == set()


def test_start_of_the_run_is_compared_on_the_clock_of_the_api_server():
    poll = came_back("w-1", node_ready_since=after(-50))
    assert last_copy_names(with_snapshot(poll, server_clock_offset=timedelta(seconds=20))) == {"w-1"}


def test_recorded_last_copies_are_the_listed_machines():
    assert names(recorded_last_copies(make_poll(**recorded("w-1", "uid-w-2", "w-9")))) == ["w-1", "w-2"]


REMEMBERED = {
    "two that are down": ({"w": TWO_BROKEN}, {"w-1", "w-2"}),
    "one that has only just come back": ({"w": "new+just-ready new new", **recorded("uid-w-1")}, {"w-1"}),
    "none that has recovered": (recorded("w-1", "uid-w-2"), set()),
    "one that is not listed": (recorded("w-9"), {"w-9"}),
    "none that is gone and was named": ({"repairMachines": "w-9", **recorded("w-9")}, set()),
}


@pytest.mark.parametrize(("state", "expected"), **cases(REMEMBERED))
def test_run_remembers_as_last_copies(state, expected):
    assert record_damage(make_poll(**state)).damage.last_copy_names == expected


DAMAGE = {
    "nothing in an ordinary run": ({"w": BROKEN}, None),
    "what is down at its first poll": ({"w": BROKEN, **REPAIR}, {"uid-w-1"}),
    "no machine that fails later": ({"w": TWO_BROKEN, **found_down("w-1")}, {"uid-w-1"}),
    "no machine that is back": (found_down("w-1"), set()),
    "a machine that is only just back": ({"w": "old+just-ready old old", **found_down("w-1")}, {"uid-w-1"}),
    "a last copy that is only just back": ({"w": "old+just-ready old old", **REPAIR, **recorded("w-1")}, {"uid-w-1"}),
    "no other machine that is only just Ready": ({"w": "old+just-ready old old", **REPAIR}, set()),
}


@pytest.mark.parametrize(("state", "expected"), **cases(DAMAGE))
def test_run_remembers_as_damage(state, expected):
    assert record_damage(make_poll(**state)).damage.repair_target_uids == expected


def test_damage_is_what_a_repair_run_found_or_would_find():
    assert damaged_uids(make_poll(w=TWO_BROKEN)) == {"uid-w-1", "uid-w-2"}
    assert damaged_uids(make_poll(w=TWO_BROKEN, **found_down("w-1"))) == {"uid-w-1"}


@pytest.mark.parametrize(
    ("workers", "disks", "expected"),
    [
        ("old+unbooted old old old", Disks.KEPT, ["w-1"]),
        ("old+unbooted old old old", Disks.WIPED, []),
        ("old+unbooted old old", Disks.KEPT, []),
    ],
)
def test_empty_worker_counts_as_holding_data_if_it_is_scaled_away_with_kept_disks(workers, disks, expected):
    poll = make_poll(w=workers, x="new new new new", **REPAIR, **storage(disks))
    assert names(down_machines_with_data(poll)) == expected


NODES = {
    "is not connected": (None, {}, ""),
    "has only known Nodes": (heartbeats("node-w-2"), {}, ""),
    "has a Node without a Machine": (heartbeats("node-w-2", "stray-b", "stray-a"), {}, "stray-a"),
    "cannot be read": (heartbeats(error="timeout"), {}, "Leases"),
    "has a stray Node, but the worker has its own": (heartbeats("stray"), {"node_name": "node-w-1"}, ""),
    "has a stray Node, but the worker has no host": (heartbeats("stray"), {"has_host": False}, ""),
    "has a stray Node, but the worker is not known as empty": (heartbeats("stray"), {"was_never_available": False}, ""),
}


@pytest.mark.parametrize(("beats", "facts", "named"), **cases(NODES))
def test_empty_worker_without_a_node_is_doubted_if_a_node_may_run_on_its_host(beats, facts, named):
    poll = with_machine(make_poll(w="old+unbooted old old", **REPAIR), "w-1", **{"node_name": ""} | facts)
    found = may_hold_data_reason(with_snapshot(poll, heartbeats=beats), machine_of(poll, "w-1"))
    assert named in found if named else found == ""


SILENT = {
    "since before the Machine was created": (-1, 0, {}, False),
    "only since then": (0, 0, {}, True),
    "since then, on an API server whose clock is ahead": (-5, 5, {}, True),
    "since before, on an API server whose clock is behind": (1, -5, {}, False),
    "but the run found the Machine when it began": (-1, 0, {"repair_target_uids": frozenset({"uid-w-1"})}, True),
    "but the clock was stepped during the run": (
        -1,
        0,
        {"started_at": after(-60), "last_clock_jump_at": after(-59)},
        True,
    ),
    "and the clock was stepped before the run": (
        -1,
        0,
        {"started_at": after(-60), "last_clock_jump_at": after(-60)},
        False,
    ),
}


@pytest.mark.parametrize(("seen", "ahead", "run_state", "doubted"), **cases(SILENT))
def test_whether_a_stray_node_casts_doubt_if_it_has_been_silent(seen, ahead, run_state, doubted):
    """`seen` is its last heartbeat, in seconds after the Machine's creation."""
    poll = with_state(
        with_machine(make_poll(w="old+unbooted old old", **found_down()), "w-1", node_name=""), **run_state
    )
    found = heartbeats("stray")
    beat = replace(found.beats["stray"], seen_at=machine_of(poll, "w-1").created_at + timedelta(seconds=seen))
    poll = with_snapshot(
        poll, heartbeats=replace(found, beats={"stray": beat}), server_clock_offset=timedelta(seconds=ahead)
    )
    assert bool(may_hold_data_reason(poll, machine_of(poll, "w-1"))) == doubted


CANDIDATES = {
    "those found down, in deletion order": ("w", {"w": "old+off old+broken old", **REPAIR}, ["w-2", "w-1"]),
    "not one that failed later": ("w", {"w": TWO_BROKEN, **found_down("w-2")}, ["w-2"]),
    "an empty one that failed later": ("w", {"w": "old+hostless old old", **found_down()}, ["w-1"]),
    "not one that is available again": ("w", {"w": OLD, **found_down("w-1")}, []),
    "not one that is deleting": ("w", {"w": "old+broken+deleting old old", **REPAIR}, []),
    "not one of another MachineSet": ("w", {"w": "old+broken new+broken old", **REPAIR}, ["w-1"]),
    "a control-plane machine": ("cp", {"cp": "old old+broken old", **REPAIR}, ["cp-2"]),
}


@pytest.mark.parametrize(("name", "state", "expected"), **cases(CANDIDATES))
def test_candidates_of_a_repair_are(name, state, expected):
    poll = make_poll(**state)
    pool = pool_of(poll, name)
    assert names(repair_candidates(poll, pool, predict_removals(poll, pool)[0])) == expected


IN_FLIGHT = {
    "no machine that it found down": ({"w": BROKEN, **found_down("w-1")}, []),
    "a machine that failed later": ({"w": BROKEN, **found_down()}, ["w-1"]),
    "one that is deleting": ({"w": "old+broken+deleting old old", **found_down("w-1")}, ["w-1"]),
    "one that is updating": ({"w": "old+updating old old", **found_down("w-1")}, ["w-1"]),
    "one whose MachineSet has been lowered": ({"w": BROKEN, "w_pool": sets(2, 1), **found_down("w-1")}, ["w-1"]),
    "a successor that is starting": ({"w": "new+hostless old old", **found_down()}, ["w-1"]),
    "no empty machine that is outdated": ({"w": "old+hostless old old", **found_down()}, []),
    "no empty machine of a pool with a surplus": ({"w": "new+hostless old old old", **found_down()}, []),
}


@pytest.mark.parametrize(("state", "expected"), **cases(IN_FLIGHT))
def test_repair_run_waits_for(state, expected):
    assert names(machines_in_transition(make_poll(**state))) == expected


def test_machine_of_another_set_hides_no_candidate():
    poll = polls.make_poll(w="new+hostless old+hostless old", repair=True)
    removal = Removal(polls.permit("w-old", 1), (), Loss.NOTHING)
    assert [machine.name for machine in repair_candidates(poll, polls.pool_of(poll, "w"), removal)] == ["w-2"]


def test_empty_machine_hides_none_that_is_leaving():
    poll = polls.make_poll(w="old+hostless old+deleting old", repair=True)
    assert [machine.name for machine in machines_in_transition(poll)] == ["w-2"]
