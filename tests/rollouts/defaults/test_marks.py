"""The promises of "Marked machines" in docs/design/decisions.md."""

import pytest

from guards.simulator import faults
from tests.support.rollouts.lab import Lab

pytestmark = pytest.mark.thorough

MARK, PAUSED = "cluster.x-k8s.io/skip-remediation", "cluster.x-k8s.io/paused"
DELETE = "cluster.x-k8s.io/delete-machine"
LONG = 200
"""Longer than a run takes to confirm that a machine is down."""


def assert_held_by_mark(lab, name, **parameters):
    """Return the run that was held, after showing that a machine goes without the mark."""
    run = lab.run(LONG, **parameters)
    assert lab.grants == []
    for annotation in (MARK, PAUSED):
        lab.machine(name).annotations.pop(annotation, None)
    faults.resume(lab, "Machine", name)
    lab.rerun(LONG, until=lambda: lab.removed, **parameters)
    assert lab.removed
    return run


@pytest.mark.parametrize(("pool", "value"), [("w", "false"), ("cp", "")])
def test_host_that_is_off_stays_whatever_the_value_of_the_mark(pool, value):
    lab, name = Lab(pool, workers={"w": 1}, provider="kubeadm"), f"{pool}-1"
    faults.annotate_machine(lab, name, MARK, value)
    faults.cut_power(lab, name)
    lab.advance(300)
    assert_held_by_mark(lab, name, controlPlaneProvider="kubeadm")


def test_repair_run_fails_although_it_names_the_machine():
    lab = Lab("w", workers={"w": 1})
    faults.annotate_machine(lab, "w-1", MARK)
    lab.break_node("w-1")
    assert_held_by_mark(lab, "w-1", repair="true", repairMachines="w-1").refused("maintenance")


@pytest.mark.parametrize("provider", ["talos", "kubeadm"])
def test_marked_member_holds_the_other_members(provider):
    lab = Lab("cp", workers={"w": 1}, provider=provider)
    faults.annotate_machine(lab, "cp-3", MARK)
    assert assert_held_by_mark(lab, "cp-3", controlPlaneProvider=provider).logged("maintenance")


@pytest.mark.parametrize("chosen", [(), ("w-2",), ("w-1", "w-2")], ids=["none", "itself", "both"])
def test_marked_worker_holds_its_machine_set_unless_a_peer_alone_is_chosen(chosen):
    lab = Lab("w", workers={"w": 2})
    faults.annotate_machine(lab, "w-2", MARK)
    for name in chosen:
        faults.annotate_machine(lab, name, DELETE, "true")
    assert assert_held_by_mark(lab, "w-2").logged("maintenance")


def test_paused_machine_is_refused():
    lab = Lab("w", workers={"w": 1})
    faults.annotate_machine(lab, "w-1", PAUSED, "false")
    assert_held_by_mark(lab, "w-1").refused("paused")


def test_workers_do_not_rely_on_a_paused_member():
    lab = Lab("w", workers={"w": 1})
    faults.pause(lab, "Machine", "cp-1")
    assert_held_by_mark(lab, "cp-1", scope="workers")


@pytest.mark.parametrize(("is_down", "removed"), [(True, []), (False, ["a-1"])])
def test_marked_machine_uses_the_budget_only_while_it_is_down(is_down, removed):
    lab = Lab("a", workers={"a": 1, "b": 1})
    faults.annotate_machine(lab, "b-1", MARK)
    if is_down:
        lab.break_node("b-1")
    lab.run(60, until=lambda: lab.removed)
    assert lab.removed == removed


@pytest.mark.parametrize(("annotation", "removed"), [(MARK, []), ("example.org/note", ["w-1"])])
def test_mark_revokes_the_unused_permit_of_a_broken_machine(annotation, removed):
    lab = Lab("w", workers={"w": 1})
    lab.break_node("w-1")
    lab.stall("w")
    lab.schedule_when(lambda: lab.grants, lambda: faults.annotate_machine(lab, "w-1", annotation))
    lab.schedule_when(lambda: lab.grants, lambda: lab.after(10, lab.trigger_reconcile, "w"))
    lab.run(LONG, until=lambda: lab.removed)
    assert len(lab.grants) == 1
    assert lab.removed == removed


def test_waiting_run_notifies_outlasts_its_timeout_and_continues():
    lab = Lab("w", workers={"w": 1})
    faults.annotate_machine(lab, "w-1", MARK)
    lab.after(400, lab.machine("w-1").annotations.pop, MARK)
    lab.after(401, lab.touch, lab.machine("w-1"))
    lab.run(600).succeeded()
    assert lab.grants[0].at > 400
    assert any("[maintenance]" in message.text for message in lab.messages)
