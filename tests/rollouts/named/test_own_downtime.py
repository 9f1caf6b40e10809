"""A named machine never waits for itself. It waits for `repairAfter` only while it may merely be rebooting."""

import re

import pytest

from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.support.rollouts.harness import Run
from tests.support.rollouts.kubelets import Connected
from tests.support.rollouts.lab import HOUR, PATIENT, Lab
from tests.support.rollouts.replacing import attend, replace_machine

pytestmark = pytest.mark.thorough

REPAIR_AFTER = 600
SETTINGS = {"repairAfter": f"{REPAIR_AFTER}s"}
NAMES = ["w-2", "cp-2"]


class ConnectedLab(Connected, Lab):
    pass


def replaced_after(lab: Lab, name: str, **parameters: str) -> float:
    """Replace the machine, and return how long its go-ahead took."""
    started_at = lab.seconds
    assert_replaced(lab, replace_machine(lab, name, HOUR, **SETTINGS | parameters), name)
    return lab.granted_at(name) - started_at


def assert_replaced(lab: Lab, run: Run, name: str) -> None:
    assert (run.exit, lab.removed[-1:]) == (0, [name]), run.sentence
    assert not re.search(rf"(waiting for {name}\b|{name} is not stable).*\[(budget|quorum)\]", run.log)


@pytest.mark.parametrize(
    ("fault", "name"),
    [
        (faults.cut_power, "cp-2"),
        (faults.not_ready, "w-2"),
        (faults.break_infrastructure, "cp-2"),
        (Lab.lose_node_reference, "w-2"),
        pytest.param(faults.cut_power, "w-2", marks=pytest.mark.deep),
        pytest.param(faults.not_ready, "cp-2", marks=pytest.mark.deep),
        pytest.param(faults.break_infrastructure, "w-2", marks=pytest.mark.deep),
        pytest.param(Lab.lose_node_reference, "cp-2", marks=pytest.mark.deep),
    ],
)
def test_machine_that_was_down_goes_at_once(fault, name: str) -> None:
    lab = ConnectedLab()
    fault(lab, name)
    lab.advance(60)
    assert replaced_after(lab, name) < 90


@pytest.mark.parametrize("provider", ["talos", "talos-community", "kubeadm"])
def test_member_that_has_never_joined_goes_at_once(provider: str) -> None:
    lab = ConnectedLab(provider=provider)
    lab.plan("cp-4", boot=NEVER)
    replace_machine(lab, "cp-2", 200)
    lab.stop_run()
    assert replaced_after(lab, "cp-4") < 90


@pytest.mark.parametrize("name", NAMES)
def test_machine_waits_without_heartbeats(name: str) -> None:
    lab = Lab()
    faults.not_ready(lab, name)
    lab.advance(5)
    assert replaced_after(lab, name) >= REPAIR_AFTER - 5
    assert "fresh heartbeats" in lab.runs[-1].logged("repair-after")


def test_machine_waits_while_another_node_is_silent() -> None:
    lab = ConnectedLab()
    for name in ("w-1", "w-2"):
        faults.cut_power(lab, name)
    lab.advance(60)
    replace_machine(lab, "w-2", REPAIR_AFTER - 90, repairMachines="w-2", **SETTINGS)
    assert lab.grants == []
    assert "w-2 may still come back" in lab.runs[-1].logged("repair-after")


@pytest.mark.parametrize("name", NAMES)
def test_machine_that_fails_after_the_question_waits(name: str) -> None:
    lab = ConnectedLab()
    attend(lab, name)
    run = lab.start(replaceMachine=name, **SETTINGS)
    run.publish("Pending")
    lab.advance(10)
    faults.not_ready(lab, name)
    run.execute(HOUR)
    assert_replaced(lab, run, name)
    assert lab.granted_at(name) > REPAIR_AFTER


def test_other_runs_still_wait() -> None:
    lab = ConnectedLab("w")
    faults.not_ready(lab, "w-2")
    lab.advance(60)
    lab.run(REPAIR_AFTER - 90, repair="true", repairMachines="w-2", **SETTINGS | PATIENT)
    assert lab.grants == []
