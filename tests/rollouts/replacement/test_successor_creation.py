"""No machine is removed if its replacement cannot be created, and a deadlock between workers and a
control-plane upgrade is reported.
"""

import pytest

from guards.shared.naming import SKIP_CHECKS
from guards.simulator import faults
from guards.simulator.controllers.deployments import machine_sets_of
from guards.simulator.timing import NEVER
from tests.support.rollouts.harness import NEW
from tests.support.rollouts.lab import LONG_SOAK, REPAIR, SOAKING, Lab
from tests.support.simulator import extra_faults

TOO_NEW = "v1.36.0"


def upgrade_pending(lab: Lab) -> None:
    """Stall a control-plane upgrade, so that Cluster API creates no workers."""
    lab.stall("cp")
    lab.change_pool_spec("cp", version=NEW)


def paused_machine_set(lab: Lab) -> None:
    faults.pause(lab, "MachineSet", machine_sets_of(lab, lab.pool("w"))[-1].name)


OBSTACLES = {
    "control-plane upgrade": upgrade_pending,
    "version skew": lambda lab: lab.change_pool_spec("w", version=TOO_NEW),
    "paused MachineSet": paused_machine_set,
}


def worker_permits(lab: Lab) -> list[str]:
    return [name for name in lab.permitted if name.startswith("w-")]


@pytest.mark.parametrize("obstacle", OBSTACLES)
@pytest.mark.parametrize(
    "fault", [None, extra_faults.pressure, faults.not_ready], ids=["healthy", "pressure", "broken"]
)
def test_worker_gets_no_permit_if_its_replacement_cannot_be_created(fault, obstacle):
    lab = Lab("w")
    OBSTACLES[obstacle](lab)
    if fault:
        fault(lab, "w-3")
    lab.advance(2 * REPAIR)
    lab.run(70, budgetScope="cluster" if fault is extra_faults.pressure else "scope")
    assert worker_permits(lab) == []


def test_new_worker_that_was_never_ready_is_not_removed_if_no_worker_could_be_created_in_its_place():
    lab = Lab("w")
    lab.plan("w-4", ready=NEVER)
    lab.run(100)
    lab.stop_run()
    lab.revert("w")
    upgrade_pending(lab)
    lab.advance(2 * REPAIR)
    lab.rerun(70)
    assert worker_permits(lab) == ["w-1"]


@pytest.mark.thorough
def test_kubernetes_upgrade_replaces_the_control_plane_then_a_broken_worker_then_a_healthy_worker():
    lab = Lab(workers={"w": 2})
    for pool in ("cp", "w"):
        lab.change_pool_spec(pool, version=NEW)
    lab.break_node("w-2")
    assert (lab.run().exit, lab.removed) == (3, ["cp-1", "cp-2", "cp-3"])  # w-2 was down while those were wiped
    assert lab.run(repair="true", repairMachines="w-2").exit == 0
    lab.run().succeeded()
    assert lab.removed == ["cp-1", "cp-2", "cp-3", "w-2", "w-1"]


def test_broken_surplus_worker_is_removed_even_while_cluster_api_cannot_create_new_workers():
    lab = Lab("w", workers={"w": 2})
    lab.replace_first("w-3", **LONG_SOAK)
    lab.stop_run()
    lab.close_records()
    lab.scale("w", 1)
    upgrade_pending(lab)
    lab.break_node("w-2")
    lab.rerun(100, until=lambda: "w-2" in lab.removed)
    assert worker_permits(lab) == ["w-1", "w-2"]


@pytest.mark.thorough
def test_short_worker_outage_causes_no_deadlock_while_control_plane_and_workers_are_upgraded():
    lab = Lab(workers={"w": 2})
    lab.check(lambda: sum(machine.is_serving for machine in lab.machines()) == 5)
    for pool in ("w", "cp"):
        lab.change_pool_spec(pool, version=NEW)
    lab.after(10, faults.not_ready, lab, "w-2")
    lab.after(130, extra_faults.recover, lab, "w-2")
    lab.run(repairAfter=None).succeeded()
    assert (lab.removed, lab.urgent) == (["cp-1", "cp-2", "cp-3", "w-1", "w-2"], [])


def waiting_slot() -> Lab:
    """Return a simulated cluster in which a control-plane upgrade is committed while w-1 drains, so that w-1's
    replacement cannot be created.
    """
    lab = Lab("w", workers={"w": 2})
    lab.on_removal("w-1", lab.change_pool_spec, "cp", version=NEW)
    return lab


def cycle() -> Lab:
    """Return a deadlocked cluster: a worker cannot be created until the control plane is upgraded, which waits for a
    health check that needs that worker.
    """
    lab = waiting_slot()
    lab.check(lambda: sum(machine.is_serving for machine in lab.machines(lab.pool("w"))) == 2)
    return lab


@pytest.mark.thorough
@pytest.mark.parametrize("wait", [pytest.param("none", marks=pytest.mark.deep), "soak", "passing check"])
def test_control_plane_upgrade_does_not_wait_for_a_worker_that_can_only_be_created_afterwards(wait):
    lab = waiting_slot()
    if wait == "passing check":
        lab.check()
    lab.run(until=lambda: "w-2" in lab.removed, **SOAKING if wait == "soak" else {})
    assert (lab.removed, lab.urgent) == (["w-1", "cp-1", "cp-2", "cp-3", "w-2"], [])


def test_missing_worker_does_not_shorten_the_soak_time_of_a_control_plane_upgrade():
    lab = waiting_slot()
    lab.run(250, **LONG_SOAK)
    assert lab.permitted == ["w-1", "cp-1"]


@pytest.mark.parametrize("check_pool", ["", "workers/w"])
def test_run_sends_an_alert_and_keeps_waiting_if_the_control_plane_and_the_workers_block_each_other(check_pool):
    lab = cycle()
    lab.check(*lab.checks.values(), pool=check_pool)
    run = lab.run(700)
    assert run.exit is None
    assert lab.permitted == ["w-1"]
    assert lab.alerting is True
    page = lab.urgent[0]
    assert page.at < lab.removed_at("w-1") + 70
    assert [part in page.text.lower() for part in ("[cycle]", "revert", "gate open", "--machine cp-1")] == [True] * 4


@pytest.mark.thorough
def test_reverting_the_control_plane_upgrade_ends_a_deadlock_between_control_plane_and_workers():
    lab = cycle()
    lab.schedule_when(lambda: lab.urgent, lambda: lab.after(30, lab.change_pool_spec, "cp", version="v1.35.0"))
    lab.run().succeeded()
    assert lab.removed == ["w-1", "w-2"]
    assert lab.alerting is False


@pytest.mark.thorough
def test_creating_the_worker_during_the_upgrade_ends_the_deadlock_without_an_override():
    def annotate() -> None:
        assert (
            f"annotate machinedeployments.cluster.x-k8s.io w {SKIP_CHECKS}=ControlPlaneIsStable " in lab.urgent[0].text
        )
        lab.pool("w").annotations[SKIP_CHECKS] = "ControlPlaneIsStable"
        lab.trigger_reconcile("w")

    lab = cycle()
    lab.schedule_when(lambda: lab.urgent, lambda: lab.after(30, annotate))
    lab.run().succeeded()
    assert lab.permitted == ["w-1", "cp-1", "cp-2", "cp-3", "w-2"]


@pytest.mark.thorough
def test_operator_can_end_a_deadlock_between_control_plane_and_workers_by_overriding_the_gate():
    lab = cycle()
    lab.schedule_when(lambda: lab.urgent, lambda: lab.after(30, lab.override, "cp-1"))
    lab.on_ready("cp-4", lab.override, "cp-2", delay=40)
    lab.on_ready("cp-5", lab.override, "cp-3", delay=40)
    lab.run().succeeded()
    assert lab.permitted == ["w-1", "w-2"]


def test_alert_includes_a_fix_command_if_a_control_plane_upgrade_and_a_missing_worker_block_each_other():
    lab = waiting_slot()
    run = lab.run(250, budgetScope="cluster")
    assert lab.permitted == ["w-1"]
    assert any("[cycle]" in message.text and "--machine cp-1" in message.text for message in lab.urgent), run.sentence


def test_run_reports_a_deadlock_if_a_missing_worker_and_a_control_plane_upgrade_block_each_other():
    lab = Lab("w")
    lab.check(lambda: not lab.removed)
    lab.change_pool_spec("cp", version=NEW)
    faults.delete(lab, "w-1")
    lab.back_off()
    assert lab.run(60).logged("cycle")
    assert lab.urgent
