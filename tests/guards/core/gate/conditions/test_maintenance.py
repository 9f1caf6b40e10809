"""Which permits a maintenance mark withholds."""

import pytest

from guards.core.gate.conditions.maintenance import maintenance_holds
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.plan import plan
from guards.core.wording import commands
from guards.shared.messages.remedies import Risk
from tests.support.gate.polls import OLD, machine_of, make_poll, pool_of, record, with_machine

MARKED, PAUSED, RESUMED = {"skips_remediation": True}, {"paused": True}, {"has_paused_condition": True}
BROKEN = "old+broken old old"
MEMBERS_ONLY = {"cp": OLD, "scope": "control-plane"}
CASES = {
    "healthy": ({"w": OLD}, "w-1", MARKED, "maintenance"),
    "broken": ({"w": BROKEN}, "w-1", MARKED, "maintenance"),
    "degraded": ({"w": "old+degraded old old"}, "w-1", MARKED, "maintenance"),
    "peer-of-a-broken-worker": ({"w": BROKEN}, "w-3", MARKED, "maintenance"),
    "worker-of-another-set": ({"w": "old old new"}, "w-3", MARKED, None),
    "other-member": ({"cp": OLD}, "cp-3", MARKED, "maintenance"),
    "peer-of-a-broken-member": ({"cp": BROKEN}, "cp-3", MARKED, None),
    "peer-of-a-degraded-member": ({"cp": "old+degraded old old"}, "cp-3", MARKED, "maintenance"),
    "paused-worker": (MEMBERS_ONLY, "w-1", PAUSED, None),
    "paused-worker-in-a-shared-budget": (MEMBERS_ONLY | {"budgetScope": "cluster"}, "w-1", PAUSED, "maintenance"),
    "down-by-a-status-from-before-its-pause": ({"w": BROKEN}, "w-1", RESUMED, "paused"),
}


@pytest.mark.parametrize(("cluster", "name", "changes", "rule"), CASES.values(), ids=CASES)
def test_first_hold(cluster, name, changes, rule):
    (turn,) = plan(with_machine(make_poll(**cluster), name, **changes))
    assert (turn.blocking_finding and turn.blocking_finding.rule) == rule


def holds_of(poll, pool="w"):
    (removal,) = predict_removals(poll, pool_of(poll, pool))
    return list(maintenance_holds(poll, pool_of(poll, pool), removal))


BYSTANDERS = {
    "outranked": ({"w": "old+marked old old"}, "w-3", MARKED, False),
    "leaving": ({"x": "leaving"}, "x-1", PAUSED, False),
    "marked member": ({}, "cp-1", MARKED, False),
    "paused member": ({}, "cp-1", PAUSED, True),
    "paused in another pool": ({"x": OLD}, "x-1", PAUSED, True),
    "paused with its pool": (
        {"x": OLD, "x_pool": {"paused_object_names": ("MachineDeployment x",)}},
        "x-1",
        PAUSED,
        False,
    ),
    "another pool is paused": (
        {"w": "old old new", "x": OLD, "x_pool": {"paused_object_names": ("MachineDeployment x",)}},
        "w-3",
        PAUSED,
        True,
    ),
    "available after its pause": ({}, "w-1", RESUMED, False),
}


@pytest.mark.parametrize(("cluster", "name", "changes", "holds"), BYSTANDERS.values(), ids=BYSTANDERS)
def test_which_machines_hold_a_worker(cluster, name, changes, holds):
    assert bool(holds_of(with_machine(make_poll(**{"w": OLD} | cluster), name, **changes))) is holds


@pytest.mark.parametrize(("name", "changes"), [("w-1", MARKED), ("w-3", PAUSED), ("cp-3", MARKED)])
def test_only_the_end_of_the_maintenance_is_offered(name, changes):
    poll = with_machine(make_poll(cp=OLD, w=OLD), name, **changes)
    (hold,) = holds_of(poll, machine_of(poll, name).pool)
    assert hold.remedies == (commands.end_maintenance_remedy(poll, machine_of(poll, name)),)


@pytest.mark.parametrize(
    ("workers", "command", "name"),
    [(OLD, commands.mark_for_deletion, "w-1"), ("old+marked old old+marked", commands.unmark_for_deletion, "w-3")],
)
def test_marked_rival_can_be_outranked(workers, command, name):
    poll = with_machine(make_poll(w=workers), "w-3", **MARKED)
    (hold,) = holds_of(poll)
    assert "could remove w-3" in hold.text
    assert hold.remedies[-1].commands == (command(poll, name),)
    assert hold.remedies[-1].loss is Risk.DATA


@pytest.mark.parametrize(("named", "rules"), [("w-1", ["maintenance"]), ("", [])])
def test_mark_in_another_pool_holds_only_the_retry_of_a_named_successor(named, rules):
    poll = make_poll(w="old+marked old old", records=[record("w", "w-1")], repairMachines=named)
    assert [hold.rule for hold in holds_of(with_machine(poll, "cp-1", **MARKED))] == rules
