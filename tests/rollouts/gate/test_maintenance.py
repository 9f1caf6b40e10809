"""No kind of run removes a Machine that an operator has marked, and none advises that."""

import pytest

from guards.shared.naming import DELETE_MACHINE, PAUSED_ANNOTATION, SKIP_REMEDIATION
from guards.simulator import faults
from tests.rollouts.retry.stalled import retries, reverted
from tests.support.rollouts.lab import APPROVAL, CLOSED_WINDOW, HOUR, Lab
from tests.support.rollouts.replacing import replace_machine
from tests.support.rollouts.watched import WatchedRun
from tests.support.simulator import extra_faults

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

LONG = 700
"""Longer than `repairAfter` and the progress timeout together."""


def mark(lab, name):
    faults.annotate_machine(lab, name, SKIP_REMEDIATION)


def unmark(lab, name, annotation=SKIP_REMEDIATION):
    del lab.machine(name).annotations[annotation]
    lab.touch(lab.machine(name))


def ending(name, annotation=SKIP_REMEDIATION):
    return f"annotate machines.cluster.x-k8s.io {name} {annotation}-"


@pytest.mark.parametrize(
    ("provider", "pool", "wait"), [("talos", "w", APPROVAL), ("kubeadm", "cp", {"windows": CLOSED_WINDOW})]
)
def test_host_that_is_switched_off_while_a_run_waits_is_not_repaired(provider, pool, wait):
    lab = Lab(pool, provider=provider)
    lab.after(50, mark, lab, f"{pool}-1")
    lab.after(60, faults.cut_power, lab, f"{pool}-1")
    run = lab.start(WatchedRun, controlPlaneProvider=provider, **wait).execute(LONG)
    assert lab.grants == []
    assert ending(f"{pool}-1") in run.log


@pytest.mark.parametrize(
    ("pool", "name", "is_down"),
    [
        ("cp", "cp-3", False),
        ("w", "w-2", True),
        pytest.param("cp", "cp-1", True, marks=pytest.mark.deep),
        pytest.param("w", "w-2", False, marks=pytest.mark.deep),
    ],
)
def test_run_waits_beyond_its_timeout_and_continues_after_the_maintenance(pool, name, is_down):
    lab = Lab(pool, workers={"w": 2})
    mark(lab, name)
    if is_down:
        lab.break_node(name)
        lab.after(LONG - 30, extra_faults.recover, lab, name)
    end = lab.seconds + LONG
    lab.after(LONG, unmark, lab, name)
    run = lab.run()
    run.succeeded()
    assert lab.grants[0].at >= end
    assert "[deadlock]" not in run.log
    assert f"delete machines.cluster.x-k8s.io {name}" not in run.log


def test_run_waits_for_a_marked_host_of_another_pool_that_uses_the_budget():
    lab = Lab("a", workers={"a": 1, "b": 1})
    mark(lab, "b-1")
    faults.not_ready(lab, "b-1")
    run = lab.run(LONG)
    assert run.exit is None
    assert ending("b-1") in run.log


def test_mark_does_not_hide_a_stalled_replacement():
    lab = Lab("a", "b", workers={"a": 1, "b": 1})
    mark(lab, "b-1")
    faults.make_deletion_hang(lab, "a-1")
    assert lab.run().exit == 4


def test_available_marked_machine_that_no_permit_can_take_holds_nothing():
    lab = Lab("a", workers={"a": 1, "b": 1})
    mark(lab, "b-1")
    mark(lab, "cp-1")
    lab.run().succeeded()


def test_peer_goes_if_it_is_certain_to_be_picked():
    lab = Lab("w")
    mark(lab, "w-1")
    faults.annotate_machine(lab, "w-2", DELETE_MACHINE)
    lab.run(LONG)
    assert lab.removed == ["w-2"]


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("annotation", [SKIP_REMEDIATION, PAUSED_ANNOTATION])
def test_mark_revokes_an_unused_permit(annotation):
    lab = Lab("w")
    lab.stall("w")
    lab.after(100, faults.annotate_machine, lab, "w-3", annotation)
    lab.after(110, lab.trigger_reconcile, "w")
    run = lab.run(LONG)
    assert len(lab.grants) == 1
    assert lab.removed == []
    assert run.exit is None
    assert ending("w-3", annotation) in run.log


def test_surplus_member_stays():
    lab = Lab()
    mark(lab, "cp-1")
    lab.change_pool_spec("cp", replicas=2)
    run = lab.run(300, allowTwoControlPlanes="true")
    assert lab.grants == []
    assert ending("cp-1") in run.log


def test_paused_member_holds_a_run_of_the_workers():
    lab = Lab("w")
    faults.pause(lab, "Machine", "cp-2")
    run = lab.run(200, scope="workers")
    assert lab.grants == []
    assert ending("cp-2", PAUSED_ANNOTATION) in run.log


def test_refusal_for_a_paused_machine_prints_the_command_that_resumes_it():
    lab = Lab("w")
    faults.pause(lab, "Machine", "w-2")
    assert ending("w-2", PAUSED_ANNOTATION) in lab.run().sentence


@pytest.mark.parametrize("name", ["cp-2", "w-2"])
@pytest.mark.parametrize("changed", [(), ("cp", "w")])
def test_repair_run_neither_removes_a_marked_machine_by_name_nor_advises_that(name, changed):
    lab = Lab(*changed)
    mark(lab, name)
    lab.break_node(name)
    run = lab.run(repair="true", repairMachines=name)
    assert lab.grants == []
    assert run.exit == 3
    assert ending(name) in run.sentence
    assert [words for words in ("delete machine", "gate open", DELETE_MACHINE) if words in run.sentence] == []


def test_broken_peer_of_a_marked_machine_is_replaced_by_name():
    lab = Lab("w")
    mark(lab, "w-1")
    lab.break_node("w-1")
    lab.break_node("w-2")
    assert "--replace w-2 --data-exists-elsewhere" in lab.run(repair="true").sentence
    replace_machine(lab, "w-2", 3600, repairMachines="w-2")
    assert lab.removed == ["w-2"]


def test_marked_successor_is_not_retried():
    world = reverted()
    mark(world.cluster, "a-3")
    assert retries(world) == []
    world.run("-p repairMachines=a-3", seconds=300)
    assert world.permitted == ["a-1"]


def test_waiting_run_gives_up_its_slot_in_the_fleet_and_continues_later():
    lab = Lab("w", workers={"w": 1})
    mark(lab, "w-1")
    lab.after(HOUR + LONG, unmark, lab, "w-1")
    run = lab.start(WatchedRun, queue=True, pollInterval="2m").execute(2 * HOUR)
    run.succeeded()
    assert len(run.waits) == 1


def test_retry_neither_leads_nor_goes_while_another_machine_is_marked():
    world = reverted()
    mark(world.cluster, "a-2")
    assert world.remedies()[0].loss == "nothing"
    world.run("-p repairMachines=a-3", seconds=300)
    assert world.permitted == ["a-1"]
