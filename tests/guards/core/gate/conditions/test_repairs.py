"""The holds of a repair run, and those that protect a possible last copy in any run.

Each case lists all findings, by their rule and by what they must name.
"""

import pytest

from guards.core.gate.conditions.last_copy_rules import last_copy_holds, recovery_waits
from guards.core.gate.conditions.repairs import (
    choose_machines_to_repair,
    find_scale_down_blockers,
    repair_holds,
)
from guards.core.gate.machines.last_copies import name_required_reason
from guards.core.gate.machines.prediction import predict_removals
from guards.core.heartbeats import Heartbeats
from guards.shared.storage import Disks, StorageEntry, StorageKind, encode_storage
from tests.support.core.builders import after
from tests.support.gate import polls
from tests.support.gate.polls import (
    OBSERVED,
    OLD,
    cases,
    heartbeats,
    machine_of,
    machine_set,
    make_poll,
    pool_of,
    record,
    sets,
    with_machine,
    with_snapshot,
)

BROKEN, TWO_BROKEN, EMPTY = "old+broken old old", "old+broken old+broken old", "old+hostless old old"
UPGRADE = {"cp": "old+v1.34 old+v1.34 old+v1.34"}
STALLED = "old+broken+unavailable old"
"""With a third machine that is up to date and unavailable, the controller asks for no removal."""


def repairing(**state):
    return make_poll(**{"repair": True} | OBSERVED | state)


def findings(hold, poll, name: str = "w") -> list:
    pool = pool_of(poll, name)
    return list(hold(poll, pool, predict_removals(poll, pool)[0]))


def assert_findings(found, expected) -> None:
    assert [each.rule for each in found] == [rule for rule, _ in expected]
    for each, (_, subject) in zip(found, expected, strict=True):
        assert subject in each.text


def found_down(*machines: str) -> dict:
    return {"run_state": {"repair_target_uids": frozenset(f"uid-{name}" for name in machines)}}


def recorded(*machines: str) -> dict:
    return {"run_state": {"last_copy_names": frozenset(machines)}}


WORKERS = {
    "one broken worker goes": ({"w": BROKEN}, []),
    "a replica without a Machine goes": ({"w": "old old", "w_pool": sets(3, 0)}, []),
    "no available worker goes": ({"w": OLD}, [("repair", "available")]),
    "a rebooting worker may come back": ({"w": "old+rebooting old old"}, [("repair-after", "w-1")]),
    "a degraded worker goes": ({"w": "old+degraded old old"}, []),
    "two workers need a name": ({"w": TWO_BROKEN}, [("repair", "w-1, w-2 may go only if you name them: w-1, w-2")]),
    "so does a last copy": ({"w": BROKEN, **recorded("w-1")}, [("repair", "w-1 may go only if you name it: w-1")]),
    "both are named": ({"w": TWO_BROKEN, "repairMachines": "w-1,w-2"}, []),
    "an unnamed one could go": ({"w": TWO_BROKEN, "repairMachines": "w-1"}, [("delete-machine", "w-2 instead of w-1")]),
    "the named one is marked": ({"w": "old+broken+marked old+broken old", "repairMachines": "w-1"}, []),
    "a silent worker ties with the others": ({"w": "old+off old old"}, [("delete-machine", "instead of w-1")]),
    "a silent worker is marked": ({"w": "old+off+marked old old"}, []),
    "a silent worker is first and has no available peer": ({"w": "old+off old+unmet new", "repairMachines": "w-1"}, []),
    "a marked machine of another MachineSet is no rival": ({"w": "old+broken old new+marked"}, []),
    "a broken worker goes before a rebooting one": (
        {"w": "old+degraded+marked old+rebooting old", "repairMachines": "w-1,w-2"}, [],
    ),
    "a named rival may still come back": (
        {"w": "old+broken old+rebooting old", "repairMachines": "w-1,w-2"}, [("repair-after", "w-2")],
    ),
    "an empty worker goes before a broken one": (
        {"w": "old+broken old+hostless old"}, [("delete-machine", "w-1 instead of w-2")],
    ),
    "a machine is deleting": ({"w": BROKEN, "x": "new+deleting new new", "repairMachines": "w-1"}, [("order", "x-1")]),
    "the pool lacks a machine": ({"w": "old+broken old"}, [("order", "new Machine")]),
    "no successor comes before the upgrade": ({"w": BROKEN, **UPGRADE}, [("repair", "version")]),
    "nor does a missing machine": ({"w": "old+broken old", **UPGRADE}, [("repair", "version")]),
    "a surplus needs no successor": ({"w": "old+broken+unavailable old old old", **UPGRADE}, []),
    "two would go in one write": (
        {"w": "old+broken+unavailable old+broken+unavailable new new new", "repairMachines": "w-1,w-2"},
        [("scale-down", "w-1, w-2")],
    ),
    "a broken successor stalls the controller": (
        {"w": f"{STALLED} new+broken+unavailable", "repairMachines": "w-1"}, [("repair", "w-3")],
    ),
    "a starting successor stalls it for now": ({"w": f"{STALLED} new+unbooted+unavailable"}, [("order", "w-3")]),
    "so does one without a host": ({"w": f"{STALLED} new+unbooted+hostless+unavailable"}, [("repair", "w-3")]),
    "an outdated member goes first": ({"w": BROKEN, "cp": BROKEN, "repairMachines": "w-1"}, [("order", "cp-1")]),
    "an up-to-date member needs an operator": (
        {"w": BROKEN, "cp": "new+broken new new", "repairMachines": "w-1"}, [("repair", "cp-1")],
    ),
    "an empty worker does not wait for a member": ({"w": EMPTY, "cp": BROKEN}, []),
    "an empty worker of another pool goes first": ({"w": BROKEN, "x": EMPTY}, [("order", "x-1")]),
    "unless its controller does not ask for it": (
        {"w": BROKEN, "x": "old+hostless+unavailable old new+hostless+unavailable"}, [],
    ),
    "or it needs a name": ({"w": BROKEN, "x": EMPTY, **recorded("x-1")}, []),
    "a broken worker of another pool does not": ({"w": BROKEN, "x": BROKEN, "repairMachines": "w-1,x-1"}, []),
}  # fmt: skip


@pytest.mark.parametrize(("state", "expected"), **cases(WORKERS))
def test_repair_of_a_worker(state, expected):
    assert_findings(findings(repair_holds, repairing(**state)), expected)


MEMBERS = {
    "one broken member goes": ({}, []),
    "a silent member goes, because the permit names it": ({"cp": "old+off old old"}, []),
    "an available member would go first": ({"cp": "old old+broken old"}, [("delete-machine", "cp-1 instead of cp-2")]),
    "the deletion of a broken worker does not hold it": (
        {"w": "old+broken+deleting old old", "repairMachines": "cp-1"}, [],
    ),
    "a worker that fails during the run holds it": (
        {"w": BROKEN, "repairMachines": "cp-1", **found_down("cp-1")}, [("order", "w-1")],
    ),
    "the deletion of another member holds it": (
        {"cp": "old+broken old+broken+deleting old", "repairMachines": "cp-1"}, [("order", "cp-2")],
    ),
}  # fmt: skip


@pytest.mark.parametrize(("state", "expected"), **cases(MEMBERS))
def test_repair_of_a_control_plane_member(state, expected):
    assert_findings(findings(repair_holds, repairing(**{"cp": BROKEN} | state), "cp"), expected)


@pytest.mark.parametrize(
    ("beats", "expected"),
    [(Heartbeats(), [("order", "Leases")]), (Heartbeats(error="timeout"), []), (heartbeats(), [])],
)
def test_repair_waits_for_the_first_read_of_the_node_leases(beats, expected):
    assert_findings(findings(repair_holds, with_snapshot(repairing(w=BROKEN), heartbeats=beats)), expected)


def test_empty_worker_needs_a_name_only_if_it_is_doubted_or_recorded():
    kept = encode_storage([StorageEntry(StorageKind.ROOK, Disks.KEPT)])
    for state in ({"w": f"{EMPTY} old", "storage": kept}, {"w": EMPTY, **recorded("w-1")}):
        poll = repairing(**state)
        assert "w-1" in name_required_reason(poll, machine_of(poll, "w-1"))
    poll = repairing(w=EMPTY, x=TWO_BROKEN)
    assert name_required_reason(poll, machine_of(poll, "w-1")) == ""


ORDINARY = {
    "a broken machine that is no last copy goes": ({"w": BROKEN, **recorded("w-3")}, []),
    "a broken last copy ends the run": ({"w": BROKEN, **recorded("w-1")}, [("repair", "w-1")]),
    "a rebooting one may come back": ({"w": "old+rebooting old old", **recorded("w-1")}, [("repair-after", "w-1")]),
    "a lasting degradation ends the run": (
        {"w": "old+degraded old old", "repairAfter": "60s", **recorded("w-1")}, [("repair", "w-1")],
    ),
    "one that could overtake counts": ({"w": "old old+off old", **recorded("w-2")}, [("repair", "w-2")]),
    "one that is available goes": ({"w": OLD, **recorded("w-1")}, []),
    "a retry goes": ({"w": BROKEN, "records": [record("w", "w-1")], "repairMachines": "w-1", **recorded("w-1")}, []),
}  # fmt: skip


@pytest.mark.parametrize(("state", "expected"), **cases(ORDINARY))
def test_ordinary_run_removes_no_last_copy_that_is_down(state, expected):
    found = findings(last_copy_holds, make_poll(**state))
    assert_findings(found, expected)
    assert all("explain" in each.text_with_remedies for each in found)


def test_last_copy_is_broken_by_its_node_even_if_its_ready_condition_has_changed_since():
    poll = with_machine(make_poll(w=BROKEN, **recorded("w-1")), "w-1", ready_since=after(-60))
    assert_findings(findings(last_copy_holds, poll), [("repair", "w-1")])


def test_last_copy_that_has_come_back_waits_for_five_minutes():
    (wait,) = findings(recovery_waits, make_poll(w="old+just-ready old old", **recorded("w-1")))
    assert wait.rule == "recovery"
    assert "w-1" in wait.reason
    assert wait.until == after(298)
    assert "last copy" in wait.detail


@pytest.mark.parametrize("workers", [OLD, BROKEN, "old+marked old+just-ready old"])
def test_removal_does_not_wait_for_a_last_copy_that_has_recovered_is_down_or_stays(workers):
    assert findings(recovery_waits, make_poll(w=workers, **recorded("w-1", "w-2"))) == []


def test_last_copy_that_this_run_saw_created_waits_only_until_it_is_back():
    poll = make_poll(w="old+just-ready+marked old old", **recorded("w-1"))
    (wait,) = findings(recovery_waits, with_machine(poll, "w-1", created_at=after(-600)))
    assert wait.until is None


def test_no_machine_blocks_the_request_to_remove_a_member():
    assert findings(find_scale_down_blockers, repairing(cp=TWO_BROKEN), "cp") == []


def test_broken_successor_does_not_stall_the_controller_of_a_pool_with_a_surplus():
    assert findings(find_scale_down_blockers, repairing(w=f"{STALLED} old new+broken+unavailable new")) == []


def test_stall_is_attributed_to_the_broken_successor_rather_than_to_another_old_machine_set():
    pool = {
        "replicas": 4,
        "machine_sets": (machine_set("w-old", 2), machine_set("w-old-2", 1), machine_set("w-new", 1)),
    }
    poll = repairing(w=f"{STALLED} old+broken+unavailable new+broken+unavailable", w_pool=pool)
    poll = with_machine(poll, "w-3", machine_set_uid="uid-w-old-2")
    assert [each.name for each in findings(find_scale_down_blockers, poll)] == ["w-4"]


def test_marked_machine_is_passed_over_for_the_next_one():
    poll = polls.make_poll(w="old+hostless old+hostless old", repair=True)
    poll = polls.with_machine(poll, "w-1", skips_remediation=True)
    pool = polls.pool_of(poll, "w")
    assert [machine.name for machine in choose_machines_to_repair(poll, pool, predict_removals(poll, pool)[0])] == [
        "w-2"
    ]
