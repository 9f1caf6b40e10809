"""Whole simulated runs with version 0.6 of Sidero Labs' provider, and upgrades to it."""

import pytest

from guards.shared.naming import DELETE_MACHINE, ETCD_LEAVING
from guards.simulator import faults
from tests.rollouts.hosts.scenes import Scene
from tests.support.hooks.argo import AFTER, BEFORE, Hooked
from tests.support.rollouts.harness import CP, Cluster, W
from tests.support.rollouts.lab import PATIENT, SOAKING
from tests.support.simulator import permit_edits

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]
TALOS = {"controlPlaneProvider": "talos"}
HOOKS = {"": {BEFORE: ["prepare"], AFTER: ["purge"]}}


def assert_safe(cluster, removed):
    assert cluster.removed == removed
    assert all(each.permitted for each in cluster.judge.removals.values())
    assert cluster.judge.peak == 1
    assert not cluster.etcd_quorum_lost
    assert cluster.converged


@pytest.mark.parametrize(("provider", "line"), [("talos", "0.6"), ("talos-community", "0.13")])
def test_a_commit_is_held_and_then_replaces_one_machine_at_a_time(provider, line):
    cluster = Cluster("cp", "w", provider=provider, provider_line=line)
    cluster.advance(600)
    assert cluster.removed == []
    cluster.run(controlPlaneProvider=provider).succeeded()
    assert_safe(cluster, CP + W)


def test_a_run_outlasts_the_providers_longest_back_off_and_says_how_to_end_it():
    cluster = Cluster("cp", provider_line="0.6")
    cluster.advance(3600)
    cluster.advance(cluster.control_plane.retry_at_second - cluster.seconds + 1)
    began = cluster.seconds
    run = cluster.run(**TALOS)
    run.succeeded()
    assert cluster.judge.removals["cp-1"].at - began > 990
    assert "[back-off]" in run.log
    assert "[unused-permit]" not in run.log
    assert_safe(cluster, CP)


def test_a_commit_stays_held_through_the_upgrade_of_the_provider_and_the_same_settings_finish_it():
    cluster = Cluster("cp", "w")
    cluster.advance(600)
    cluster.upgrade_provider("talos", "0.6")
    cluster.advance(3600)
    assert cluster.removed == []
    cluster.run(**TALOS).succeeded()
    assert_safe(cluster, CP + W)


@pytest.mark.parametrize(
    "seconds", [0, 20, *(pytest.param(seconds, marks=pytest.mark.deep) for seconds in (3, 10, 30, 45, 60))]
)
def test_the_provider_can_be_upgraded_during_a_run(seconds):
    cluster = Cluster("cp")
    cluster.after(seconds, cluster.upgrade_provider, "talos", "0.6")
    cluster.run(**TALOS).succeeded()
    assert cluster.provider_line == "0.6"
    assert_safe(cluster, CP)


def test_no_machine_goes_until_the_bootstrap_provider_is_upgraded_too():
    cluster = Cluster("cp")
    cluster.upgrade_provider("talos", "0.6")
    cluster.talos_versions["TalosConfig"] = ("v1alpha3",)
    run = cluster.run(**TALOS)
    assert run.exit != 0
    assert "upgrade it too" in run.sentence
    assert cluster.grants == []


@pytest.mark.parametrize("configured", ["any", "talos", "talos-community"])
def test_no_machine_goes_while_both_providers_have_left_their_finalizers(configured):
    cluster = Cluster("cp", "w", provider_line="0.6")
    cluster.control_plane.finalizers += ("talos.controlplane.cluster.x-k8s.io/finalizer",)
    cluster.touch(cluster.control_plane)
    run = cluster.run(controlPlaneProvider=configured)
    run.refused("provider")
    assert "both of the finalizers" in run.sentence
    assert cluster.grants == []


def hang_leaving(cluster, name, seconds):
    """Let the machine's member fail to leave, and its annotation stay for so long, as it does during slow calls."""
    machine = cluster.machine(name)
    machine.etcd_leave_failures = 1
    reconcile = cluster.reconcile

    def is_marked():
        return ETCD_LEAVING in machine.annotations

    def stall():
        cluster.reconcile = lambda pool: pool is cluster.control_plane or reconcile(pool)
        cluster.after(seconds, resume)

    def resume():
        cluster.reconcile = reconcile
        cluster.schedule_reconcile(cluster.control_plane)
        cluster.schedule_when(lambda: not is_marked(), lambda: cluster.judge.removals.pop(name))

    cluster.schedule_when(is_marked, stall)


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("seconds", [1, pytest.param(45, marks=pytest.mark.deep), 200])
def test_a_removal_that_the_provider_withdraws_is_repeated_and_has_its_after_hook_once(seconds):
    cluster = Hooked("cp", hooks=HOOKS, provider_line="0.6")
    hang_leaving(cluster, "cp-2", seconds)
    cluster.run(**TALOS, **PATIENT).succeeded()
    assert cluster.converged
    assert [call.machine for call in cluster.called(AFTER)] == CP
    assert [call.values["successor"] for call in cluster.called(AFTER)] == ["cp-4", "cp-5", "cp-6"]


def test_a_machine_that_stays_after_a_withdrawn_removal_and_a_revert_gets_no_after_hook_and_is_not_awaited():
    cluster = Hooked(hooks=HOOKS, provider_line="0.6")
    original = cluster.control_plane.template.config
    cluster.commit("cp")
    hang_leaving(cluster, "cp-1", 45)
    cluster.on_removal("cp-1", cluster.after, 20, lambda: cluster.change_pool_spec("cp", config=original))
    cluster.run(**TALOS, **PATIENT).succeeded()
    assert [machine.name for machine in cluster.machines(cluster.control_plane)] == CP
    assert cluster.called(AFTER) == []
    assert "departedAt" not in str(permit_edits.status(cluster))


def test_a_withdrawn_removal_is_not_repeated_after_a_stop():
    cluster = Hooked("cp", hooks=HOOKS, provider_line="0.6")
    hang_leaving(cluster, "cp-1", 120)
    cluster.on_removal("cp-1", cluster.after, 20, cluster.stop_run)
    cluster.run(**TALOS, **PATIENT)
    cluster.advance(3600)
    assert [machine.name for machine in cluster.machines(cluster.control_plane) if not machine.deleted] == CP
    cluster.run(**TALOS, **PATIENT).succeeded()
    assert [call.machine for call in cluster.called(AFTER)] == CP


def test_a_withdrawn_removal_is_not_repeated_while_another_member_is_down():
    cluster = Cluster("cp", provider_line="0.6")
    hang_leaving(cluster, "cp-1", 120)
    cluster.on_removal("cp-1", cluster.after, 5, faults.not_ready, cluster, "cp-3")
    cluster.run(**TALOS)
    cluster.advance(3600)
    assert [machine.name for machine in cluster.machines(cluster.control_plane) if not machine.deleted] == CP


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("fault", ["a failing check", "a member that is down"])
def test_a_second_attempt_that_follows_at_once_cannot_reuse_the_first_permit(fault):
    cluster, failures = Hooked("cp", hooks=HOOKS, provider_line="0.6"), []
    cluster.check(lambda: not failures)
    machine, reconcile = cluster.machine("cp-1"), cluster.reconcile
    hang_leaving(cluster, "cp-1", 30)

    def withdraw_and_try_again():
        for _ in range(2):
            cluster.control_plane.watched_state = None
            reconcile(cluster.control_plane)

    if fault == "a failing check":
        cluster.on_removal("cp-1", cluster.after, 5, failures.append, fault)
    else:
        cluster.on_removal("cp-1", cluster.after, 5, faults.not_ready, cluster, "cp-3")
    cluster.on_removal("cp-1", cluster.after, 29, withdraw_and_try_again)
    cluster.run(300, **TALOS, **PATIENT)
    assert (machine.etcd_leave_failures, machine.deleted) == (0, None)


def test_a_stop_after_a_withdrawal_warns_that_the_before_hooks_have_run():
    cluster, failures = Hooked("cp", hooks=HOOKS, provider_line="0.6"), []
    cluster.check(lambda: not failures)
    hang_leaving(cluster, "cp-1", 120)
    cluster.on_removal("cp-1", failures.append, "storage")
    run = cluster.run(400, **TALOS, **PATIENT)
    cluster.stop_run()
    assert "nothing undoes their work" in run.log + run.sentence


def test_a_withdrawn_removal_of_a_successor_keeps_the_record_of_the_machine_that_it_replaced():
    cluster = Hooked("cp", hooks=HOOKS, provider_line="0.6")

    def replace_the_successor_first():
        faults.annotate_machine(cluster, "cp-4", DELETE_MACHINE)
        cluster.commit("cp")
        hang_leaving(cluster, "cp-4", 45)

    cluster.schedule_when(lambda: bool(cluster.called(AFTER, "cp-1")), replace_the_successor_first)
    cluster.run(**TALOS, **PATIENT, **SOAKING).succeeded()
    assert cluster.converged
    assert [call.machine for call in cluster.called(AFTER)] == ["cp-1", "cp-4", "cp-2", "cp-3"]


def test_a_freed_host_is_rebooted_after_a_removal_that_a_poll_has_seen_half_done():
    cluster = Scene("cp-1", provider_line="0.6")
    machine = cluster.machine("cp-1")
    machine.delete_fails = True
    cluster.on_removal("cp-1", cluster.after, 30, setattr, machine, "delete_fails", False)
    cluster.run(**TALOS, **PATIENT).succeeded()
    assert len(cluster.reboot_requests) == 1


def test_a_withdrawn_removal_does_not_let_a_run_wipe_the_host_after_a_later_manual_delete():
    cluster = Scene("cp-1", provider_line="0.6")
    machine = cluster.machine("cp-1")
    hang_leaving(cluster, "cp-1", 1500)
    assert cluster.run(**TALOS).exit == 4
    cluster.advance(3600)
    cluster.etcd.leave(machine)
    faults.delete(cluster, "cp-1")
    run = cluster.run(900, **TALOS, **PATIENT, acknowledge="true")
    assert not cluster.reboot_requests
    assert "left without a permit" in run.log


@pytest.mark.poll_lag(0)
def test_an_override_under_which_the_member_has_left_is_not_called_unused():
    cluster = Cluster(provider_line="0.6")
    cluster.machine("cp-1").delete_fails = True
    permit_edits.override(cluster, "Machine/cp-1", at=f"{cluster.now():%FT%TZ}")
    cluster.commit("cp")
    cluster.advance(30)
    assert ETCD_LEAVING in cluster.machine("cp-1").annotations
    run = cluster.run(**TALOS)
    assert run.exit == 4
    assert "unused permit" not in run.log
