"""Simulated reboots through the Talos API: their effects, the faults that they fix, and when they do not happen."""

from dataclasses import replace

import pytest

from guards.core.evidence import FailedQuery, NoAnswerReason, TalosAnswer
from guards.kube.access import MACHINE
from guards.simulator import LAB, SimulatedTalos, Simulation, faults
from guards.simulator.records import MachineRecord, RebootFault
from guards.simulator.timing import NEVER
from guards.talos.ports import NotConnected, OutcomeUnknown, RequestRejected
from tests.support.simulator import extra_faults
from tests.support.simulator.machines import answer, delete, itself, reboot, target
from tests.support.simulator.reading import NAMESPACE, machines, ready

CP, WORKERS = "homelab-cp", "homelab-workers"
OLD, NEW = f"{WORKERS}-1", f"{WORKERS}-4"


@pytest.fixture
def simulation() -> Simulation:
    return Simulation(timings=LAB, remediator=True)


@pytest.fixture
def talos(simulation: Simulation) -> SimulatedTalos:
    return SimulatedTalos(simulation)


def machine(simulation: Simulation, name: str) -> MachineRecord:
    found = simulation.machine(name)
    assert found is not None
    return found


def roll_until_new(simulation: Simulation) -> None:
    """Replace the first worker and advance until its successor is stuck before Ready."""
    simulation.change_pool_spec(WORKERS, config=f"{WORKERS}-2")
    simulation.advance(120)
    assert not machine(simulation, NEW).is_reported_ready()


def seen(simulation: Simulation, talos: SimulatedTalos, name: str) -> TalosAnswer:
    found = answer(talos, target(simulation, name))
    assert isinstance(found, TalosAnswer)
    return found


def test_rebooted_machine_is_unreachable_then_returns_with_new_boot_id(
    simulation: Simulation, talos: SimulatedTalos
) -> None:
    before, boot_id = seen(simulation, talos, OLD), simulation.get(MACHINE, NAMESPACE, OLD)["status"]["nodeInfo"]
    simulation.plan(OLD, reboot=100)
    began = simulation.now()
    reboot(simulation, talos, OLD)
    assert simulation.reboot_times_by_uid == {machine(simulation, OLD).uid: [began]}
    assert simulation.count_down_replicas("workers") == 1
    silent = answer(talos, target(simulation, OLD))
    assert isinstance(silent, FailedQuery)
    assert silent.reason is NoAnswerReason.UNREACHABLE
    simulation.advance(99)
    assert ready(machines(simulation, WORKERS)[0]) == "Unknown", "Kubernetes has noticed"
    simulation.advance(1.5)
    after = seen(simulation, talos, OLD)
    assert (before.stage, after.stage) == ("running", "booting")
    assert after.boot_time == began.timestamp() + 100 > before.boot_time
    simulation.advance(30)
    assert seen(simulation, talos, OLD).stage == "running"
    assert ready(machines(simulation, WORKERS)[0]) == "True"
    assert simulation.get(MACHINE, NAMESPACE, OLD)["status"]["nodeInfo"]["bootID"] != boot_id["bootID"]
    assert simulation.count_down_replicas("workers") == 0


def test_quick_reboot_changes_the_boot_id_but_no_machine_condition(
    simulation: Simulation, talos: SimulatedTalos
) -> None:
    extra_faults.break_down(simulation, OLD)
    seen = []
    for _ in range(2):
        reboot(simulation, talos, OLD)
        simulation.advance(6)
        seen.append(simulation.get(MACHINE, NAMESPACE, OLD)["status"])
    assert seen[0]["conditions"] == seen[1]["conditions"]
    assert seen[0]["nodeInfo"]["bootID"] != seen[1]["nodeInfo"]["bootID"]


def test_hung_machine_still_answers_talos_queries_and_recovers_after_a_reboot(
    simulation: Simulation, talos: SimulatedTalos
) -> None:
    extra_faults.hang(simulation, OLD)
    simulation.advance(600)
    assert ready(machines(simulation, WORKERS)[0]) == "False"
    assert seen(simulation, talos, OLD).stage == "running"
    reboot(simulation, talos, OLD)
    simulation.advance(60)
    assert machine(simulation, OLD).is_serving


@pytest.mark.parametrize("step", ["boot", "ready"])
def test_a_machine_that_hangs_in_its_first_boot_is_healed_by_a_reboot(
    simulation: Simulation, talos: SimulatedTalos, step: str
) -> None:
    simulation.plan(NEW, **{step: NEVER})
    roll_until_new(simulation)
    assert (machine(simulation, NEW).node is None) == (step == "boot")
    assert target(simulation, NEW).addresses, "known before there is a Node"
    reboot(simulation, talos, NEW)
    simulation.advance(60)
    assert machine(simulation, NEW).is_serving


def test_machine_that_hangs_during_boot_does_not_recover_by_itself(simulation: Simulation) -> None:
    simulation.plan(NEW, ready=100)
    simulation.change_pool_spec(WORKERS, config=f"{WORKERS}-2")
    simulation.advance(60)
    extra_faults.hang(simulation, NEW)
    simulation.advance(200)
    assert machine(simulation, NEW).node is not None
    assert not machine(simulation, NEW).is_serving


def test_hang_can_be_injected_before_the_machine_exists(simulation: Simulation, talos: SimulatedTalos) -> None:
    extra_faults.hang(simulation, NEW)
    roll_until_new(simulation)
    reboot(simulation, talos, NEW)
    simulation.advance(60)
    assert machine(simulation, NEW).is_serving


@pytest.mark.parametrize("plan", [{}, {"boot": NEVER}])
def test_broken_machine_is_fixed_by_replacement_but_not_by_reboot(
    simulation: Simulation, talos: SimulatedTalos, plan: dict[str, float]
) -> None:
    extra_faults.break_down(simulation, NEW)
    simulation.plan(NEW, **plan)
    roll_until_new(simulation)
    before = seen(simulation, talos, NEW)
    reboot(simulation, talos, NEW)
    simulation.advance(600)
    assert not machine(simulation, NEW).is_serving
    assert seen(simulation, talos, NEW).boot_time > before.boot_time, "it did reboot"
    delete(simulation, NEW)
    simulation.advance(60)
    assert simulation.machine(NEW) is None
    assert machine(simulation, f"{WORKERS}-5").is_serving


def test_reboot_during_boot_restarts_the_boot(simulation: Simulation, talos: SimulatedTalos) -> None:
    simulation.plan(NEW, ready=200)
    simulation.change_pool_spec(WORKERS, config=f"{WORKERS}-2")
    simulation.advance(60, lambda: (m := simulation.machine(NEW)) is not None and m.node is not None)
    simulation.advance(100)
    reboot(simulation, talos, NEW)
    simulation.advance(150)
    assert not machine(simulation, NEW).is_serving, "the first boot's Ready is gone with it"
    simulation.advance(100)
    assert machine(simulation, NEW).is_serving


def test_power_loss_during_reboot_keeps_machine_down_until_recovery(
    simulation: Simulation, talos: SimulatedTalos
) -> None:
    reboot(simulation, talos, OLD)
    faults.cut_power(simulation, OLD)
    simulation.advance(600)
    assert not machine(simulation, OLD).is_serving
    before = machine(simulation, OLD).booted_at
    extra_faults.recover(simulation, OLD)
    assert machine(simulation, OLD).is_serving
    assert machine(simulation, OLD).booted_at != before


@pytest.mark.parametrize(
    ("fault", "error", "happens"),
    [
        (RebootFault.IGNORED, None, False),
        (RebootFault.REFUSED, RequestRejected, False),
        (RebootFault.LOST_BEFORE, OutcomeUnknown, False),
        (RebootFault.LOST_AFTER, OutcomeUnknown, True),
        (None, None, True),
    ],
)
def test_injected_reboot_fault_decides_which_error_is_raised_and_whether_the_machine_reboots(
    simulation: Simulation, talos: SimulatedTalos, fault: RebootFault, error: type[Exception] | None, happens: bool
) -> None:
    faults.set_reboot_fault(simulation, OLD, fault)
    if error is None:
        reboot(simulation, talos, OLD)
    else:
        with pytest.raises(error):
            reboot(simulation, talos, OLD)
    assert (machine(simulation, OLD).uid in simulation.reboot_times_by_uid) == happens


@pytest.mark.parametrize("stage", ["installing", "upgrading", "resetting", "rebooting", "shutting down"])
def test_reboot_is_ignored_while_another_talos_sequence_is_running(
    simulation: Simulation, talos: SimulatedTalos, stage: str
) -> None:
    faults.set_talos_stage(simulation, OLD, stage)
    assert seen(simulation, talos, OLD).stage == stage
    reboot(simulation, talos, OLD)
    assert simulation.reboot_times_by_uid == {}


@pytest.mark.parametrize("why", [NoAnswerReason.UNREACHABLE, NoAnswerReason.UNKNOWN_AUTHORITY, NoAnswerReason.DENIED])
def test_unreachable_or_unauthenticated_machine_is_not_rebooted(
    simulation: Simulation, talos: SimulatedTalos, why: NoAnswerReason
) -> None:
    faults.fail_talos_api(simulation, OLD, why)
    with pytest.raises(NotConnected):
        reboot(simulation, talos, OLD)
    with pytest.raises(NotConnected, match=r"10\.90\.99\.99"):
        talos.connect(replace(itself(simulation, OLD), address="10.90.99.99"))
    assert simulation.reboot_times_by_uid == {}


def test_reboot_is_not_sent_to_another_machine_that_reuses_the_address(
    simulation: Simulation, talos: SimulatedTalos
) -> None:
    """After a delete, the replacement may run on the same server (facts/capi-talos §7)."""
    old = itself(simulation, OLD)
    simulation.change_pool_spec(WORKERS, config=f"{WORKERS}-2")
    simulation.advance(60, lambda: (m := simulation.machine(NEW)) is not None and m.server_address != "")
    with pytest.raises(NotConnected, match="unknown authority"):
        talos.connect(old)
    simulation.advance(60, lambda: machine(simulation, NEW).is_reported_ready())
    assert target(simulation, NEW).addresses == (old.address,)
    with pytest.raises(NotConnected, match=f"{NEW} answers here now, expected {OLD}"):
        talos.connect(old)
    assert simulation.reboot_times_by_uid == {}
