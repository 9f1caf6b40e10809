"""No machine goes after a stop until a person starts a run."""

import pytest

from guards.shared.check_specs import encode_checks
from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.test_cluster_class import Classy
from tests.rollouts.unattended.test_stopped_pools import settle, stopped_control_plane, stopped_workers
from tests.rollouts.unattended.test_stops_from_the_rules import start_own_workflow
from tests.support.rollouts.harness import CP
from tests.support.rollouts.lab import DAY

pytestmark = pytest.mark.thorough


def assert_submit_finishes(site):
    site.submit()
    assert settle(site).exit == 0
    assert site.converged


@pytest.mark.parametrize(
    "how",
    [
        "command",
        pytest.param("stop", marks=pytest.mark.deep),
        "terminate",
        pytest.param("delete", marks=pytest.mark.deep),
    ],
)
def test_a_version_bump_of_every_pool_stays_held(install, how):
    site = stopped_workers(install, "all" if how == "command" else None, how)
    site.push("w", "cp")
    assert "[stopped]" in settle(site).sentence
    site.live(3 * PASS)
    assert site.removed == ["w-1"]
    assert_submit_finishes(site)


@pytest.mark.parametrize("how", ["command", "terminate"])
def test_neither_a_revert_nor_the_self_heal_after_it_ends_a_stop(install, how):
    site, old_config, stopped_config = stopped_control_plane(install, how)
    for config in (old_config, stopped_config, old_config):
        site.push_config("cp", config)
        assert "[stopped]" in settle(site).sentence
    assert site.removed == ["cp-1"]
    assert_submit_finishes(site)
    assert site.removed == ["cp-1", "cp-4"]


@pytest.mark.parametrize(("flags", "is_lost"), [("", False), ("--after-machine", True)])
def test_a_stop_before_the_sync_holds_the_commit(install, flags, is_lost):
    site = install("all")
    text = site.stop(flags)
    assert all(words in text for words in ("every later commit", "capi-rollout submit"))
    site.live(120)
    site.push("cp", "w", is_lost=is_lost)
    site.live(4 * PASS)
    assert not site.removed
    assert_submit_finishes(site)


def test_a_stop_outlasts_harmless_runs_the_ttl_and_a_restore(install):
    site = install("all")
    site.stop()
    site.push_replicas("cp", 5)
    assert settle(site).exit == 0
    site.idle(8 * DAY, stride=4 * DAY)
    site.restore()
    settle(site)
    site.push("cp", "w")
    site.live(3 * PASS)
    assert not site.removed


def test_a_pool_that_had_no_machines_at_the_stop_is_held_too(install):
    site = install("all", workers={"w": 2, "x": 0})
    site.stop()
    site.push_replicas("x", 1)
    site.live(PASS)
    site.push("x")
    site.live(3 * PASS)
    assert not site.removed


def test_an_upgrade_of_a_cluster_class_stays_held(install):
    site = install("all", kind=Classy, provider="kubeadm")
    site.stop()
    site.live(5)
    site.set_version("v1.36.0")
    site.live(3 * PASS)
    assert not site.removed


@pytest.mark.parametrize("scope", ["all", "control-plane", "workers"])
def test_a_run_with_nothing_to_do_ends_the_stop_of_both_scopes(install, scope):
    site = install(None)
    site.stop()
    site.live(5)
    site.submit(scope=scope)
    assert settle(site).exit == 0
    site.push("cp", "w")
    assert settle(site).exit == 0
    assert site.converged


def test_a_run_of_the_control_plane_leaves_outdated_workers_stopped(install):
    site = stopped_workers(install, "all")
    site.submit(scope="control-plane")
    settle(site)
    site.push("cp", "w")
    assert "[stopped]" in settle(site).sentence
    site.live(3 * PASS)
    assert site.removed == ["w-1", *CP]


def test_a_run_of_the_control_plane_leaves_paused_workers_stopped(install):
    site = install("all")
    faults.pause(site, "MachineDeployment", "w")
    site.stop()
    site.live(5)
    site.submit(scope="control-plane")
    assert settle(site).exit == 0
    faults.resume(site, "MachineDeployment", "w")
    site.push("cp", "w")
    site.live(3 * PASS)
    assert site.removed == CP


def test_a_refused_run_ends_no_stop(install):
    site = stopped_workers(install, "continue")
    site.hold()
    site.submit()
    assert "[hold]" in settle(site).sentence
    site.lift_hold()
    site.push("cp", "w")
    site.live(3 * PASS)
    assert site.removed == ["w-1"]


def test_a_repair_replaces_the_broken_machine_and_ends_no_stop(install):
    site = install("all", workers={"w": 3})
    site.push("w")
    site.submit()
    site.until_removed()
    site.stop("--after-machine")
    site.live(2 * PASS)
    faults.not_ready(site, "w-2")
    site.live(3 * PASS)
    site.submit(repair="true")
    settle(site)
    site.push("cp", "w")
    site.live(3 * PASS)
    assert site.removed == ["w-1", "w-2"]


def test_a_retry_takes_its_successor_and_ends_no_stop(install):
    site = install("all")
    site.check()
    site.settings["checks"] = encode_checks([*site.checks])
    site.push("cp")
    site.until_removed()
    site.stop()
    site.live(PASS)
    site.push("cp")
    settle(site)
    faults.annotate_machine(site, "cp-4", DELETE_MACHINE, "true")
    site.submit(repairMachines="cp-4")
    settle(site)
    site.push("cp")
    site.live(2 * PASS)
    assert site.removed == ["cp-1", "cp-4"]


@pytest.mark.parametrize("was_stopped", [False, True])
def test_a_revert_after_a_failure_goes_on_by_itself(install, was_stopped):
    site = install(None, provider="kubeadm")
    if was_stopped:
        site.stop()
        site.live(5)
    site.push("cp", boots=False)
    if was_stopped:
        settle(site)
        site.submit()
    assert settle(site).exit != 0
    site.push_revert("cp")
    assert settle(site).exit == 0
    assert site.removed == ["cp-1", "cp-4"]


def test_a_stop_after_a_failure_holds_the_revert(install):
    site = install(None, provider="kubeadm")
    site.push("cp", boots=False)
    settle(site)
    site.stop()
    site.live(5)
    site.push_revert("cp")
    assert "[stopped]" in settle(site).sentence
    assert site.removed == ["cp-1"]
    assert_submit_finishes(site)


def test_the_backstop_continues_the_run_that_has_ended_a_stop(install):
    site = stopped_workers(install, "continue", workers={"w": 3})
    site.submit()
    site.until_removed().lose_pod()
    site.live(4 * PASS)
    assert site.converged


@pytest.mark.parametrize("how", ["stop", "terminate"])
def test_the_run_that_has_ended_a_stop_can_be_stopped_again(install, how):
    site = stopped_workers(install, None, workers={"w": 3})
    site.submit()
    getattr(site.until_removed(), how)()
    site.live(PASS)
    site.push("cp", "w")
    settle(site)
    assert site.removed == ["w-1", "w-2"]


def test_a_workflow_from_before_the_stop_does_not_end_it_although_it_has_nothing_to_do(install):
    site = install(None)
    start_own_workflow(site)
    site.stop()
    site.live(5)
    site.submit("workflow")
    assert "[stopped]" in settle(site).sentence
    site.push("cp")
    settle(site)
    assert not site.removed
