"""Tests of the rules for replacing machines (2 to 9) with gaps between runs, flapping machines, surplus Machines and
waits that restart.
"""

import pytest

from guards.simulator import etcd_faults, faults
from guards.simulator.rehearsals import community_faults
from guards.simulator.timing import NEVER
from tests.rollouts.replacement.test_notifications import queued
from tests.support.rollouts.harness import NEW
from tests.support.rollouts.lab import APPROVAL, DAY, HOUR, IN_PLACE, PATIENT, SOAKING, Lab, OtherControlPlane, canary
from tests.support.simulator import extra_faults, permit_edits


def every(lab, seconds, action):
    action()
    lab.after(seconds, every, lab, seconds, action)


def blip(lab, name, seconds=10):
    faults.not_ready(lab, name)
    lab.after(seconds, extra_faults.recover, lab, name)


@pytest.mark.parametrize(
    ("pool", "how", "node_seen"),
    [
        pytest.param("w", "pressure", True, id="w-pressure-node-seen"),
        pytest.param("cp", "infra", False, id="cp-infra-node-unseen"),
        pytest.param("w", "pause", True, id="w-pause-node-seen"),
        pytest.param("cp", "pause", False, id="cp-pause-node-unseen"),
        pytest.param("w", "minready", False, id="w-minready-node-unseen"),
        pytest.param("w", "pressure", False, id="w-pressure-node-unseen", marks=pytest.mark.deep),
        pytest.param("w", "infra", True, id="w-infra-node-seen", marks=pytest.mark.deep),
        pytest.param("w", "infra", False, id="w-infra-node-unseen", marks=pytest.mark.deep),
        pytest.param("w", "pause", False, id="w-pause-node-unseen", marks=pytest.mark.deep),
        pytest.param("cp", "pressure", True, id="cp-pressure-node-seen", marks=pytest.mark.deep),
        pytest.param("cp", "pressure", False, id="cp-pressure-node-unseen", marks=pytest.mark.deep),
        pytest.param("cp", "infra", True, id="cp-infra-node-seen", marks=pytest.mark.deep),
        pytest.param("cp", "pause", True, id="cp-pause-node-seen", marks=pytest.mark.deep),
        pytest.param("w", "minready", True, id="w-minready-node-seen", marks=pytest.mark.deep),
    ],
)
def test_failing_health_check_blocks_the_removal_of_a_failed_new_machine_that_once_ran_workloads(pool, how, node_seen):
    lab, new = Lab(), f"{pool}-4"
    lab.change_pool_spec(pool, config="bad", **({"min_ready": 600} if how == "minready" else {}))
    lab.advance(3)
    lab.plan(new, boot=30, ready=100)
    lab.check_fails_after_a_removal()
    lab.run(300, until=lambda: lab.machine(new) and (lab.machine(new).node or not node_seen))
    lab.stop_run()
    while not lab.machine(new).node:
        lab.advance(1)
    if how == "pressure":
        extra_faults.pressure(lab, new)
    if how == "infra":
        faults.break_infrastructure(lab, new)
    if how == "pause":
        faults.pause(lab, "Cluster", "homelab")
    lab.advance(500 if how == "minready" else HOUR)
    assert lab.machine(new).is_serving
    faults.not_ready(lab, new)
    lab.advance(5)
    if how == "pause":
        faults.resume(lab, "Cluster", "homelab")
    lab.revert(pool)
    if how == "minready":
        lab.change_pool_spec(pool, min_ready=0)
    lab.advance(5)
    lab.rerun(120, repairAfter="1h")
    assert new not in lab.permitted


@pytest.mark.parametrize("pool", ["w", "cp"])
@pytest.mark.parametrize("seconds", [25, 90])
def test_failing_health_check_protects_a_new_machine_that_may_have_become_ready_during_an_api_outage(pool, seconds):
    lab, new = Lab(pool), f"{pool}-4"
    lab.check_fails_after_a_removal()
    lab.plan(new, boot=60, ready=15)

    def outage():
        faults.cut_management_api(lab, seconds)
        lab.after(seconds - 5, faults.not_ready, lab, new)
        lab.after(100, lab.revert, pool)

    lab.schedule_when(lambda: lab.machine(new) and lab.machine(new).node, lambda: lab.after(5, outage))
    lab.run(300, repairAfter="1h", **PATIENT)
    assert new not in lab.permitted


def test_next_pool_waits_for_stable_health_checks_if_a_new_machine_in_the_previous_pool_reboots():
    lab, failed = Lab("a", "b", workers={"a": 1, "b": 1}), []
    lab.check(lambda: not failed or lab.seconds < failed[0] + 60, stable_seconds=120)  # the source lags by 60 s
    nudge = lab.trigger_reconcile
    lab.trigger_reconcile = lambda pool: pool == "a" and nudge(pool)  # b's controller backs off

    def reboot():
        failed.append(lab.seconds)
        blip(lab, "a-2", 40)
        lab.after(47, nudge, "b")

    lab.schedule_when(lambda: "b-1" in lab.permitted, lambda: lab.after(1, reboot))
    lab.run(500, **PATIENT)
    assert lab.removed == ["a-1"]


def test_control_plane_rollout_waits_while_an_operator_has_opened_the_gate_for_a_worker_rollout():
    lab = Lab("w")
    lab.back_off()
    lab.commit("cp")
    lab.check()
    permit_edits.override(lab, "MachineDeployment/w")
    lab.advance(2)
    lab.on_removal("cp-1", lab.trigger_reconcile, "w")
    lab.run(60)
    assert lab.judge.peak <= 1


@pytest.mark.parametrize("trouble", ["member missing", "etcd down"])
def test_worker_under_node_pressure_gets_no_permit_while_an_etcd_member_is_missing_or_down(trouble):
    lab = Lab("w", provider="talos-community")
    if trouble == "etcd down":
        etcd_faults.stop_etcd(lab, "cp-2")
    else:
        faults.delete(lab, "cp-1")
        lab.schedule_when(lambda: lab.machine("cp-1") is None, lambda: community_faults.stop_provider(lab))
    extra_faults.pressure(lab, "w-3")
    lab.advance(60)
    lab.run(60, budgetScope="cluster", maxConcurrentUnavailable="1" if trouble == "etcd down" else "2", **IN_PLACE)
    assert lab.permitted == []


@pytest.mark.thorough
@pytest.mark.parametrize("cause", [pytest.param("same pool", marks=pytest.mark.deep), "other scope", "autoscaler"])
def test_operator_is_alerted_when_a_health_checks_stable_period_keeps_restarting(cause):
    lab = Lab("cp" if cause == "other scope" else "w", workers={"w": 3} | ({"z": 1} if cause == "autoscaler" else {}))
    lab.check(stable_seconds=180)
    lab.check_interval = 20
    lab.advance(4000)
    if cause == "autoscaler":
        lab.at(4040, lambda: every(lab, 80, lambda: lab.scale("z", 3 - lab.pool("z").replicas)))
    else:
        every(lab, 100, lambda: blip(lab, "w-3"))
    run = lab.run(2.5 * HOUR, **PATIENT)
    assert lab.grants == []
    assert run.exit is None
    assert lab.urgent
    assert lab.alerting is True


@pytest.mark.parametrize("cause", ["scaled", "surged"])
def test_rollout_succeeds_although_the_pool_has_two_surplus_machines_that_never_got_a_host(cause):
    lab = Lab()
    lab.change_pool_spec(
        "w", config="x", **({"replicas": 5} if cause == "scaled" else {"max_surge": 2, "max_unavailable": 0})
    )
    lab.advance(HOUR)
    lab.change_pool_spec("w", replicas=3, max_surge=0, max_unavailable=1)
    lab.advance(30)
    lab.check()
    lab.run().succeeded()


@pytest.mark.poll_lag(10)
@pytest.mark.parametrize("fix", ["revert", "forward"])
@pytest.mark.thorough
def test_never_ready_worker_does_not_block_control_plane_upgrade(fix):
    lab = Lab("w")
    lab.plan("w-4", ready=NEVER)
    lab.run(150, **SOAKING)
    lab.stop_run()
    if fix == "revert":
        lab.revert("w")
    else:
        lab.change_pool_spec("w", version=NEW)
    lab.change_pool_spec("cp", version=NEW)
    lab.advance(3)
    run = lab.rerun(2500, **SOAKING)
    run.succeeded()


@pytest.mark.thorough
def test_run_reports_a_deadlock_if_an_unavailable_worker_and_a_control_plane_upgrade_block_each_other():
    lab = Lab()
    for pool in ("cp", "w"):
        lab.change_pool_spec(pool, version=NEW)
    extra_faults.pressure(lab, "w-3")
    lab.advance(40)
    run = lab.run(900, budgetScope="cluster")
    assert "[cycle]" in run.sentence, run.sentence


def test_no_urgent_notification_after_late_approval():
    lab = Lab("w")
    lab.check()
    run = lab.run(900, **APPROVAL)
    lab.advance(2 * HOUR)
    run.resume(900).succeeded()
    assert lab.urgent == []


@pytest.mark.thorough
@pytest.mark.deep
def test_no_alert_when_a_storage_rebuild_ends_after_the_maintenance_window_has_closed():
    lab, alert = Lab("w"), []
    lab.check(lambda: not any(lab.seconds < each.at + 300 for each in lab.judge.removals.values()))
    lab.at(3 * HOUR, lambda: alert.append(lab.alerting))
    lab.run(DAY, windows="mon 00:00 10m; mon 05:00 2h").succeeded()
    assert (lab.urgent, alert) == ([], [False])


def test_surplus_machine_in_a_pool_with_the_on_delete_strategy_does_not_block_other_pools():
    lab = Lab(workers={"a": 2, "b": 2})
    lab.change_pool_spec("b", config="x", max_surge=1, max_unavailable=0)
    lab.advance(HOUR)
    lab.change_pool_spec("b", strategy="OnDelete")
    lab.commit("a")
    lab.advance(5)
    run = lab.run(900)
    assert lab.removed == ["a-1", "a-2"], run.sentence


def test_skip_for_repair_lets_a_broken_worker_be_replaced_even_with_an_unsupported_control_plane():
    lab = OtherControlPlane("w")
    lab.check(lambda: lab.seconds < 110, skip_for_repair=True, stable_seconds=150)
    lab.at(100, lambda: faults.not_ready(lab, "w-2"))
    lab.run(500, until=lambda: lab.removed)
    assert lab.removed == ["w-2"], lab.urgent


@pytest.mark.thorough
def test_run_is_suspended_if_an_unstable_machine_keeps_restarting_its_soak_time():
    lab = Lab("w")
    run = queued(lab, workersTimeout="10m", **canary(soak="30m"))
    lab.on_ready("w-4", every, lab, 1200, lambda: blip(lab, "w-4"), delay=100)
    run.execute(5 * HOUR)
    assert run.suspensions


def test_run_suggests_raising_replicas_if_an_extra_machine_remains_after_max_surge_is_set_to_zero():
    lab = Lab()
    lab.servers.add("w")
    lab.change_pool_spec("w", config="x", max_surge=1, max_unavailable=0)
    lab.advance(600)
    lab.change_pool_spec("w", max_surge=0, max_unavailable=1)
    lab.advance(30)
    lab.check()
    assert "set replicas of MachineDeployment w to 4" in lab.run(900).sentence


@pytest.mark.parametrize("pool", ["w", "cp"])
def test_replacement_whose_node_registers_late_and_dies_is_recorded_as_never_ready(pool):
    lab, new = Lab(pool), f"{pool}-4"
    lab.check_fails_after_a_removal()
    lab.plan(new, boot=100, ready=NEVER)
    lab.schedule_when(
        lambda: lab.machine(new) and lab.machine(new).node, lambda: lab.after(50, faults.cut_power, lab, new)
    )
    lab.run(400, **PATIENT)
    assert "nodeChangedAt" in lab.only_record
    assert not lab.only_record.get("wasReady")
