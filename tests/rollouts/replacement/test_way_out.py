"""Every hold has a way out: ordinary recoveries converge, and a hold that cannot end by itself says so."""

import pytest

from guards.simulator import faults
from tests.support.rollouts.harness import NEW
from tests.support.rollouts.lab import IN_PLACE, PATIENT, Lab, canary, in_place
from tests.support.simulator import extra_faults

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

SETTINGS = canary(soak="30s") | {"pollInterval": "2m"}


def lose_host(lab, name):
    lab.machine(name).server_address = ""


@pytest.mark.parametrize(
    ("guard", "budget_scope"),
    [
        ("soak", "scope"),
        ("check", "cluster"),
        pytest.param("soak", "cluster", marks=pytest.mark.deep),
        pytest.param("check", "scope", marks=pytest.mark.deep),
    ],
)
def test_revert_of_a_commit_to_both_scopes_converges_after_the_first_new_worker_failed(guard, budget_scope):
    lab = Lab("cp", "w", workers={"w": 2})
    settings = {"pollInterval": "2m", "budgetScope": budget_scope} | (SETTINGS if guard == "soak" else {})
    if guard == "check":
        lab.check()
    lab.on_ready("w-3", extra_faults.pressure, lab, "w-3", delay=3)
    failed = lab.run(**settings)
    for text in (failed.logged("deadlock"), failed.sentence):
        assert "revert or correct the last change to MachineDeployment w" in text
    lab.revert("cp")
    lab.revert("w")
    lab.advance(30)
    lab.run(**settings).succeeded()
    assert lab.removed[3:6] == ["w-1", "w-3", "cp-4"]


@pytest.mark.parametrize("approval", [False, True])
def test_revert_converges_after_two_successors_of_one_pool_failed_within_a_budget_of_two(approval):
    lab, settings = Lab("w"), canary(soak="200s") | {"pollInterval": "2m", "maxConcurrentUnavailable": "2"}
    for name in ("w-4", "w-5"):
        lab.on_ready(name, extra_faults.pressure, lab, name, delay=120)
    assert lab.run(**settings).exit == 4
    lab.revert("w")
    lab.advance(30)
    assert lab.run(**settings).exit == 3  # they have been down together
    named = {"repair": "true", "repairMachines": "w-4,w-5"}
    run = lab.run(**settings | named | canary(soak="200s", beforeWorkers=approval))
    run.succeeded()  # a repair run needs no approval
    assert sorted(lab.removed) == ["w-1", "w-2", "w-4", "w-5"]


def test_run_asks_for_the_control_planes_approval_although_a_failed_worker_waits_for_it_too():
    lab, settings = Lab("w"), {"pollInterval": "2m", "maxConcurrentUnavailable": "2"}
    lab.on_ready("w-4", extra_faults.pressure, lab, "w-4", delay=3)
    assert lab.run(**settings).exit == 4
    lab.revert("w")
    lab.commit("cp")
    lab.advance(30)
    run = lab.run(**settings, **canary(afterFirstMachine=True), repairMachines="w-4")
    while run.suspension:
        run.resume()
    run.succeeded()


def test_finished_control_plane_step_leaves_the_approval_of_a_worker_repair_to_the_next_step():
    lab = Lab("w")
    extra_faults.pressure(lab, "w-1")
    lab.advance(60)
    run = lab.run(**canary(beforeWorkers=True))
    assert run.suspension
    assert "control-plane: all 3 machines are up to date" in run.log


@pytest.mark.parametrize("budget", [pytest.param("2", marks=pytest.mark.deep), "3"])
def test_budget_for_the_workers_does_not_let_a_second_member_go_during_the_soak_of_the_first(budget):
    lab = Lab("cp")
    for name in ("cp-4", "cp-5", "cp-6"):
        lab.on_ready(name, faults.cut_power, lab, name, delay=600)
    lab.run(1500, maxConcurrentUnavailable=budget, pollInterval="2m", **canary(soak="30m"))
    assert lab.removed == ["cp-1"]
    assert lab.etcd_quorum_lost is False


@pytest.mark.parametrize("lost", ["w-1", pytest.param("w-2", marks=pytest.mark.deep), "w-3"])
def test_scaling_a_pool_down_by_a_host_that_was_lost_in_the_rollout_converges(lost):
    lab = Lab("w")
    lose_host(lab, lost)
    failed = lab.run(**SETTINGS)
    assert " is lost, set replicas of MachineDeployment w to 2" in failed.sentence
    lab.change_pool_spec("w", replicas=2)
    lab.advance(30)
    lab.run(**SETTINGS).succeeded()


def held_by_a_lost_worker():
    lab = Lab("w", workers={"w": 2})
    lab.run(**SETTINGS).succeeded()
    lose_host(lab, "w-3")
    faults.delete(lab, "w-3")
    lab.advance(7200)
    lab.commit("cp")
    lab.advance(5)
    return lab


@pytest.mark.parametrize("poll_interval", [pytest.param("30s", marks=pytest.mark.deep), "10m"])
def test_hold_that_nothing_can_end_pages_within_two_minutes_with_the_least_destructive_remedy_first(poll_interval):
    lab = held_by_a_lost_worker()
    run = lab.run(120, scope="control-plane", **SETTINGS | {"pollInterval": poll_interval})
    (page,) = (each.text for each in lab.urgent)
    assert "cp-1 is held" in page
    assert "the replacement of w-3 by w-5 is open, and waits for w-5" in page
    assert page.index("set replicas of MachineDeployment w to 1") < page.index("gate skip")
    assert "gate open" not in page
    assert run.logged("deadlock")


def test_deadlock_pages_again_if_it_outlasts_the_replacement_of_a_machine():
    lab = held_by_a_lost_worker()
    lab.schedule_when(lambda: lab.urgent, lambda: lab.after(30, faults.delete, lab, "w-5"))
    lab.run(1500, scope="control-plane", **SETTINGS | {"controlPlaneTimeout": "1h"})
    pages = [each.text for each in lab.urgent if each.text.startswith("Held since")]
    assert [("by w-5" in each, "by w-6" in each) for each in pages] == [(True, False), (False, True)]


@pytest.mark.parametrize(
    "remedy", [lambda lab: lab.change_pool_spec("w", replicas=1), Lab.close_records], ids=["scale", "close"]
)
def test_each_remedy_for_a_lost_worker_releases_the_control_plane(remedy):
    lab = held_by_a_lost_worker()
    assert "gate skip" in lab.run(scope="control-plane", **SETTINGS).sentence
    remedy(lab)
    lab.advance(30)
    assert lab.rerun(scope="control-plane", **SETTINGS).exit == 0


@pytest.mark.poll_lag(0)
def test_revoked_permit_does_not_delay_the_report_of_a_control_plane_machine_that_holds_the_workers():
    lab = Lab("w")
    lab.stall("w")
    lab.schedule_when(lambda: lab.grants, lambda: extra_faults.pressure(lab, "cp-3"))
    assert "repair cp-3" in lab.run(190).logged("deadlock")


def test_new_machine_that_was_ready_and_broke_is_not_taken_for_one_that_is_starting():
    lab = Lab("cp")
    lab.on_ready("cp-4", faults.not_ready, lab, "cp-4", delay=10)
    assert "repair cp-4" in lab.run(300, **SETTINGS | PATIENT).logged("deadlock")


def test_slow_machines_back_off_and_soak_are_no_deadlock():
    lab = Lab("cp", "w")
    lab.plan("w-4", ready=250)
    lab.stall("w")
    run = lab.run(7200, **canary(soak="200s"))
    run.succeeded()
    assert not run.logged("deadlock")


@pytest.mark.parametrize("scope", ["all", "workers"])
def test_refusal_after_a_failed_run_prints_a_command_that_is_not_refused(scope):
    lab = Lab("w")
    lab.plan("w-4", ready=500)
    assert lab.run(scope=scope).exit == 4
    lab.advance(400)
    refused = lab.run(scope=scope)
    refused.refused("last-run")
    assert "no progress for 5m" in refused.sentence
    assert "kubectl" not in refused.sentence.partition("; next: ")[0], "the earlier run's advice is not quoted"
    flags = refused.sentence.rpartition("capi-rollout submit")[2].removesuffix("[last-run]").split()
    assert flags[4:] == [*(["--scope", scope] if scope != "all" else []), "--acknowledge"]
    lab.run(scope=scope, acknowledge="true").succeeded()


def test_machine_that_keeps_its_delete_annotation_after_an_in_place_update_gets_the_command_that_removes_it():
    lab = in_place()
    lab.machine("cp-1").annotations["cluster.x-k8s.io/delete-machine"] = "true"
    run = lab.run(400, **IN_PLACE)
    assert "annotate machines.cluster.x-k8s.io cp-1 cluster.x-k8s.io/delete-machine-" in run.logged("delete-machine")


def test_run_ends_when_it_waits_for_a_repair_that_only_the_next_run_may_permit():
    lab = Lab()
    lab.change_pool_spec("cp", version=NEW)
    lab.check(lambda: not lab.removed)
    lab.on_ready("cp-4", lambda: (lab.commit("w"), faults.not_ready(lab, "w-1")), delay=10)
    lab.run(600, budgetScope="cluster", maxConcurrentUnavailable="2", **PATIENT).refused("new-run")
    assert lab.removed == ["cp-1"]


def test_refusal_for_two_failed_members_offers_only_to_bring_them_back():
    lab = Lab("cp", control_planes=5)
    for name in ("cp-1", "cp-2"):
        lab.break_node(name)
    refused = lab.run()
    refused.refused("G2")
    assert "repair cp-1" in refused.sentence
    assert [each for each in ("gate open", "delete machines", "--replace") if each in refused.sentence] == []


def test_control_plane_machine_without_a_host_is_not_scaled_away():
    lab = Lab("cp")
    lose_host(lab, "cp-1")
    failed = lab.run(**SETTINGS)
    assert "cp-4 waits for a host, so add one" in failed.sentence
    assert "set replicas" not in failed.sentence
