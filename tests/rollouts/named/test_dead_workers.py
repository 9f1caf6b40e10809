"""`--replace` takes a dead worker. One that may have a last copy needs the word too."""

import pytest

from guards.core.gate.conditions import named_machine
from guards.simulator import faults
from guards.simulator.controllers.health_checks import add_health_check
from guards.simulator.timing import NEVER
from tests.support.hooks.argo import AFTER, Hooked
from tests.support.rollouts.lab import HOUR, REPAIR, Lab
from tests.support.rollouts.replacing import attend, replace_machine

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


def is_whole(lab: Lab) -> bool:
    return sum(machine.is_serving for machine in lab.machines()) == 6


@pytest.mark.parametrize("pending", [(), ("cp", "w")])
def test_dead_worker_is_replaced(pending: tuple[str, ...]) -> None:
    lab = Hooked(*pending)
    lab.plan("w-4", provision=200)
    lab.break_node("w-2")
    run = replace_machine(lab, "w-2", HOUR)
    assert (run.exit, lab.removed, is_whole(lab), lab.urgent) == (0, ["w-2"], True, [])


def test_worker_that_may_be_rebooting_gets_its_time() -> None:
    lab = Lab()
    faults.not_ready(lab, "w-2")
    lab.advance(40)
    assert replace_machine(lab, "w-2", HOUR).exit == 0
    assert lab.granted_at("w-2") > REPAIR


def test_successor_that_never_starts_is_replaced() -> None:
    lab = Lab()
    lab.plan("w-4", boot=NEVER)
    assert replace_machine(lab, "w-2", HOUR).exit == 4
    assert (replace_machine(lab, "w-4", HOUR).exit, lab.removed, is_whole(lab)) == (0, ["w-2", "w-4"], True)


def two_dead_workers() -> Lab:
    lab = Lab()
    lab.break_node("w-1")
    lab.break_node("w-2")
    return lab


def test_each_of_two_dead_workers_needs_the_word() -> None:
    lab = two_dead_workers()
    for name in ("w-2", "w-1"):
        refused = replace_machine(lab, name, HOUR)
        refused.refused("repair")
        assert (name in lab.removed, f"--replace {name} --data-exists-elsewhere" in refused.sentence) == (False, True)
        assert replace_machine(lab, name, HOUR, repairMachines=name).exit == 0
    assert (lab.removed, is_whole(lab)) == (["w-2", "w-1"], True)


@pytest.mark.poll_lag(0)
def test_second_check_alone_keeps_a_last_copy(monkeypatch) -> None:
    monkeypatch.setattr(named_machine, "name_required_reason", lambda *_: "")
    lab = two_dead_workers()
    run = replace_machine(lab, "w-2", HOUR)
    assert (run.exit, lab.grants, "named:" in run.sentence) == (1, [], True)


@pytest.mark.parametrize("provision", [100, 1000], ids=["awaits its check", "awaits its host"])
def test_word_takes_a_worker_whose_health_check_is_held_beside_an_open_replacement(provision: int) -> None:
    lab = Hooked("w")
    add_health_check(lab, "w", {"cluster.x-k8s.io/deployment-name": "w"}, 60, 0)
    lab.check(lambda: not lab.removed or is_whole(lab))
    lab.plan("w-4", provision=provision)
    lab.on_removal("w-1", faults.cut_power, lab, "w-3")
    lab.run().refused("G2")
    lab.advance(300)
    assert (lab.removed, len(lab.records)) == (["w-1"], 1)

    patient = {"workersTimeout": "30m"}
    replace_machine(lab, "w-3", HOUR, **patient).refused("repair")
    run = replace_machine(lab, "w-3", HOUR, repairMachines="w-3", **patient)
    assert (run.exit, lab.removed, lab.records) == (0, ["w-1", "w-3"], []), run.sentence
    assert sorted(call.machine for call in lab.called(AFTER)) == ["w-1", "w-3"]


def test_further_failure_ends_the_run() -> None:
    lab = Lab()
    lab.break_node("w-2")
    lab.plan("w-4", provision=200)
    lab.on_removal("w-2", faults.not_ready, lab, "w-1")
    replace_machine(lab, "w-2", HOUR).refused("repair")
    assert lab.removed == ["w-2"]


def test_no_other_machine_is_remediated() -> None:
    lab = Lab(remediator=True)
    lab.plan("w-4", ready=NEVER)
    remediation = {"maxRemediations": "2", "remediate": "reboot-delete", "stuckAfter": "1m"}
    run = replace_machine(lab, "w-2", HOUR, **remediation)
    assert (run.exit, run.logged("act"), lab.removed) == (4, "", ["w-2"])


@pytest.mark.parametrize("event", [faults.cut_power, faults.delete])
def test_word_lapses_if_another_machine_is_lost_while_the_run_is_queued(event) -> None:
    lab = Lab()
    lab.break_node("w-2")
    attend(lab, "w-2")
    run = lab.start(replaceMachine="w-2", repairMachines="w-2")
    run.publish("Pending")
    lab.advance(10)
    event(lab, "w-1")
    lab.advance(300)
    run.execute(HOUR)
    assert "w-2" not in lab.removed
    run.refused("replace")
    replace_machine(lab, "w-2", HOUR, repairMachines="w-2")
    assert "w-2" in lab.removed


@pytest.mark.poll_lag(0)
def test_word_does_not_cover_a_failure_just_before_the_go_ahead() -> None:
    lab = Lab()
    faults.not_ready(lab, "w-2")
    lab.after(REPAIR + 30, faults.not_ready, lab, "w-1")
    lab.advance(40)
    replace_machine(lab, "w-2", HOUR, repairMachines="w-2").refused("replace")
    assert lab.removed == []


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("name", ["w-2", "cp-2"])
def test_word_for_a_healthy_machine_skips_no_check_that_failed_before_it_died(name: str) -> None:
    lab = Lab()
    lab.check(lambda: False, skip_for_repair=True)
    attend(lab, name)
    run = lab.start(replaceMachine=name, repairMachines=name)
    run.publish("Pending")
    lab.advance(10)
    faults.cut_power(lab, name)
    lab.advance(60)
    run.execute(HOUR)
    assert lab.removed == []
    assert f"--replace {name} --data-exists-elsewhere" in run.sentence


def test_word_for_a_healthy_worker_does_not_cover_its_death_during_a_rebuild() -> None:
    lab = Lab("w")
    lab.check(lambda: not lab.removed)
    lab.run(600)
    lab.stop_run()
    attend(lab, "w-3")
    run = lab.start(replaceMachine="w-3", repairMachines="w-3")
    run.publish("Pending")
    lab.advance(10)
    lab.break_node("w-3")
    run.execute(HOUR)
    assert lab.removed == ["w-1"]
    replace_machine(lab, "w-3", 600, repairMachines="w-3")
    assert lab.removed == ["w-1", "w-3"]
