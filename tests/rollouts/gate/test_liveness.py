"""Tests that a run verifies that the gate's admission policy is in effect, and reports overrides and unpermitted
removals.
"""

import pytest

from guards.parameters import Parameters
from guards.runner.gatekeeper import gate_inactive_reason
from guards.simulator import METAL, faults, permits
from tests.support.rollouts.harness import Cluster, W
from tests.support.simulator import permit_edits


def unbind(cluster):
    cluster.admission.has_binding = False


def freeze(cluster):
    cluster.admission.frozen_revision = cluster.admission.cached_revision
    permit_edits.patch(cluster, message="unseen by admission")


@pytest.mark.parametrize("fault", [unbind, freeze, permit_edits.delete])
@pytest.mark.thorough
def test_preflight_refuses_a_rollout_if_the_admission_gate_is_not_in_effect(fault):
    cluster = Cluster("cp", timings=METAL)
    fault(cluster)
    cluster.run().refused("gate")
    assert cluster.grants == []


def test_preflight_fails_and_names_the_missing_rollout_permit_if_the_gate_is_not_installed():
    run = Cluster("cp", enforce=False).run()
    assert run.exit in (3, 77)
    assert "rolloutpermit" in run.sentence.lower()


def test_preflight_names_a_missing_permission():
    cluster = Cluster("cp")
    cluster.revoked_permissions.add(("update", "rolloutpermits/status"))
    run = cluster.run()
    assert run.exit == 77
    assert "rolloutpermits/status" in run.sentence


@pytest.mark.thorough
def test_run_on_an_up_to_date_cluster_succeeds_even_if_the_gate_is_not_in_effect():
    cluster = Cluster()
    unbind(cluster)
    cluster.run().succeeded()


@pytest.mark.thorough
@pytest.mark.parametrize("lag", [0.05, 3])
def test_run_succeeds_even_if_the_admission_policy_sees_changes_to_the_rollout_permit_with_a_delay(lag):
    cluster = Cluster("cp")
    cluster.admission.cache_lag_seconds = lag
    permit_edits.patch(cluster, message="the previous run has just ended")
    cluster.run().succeeded()


@pytest.mark.thorough
def test_run_grants_no_permit_while_the_admission_policy_sees_an_outdated_copy_of_the_rollout_permit():
    cluster = Cluster("cp")
    cluster.on_removal("cp-1", freeze, cluster)
    cluster.at(150, lambda: setattr(cluster.admission, "frozen_revision", None))
    run = cluster.run()
    run.succeeded()
    assert run.logged("gate")
    assert cluster.grants[1].at >= 150


@pytest.mark.thorough
def test_rollout_waits_until_a_deleted_rolloutpermit_is_recreated():
    cluster = Cluster("cp")
    cluster.on_removal("cp-1", permit_edits.delete, cluster)
    cluster.at(150, lambda: permits.install_gate(cluster))
    run = cluster.run()
    run.succeeded()
    assert run.logged("gate")


@pytest.mark.thorough
@pytest.mark.parametrize("pool", ["cp", "w"])
def test_run_logs_a_machine_that_was_removed_without_a_permit_and_still_succeeds(pool):
    cluster = Cluster(pool, timings=METAL)
    cluster.on_removal(f"{pool}-1", unbind, cluster)
    run = cluster.run()
    run.succeeded()
    assert len(cluster.grants) == 1
    assert f"{pool}-2" in run.logged("unpermitted")
    assert f"{pool}-1" not in run.logged("unpermitted")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "bypass", [unbind, lambda c: permit_edits.override(c, "Cluster/homelab")], ids=["dead", "open"]
)
def test_run_fails_and_suggests_pausing_if_the_budget_is_violated_while_the_gate_is_bypassed(bypass):
    cluster = Cluster("cp")
    for name in ("cp-4", "cp-5"):
        cluster.plan(name, ready=200)
    cluster.on_removal("cp-1", bypass, cluster)
    run = cluster.run()
    run.refused("G2")
    assert "Brake:" in run.sentence


@pytest.mark.thorough
def test_run_that_fails_on_a_budget_violation_suggests_no_pause_command_if_the_gate_is_active():
    cluster = Cluster("a", workers={"a": 2, "b": 2})
    cluster.plan("a-3", ready=200)
    cluster.after(60, faults.not_ready, cluster, "b-1")
    run = cluster.run(scope="workers")
    run.refused("G2")
    assert "Brake:" not in run.sentence


@pytest.mark.thorough
def test_run_fails_with_a_budget_violation_if_an_operator_deletes_two_workers_at_once():
    cluster = Cluster("cp", timings=METAL)
    for name in W[:2]:
        cluster.after(20, faults.delete, cluster, name)
    cluster.run().refused("G1")


@pytest.mark.thorough
def test_run_logs_who_opened_the_gate_for_a_pool_and_does_not_report_its_removals_as_unpermitted():
    cluster = Cluster("w")
    permit_edits.override(cluster, "MachineDeployment/w")
    run = cluster.run()
    run.succeeded()
    assert "alice" in run.log
    assert not run.logged("unpermitted")


@pytest.mark.thorough
@pytest.mark.parametrize("target", ["machine", "pool"])
def test_next_permit_is_delayed_while_an_operators_gate_override_is_still_unused(target):
    cluster = Cluster("a", "b", workers={"a": 1, "b": 1})
    cluster.back_off()
    if target == "pool":
        permit_edits.override(cluster, "MachineDeployment/b")
    else:
        permit_edits.override(cluster, f"MachineSet/{cluster.machine('b-1').owner.name}", generation=1, floor=0)
    cluster.run(scope="workers").succeeded()
    assert cluster.judge.peak == 1
    assert cluster.grants[0].at > cluster.judge.removals["b-1"].at


@pytest.mark.thorough
def test_rollout_survives_an_outage_of_the_management_cluster_api():
    cluster = Cluster("cp")
    cluster.schedule_when(lambda: len(cluster.grants) == 2, lambda: faults.cut_management_api(cluster, 120))
    run = cluster.run()
    run.succeeded()
    assert (cluster.judge.peak, run.logged("unpermitted")) == (1, "")


@pytest.mark.thorough
def test_budget_violation_in_enforce_mode_suggests_the_explain_command_instead_of_pausing():
    cluster = Cluster("cp")
    cluster.on_removal("cp-1", faults.not_ready, cluster, "cp-3")
    run = cluster.run()
    run.refused("G2")
    assert "Brake:" not in run.sentence
    assert "capi-rollout explain --cluster homelab" in run.sentence


def test_gate_is_reported_as_inactive_if_an_earlier_policy_may_miss_the_provider():
    cluster = Cluster("cp")
    asked = Parameters(cluster_name="homelab", enforce=True, control_plane_provider="kubeadm")
    cluster.admission.gates_delete = False
    assert "earlier release" in gate_inactive_reason(cluster, cluster, asked, tries=1)
    cluster.admission.gates_delete = True
    assert gate_inactive_reason(cluster, cluster, asked, tries=1) is None
