"""Tests of removals that cost no availability, scaling, recovery from a broken change, and manual interventions."""

import pytest

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import METAL, faults
from guards.simulator.rehearsals.fault import hang_on_first_boot
from guards.simulator.timing import NEVER
from tests.support.rollouts.harness import CP, NEW, Cluster, W
from tests.support.rollouts.replacing import replace_machine
from tests.support.simulator import permit_edits


@pytest.mark.thorough
def test_broken_worker_that_was_down_while_a_control_plane_machine_was_wiped_needs_its_name():
    cluster = Cluster("cp", "w")
    faults.not_ready(cluster, "w-3")
    run = cluster.run(repairAfter="1m")
    assert (run.exit, cluster.removed) == (3, ["cp-1", "cp-2", "cp-3"])
    assert "w-3 may hold the last copy" in run.sentence


@pytest.mark.thorough
def test_run_replaces_a_down_machine_first_if_that_machine_uses_up_the_unavailability_budget():
    cluster = Cluster("w")
    faults.not_ready(cluster, "w-3")
    cluster.advance(60)
    cluster.run().succeeded()
    assert (cluster.removed[0], cluster.judge.peak) == ("w-3", 1)


@pytest.mark.thorough
@pytest.mark.parametrize("down", [W[1:], W], ids=len)
def test_run_refused_because_too_many_machines_are_down_offers_replace_instead_of_an_override(down):
    cluster = Cluster("w")
    for name in down:
        faults.not_ready(cluster, name)
    cluster.advance(700)
    run = cluster.run()
    run.refused("G2")
    assert "gate open" not in run.sentence
    assert f"--replace {down[0]} --data-exists-elsewhere" in run.sentence
    assert cluster.run(repair="true", repairMachines=",".join(down)).exit == 0
    assert (cluster.removed, cluster.judge.peak) == (down, len(down))


@pytest.mark.thorough
def test_workers_only_run_replaces_no_healthy_worker_while_the_control_plane_is_outdated():
    cluster = Cluster("cp", "w")
    faults.not_ready(cluster, "w-3")
    cluster.advance(610)
    cluster.run(scope="workers").refused("new-run")
    assert cluster.removed == ["w-3"]


@pytest.mark.thorough
def test_first_permit_of_a_rollout_also_allows_a_pending_scale_down_of_the_pool():
    cluster = Cluster("w", workers={"w": 5})
    cluster.scale("w", 3)
    cluster.run().succeeded()
    assert ([grant.entry["floor"] for grant in cluster.grants], cluster.judge.peak) == ([2, 1, 0], 1)


@pytest.mark.thorough
def test_run_grants_the_permits_to_scale_the_control_plane_down_from_five_to_three():
    cluster = Cluster(control_planes=5)
    cluster.scale("cp", 3)
    cluster.advance(60)
    cluster.run().succeeded()
    assert cluster.removed == CP[:2]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("pool", "before", "after", "when"),
    [
        ("w", 3, 6, "held"),
        ("w", 5, 2, "mid-run"),
        ("w", 3, 0, "held"),
        ("cp", 3, 5, "held"),
        ("cp", 5, 3, "mid-run"),
        *(pytest.param(*sizes, "held", marks=pytest.mark.deep) for sizes in [("w", 3, 4), ("w", 5, 2), ("cp", 5, 3)]),
        *(
            pytest.param(*sizes, "mid-run", marks=pytest.mark.deep)
            for sizes in [("w", 3, 4), ("w", 3, 6), ("w", 3, 0), ("cp", 3, 5)]
        ),
    ],
)
def test_run_succeeds_if_a_pool_is_scaled_before_or_during_the_rollout(pool, before, after, when):
    cluster = Cluster(pool, **({"control_planes": before} if pool == "cp" else {"workers": {"w": before}}))
    if when == "held":
        cluster.scale(pool, after)
        cluster.advance(60)
    else:
        cluster.on_removal(f"{pool}-2", cluster.scale, pool, after)
    run = cluster.run()
    run.succeeded()
    assert not run.logged("unpermitted")


@pytest.mark.thorough
@pytest.mark.parametrize("pool", ["cp", "w"])
def test_commit_that_scales_up_and_changes_the_template_rolls_out(pool):
    cluster = Cluster(timings=METAL)
    cluster.commit(pool)
    cluster.scale(pool, 5)
    cluster.advance(10)
    cluster.run(controlPlaneTimeout="45m", workersTimeout="60m").succeeded()


@pytest.mark.thorough
def test_scaling_an_up_to_date_deployment_needs_no_permit():
    cluster = Cluster("cp")
    cluster.on_removal("cp-1", cluster.scale, "w", 1)
    run = cluster.run()
    run.succeeded()
    assert (len(cluster.grants), run.logged("unpermitted")) == (3, "")


@pytest.mark.thorough
def test_run_suggests_the_gate_open_command_if_a_missing_worker_deadlocks_a_control_plane_upgrade():
    cluster = Cluster()
    cluster.change_pool_spec("cp", version=NEW)
    faults.delete(cluster, "w-1")
    cluster.advance(60)
    run = cluster.run(budgetScope="cluster")
    run.refused("cycle")
    assert "gate open" in run.sentence
    assert "--machine cp-1" in run.sentence
    assert cluster.grants == []
    cluster.run().succeeded()


@pytest.mark.thorough
def test_powered_off_worker_blocks_the_rollout_until_it_gets_the_delete_machine_annotation():
    cluster = Cluster("w")
    faults.cut_power(cluster, "w-3")
    cluster.advance(720)
    run = cluster.run()
    assert (run.exit, cluster.grants) == (4, [])
    assert f"w-3 {DELETE_MACHINE}" in run.logged("delete-machine").splitlines()[0]
    assert f"w-3 {DELETE_MACHINE}" in run.sentence
    cluster.after(60, faults.annotate_machine, cluster, "w-3", DELETE_MACHINE)
    cluster.run(acknowledge="true").succeeded()
    assert (cluster.removed[0], cluster.judge.peak) == ("w-3", 1)


@pytest.mark.thorough
def test_run_suggests_the_delete_machine_annotation_instead_of_granting_a_powered_off_worker_a_permit():
    cluster = Cluster("w")
    faults.cut_power(cluster, "w-1")
    cluster.advance(720)
    assert "w-1" in cluster.run(100).logged("delete-machine")
    assert cluster.grants == []


@pytest.mark.thorough
def test_broken_worker_gets_no_permit_if_a_healthy_worker_is_annotated_to_be_deleted_first():
    cluster = Cluster("w")
    faults.not_ready(cluster, "w-1")
    faults.annotate_machine(cluster, "w-2", DELETE_MACHINE)
    cluster.advance(660)
    cluster.run(100)
    assert cluster.grants == []


@pytest.mark.thorough
@pytest.mark.parametrize("api", ["v1beta2", "v1beta1"])
def test_worker_that_the_run_logs_as_next_follows_the_machine_deployments_deletion_order(api):
    cluster = Cluster("w", api=api)
    cluster.change_pool_spec("w", deletion_order="Newest")
    assert "w-3" in cluster.run(10, scope="workers").logged("next").splitlines()[0]


@pytest.mark.thorough
def test_control_plane_permit_moves_to_a_machine_that_later_gets_the_delete_machine_annotation():
    cluster = Cluster("cp")
    cluster.schedule_when(lambda: cluster.grants, lambda: faults.annotate_machine(cluster, "cp-3", DELETE_MACHINE))
    cluster.run().succeeded()
    assert cluster.removed == ["cp-3", "cp-1", "cp-2"]


@pytest.mark.thorough
def test_timeout_message_mentions_an_unused_control_plane_permit():
    cluster = Cluster("cp")
    cluster.machine("cp-2").has_finished_boot = False
    run = cluster.run()
    assert (run.exit, cluster.removed) == (4, [])
    assert "permit" in run.sentence


def corrected(pool, fix, **broken):
    """Return a cluster whose first replacement failed, after the commit that corrects the change."""
    cluster = Cluster()
    original = cluster.pool(pool).template.config
    cluster.commit(pool)
    cluster.plan(f"{pool}-4", **broken)
    assert cluster.run(controlPlaneTimeout="1m", workersTimeout="1m").exit == 4
    cluster.change_pool_spec(pool, config=original if fix == "revert" else "fixed")
    cluster.advance(5)
    return cluster


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("stage", "fix"),
    [
        ("boot", "revert"),
        ("ready", "roll-forward"),
        pytest.param("boot", "roll-forward", marks=pytest.mark.deep),
        pytest.param("ready", "revert", marks=pytest.mark.deep),
    ],
)
def test_revert_or_roll_forward_recovers_from_a_broken_worker_change(fix, stage):
    cluster = corrected("w", fix, **{stage: NEVER})
    cluster.run().succeeded()
    assert (cluster.removed[:2], cluster.judge.peak) == (["w-1", "w-4"], 1)


@pytest.mark.thorough
def test_run_succeeds_if_a_commit_that_broke_a_new_worker_is_reverted_during_the_run():
    cluster = Cluster("w")
    cluster.plan("w-4", ready=NEVER)
    cluster.after(120, cluster.change_pool_spec, "w", config="w-1")
    cluster.run().succeeded()


@pytest.mark.thorough
def test_run_succeeds_after_a_commit_that_broke_the_control_plane_is_reverted():
    cluster = corrected("cp", "revert", ready=NEVER)
    cluster.run().succeeded()
    assert cluster.removed == ["cp-1", "cp-4"]


@pytest.mark.thorough
def test_run_logs_the_command_that_annotates_a_broken_control_plane_machine_for_deletion():
    cluster = corrected("cp", "roll-forward", ready=NEVER)
    cluster.after(100, faults.annotate_machine, cluster, "cp-4", DELETE_MACHINE)
    run = cluster.run()
    run.succeeded()
    assert f"cp-4 {DELETE_MACHINE}" in run.logged("delete-machine")
    assert cluster.judge.peak == 1


@pytest.mark.thorough
@pytest.mark.parametrize("fix", ["revert", "roll-forward"])
def test_control_plane_machine_that_never_booted_needs_replace_even_after_the_spec_is_fixed(fix):
    cluster = corrected("cp", fix, boot=NEVER)
    run = cluster.run()
    assert run.exit == 4
    for text in (run.sentence, run.logged("manual-delete").splitlines()[0]):
        assert "--replace cp-4" in text
        assert "delete machines" not in text
    assert replace_machine(cluster, "cp-4").exit == 0
    cluster.run(acknowledge="true").succeeded()
    assert cluster.judge.peak == 1


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
@pytest.mark.parametrize(
    ("pool", "heals"),
    [
        pytest.param("cp", False, id="cp-delete"),
        pytest.param("w", True, id="w-reboot"),
        pytest.param("cp", True, id="cp-reboot", marks=pytest.mark.deep),
        pytest.param("w", False, id="w-delete", marks=pytest.mark.deep),
    ],
)
def test_stuck_machine_is_rebooted_or_deleted_by_remediation_in_enforce_mode(pool, heals):
    cluster = Cluster("cp", "w", remediator=True, timings=METAL)
    hang_on_first_boot(cluster, f"{pool}-4", heals=heals)
    run = cluster.run(maxRemediations="2", remediate="reboot-delete", controlPlaneTimeout="45m", workersTimeout="60m")
    run.succeeded()
    assert (len(cluster.reboot_times_by_uid), len(cluster.api_deleted_uids), cluster.judge.peak) == (
        1,
        int(not heals),
        1,
    )


@pytest.mark.thorough
def test_run_permits_scaling_an_old_machine_set_to_zero_if_that_set_cannot_create_machines():
    """The old MachineSet cannot recreate the replica, because its version is too new for the control plane."""
    cluster = Cluster()
    cluster.change_pool_spec("w", version="v1.36.0")
    permit_edits.override(cluster, "MachineDeployment/w")
    cluster.advance(60)
    permit_edits.patch(cluster, overrides={})
    cluster.change_pool_spec("w", version="v1.35.0")
    cluster.advance(60)
    cluster.run().succeeded()
    assert ({grant.entry["floor"] for grant in cluster.grants}, cluster.removed) == ({0}, ["w-1"])


@pytest.mark.thorough
def test_after_a_fixing_commit_the_worker_that_never_became_ready_is_the_first_to_be_replaced():
    cluster = Cluster("w")
    cluster.plan("w-5", ready=NEVER)
    assert cluster.run().exit == 4
    cluster.commit("w")
    cluster.run().succeeded()
    assert (cluster.removed[:3], cluster.judge.peak) == (["w-1", "w-2", "w-5"], 1)


@pytest.mark.thorough
@pytest.mark.parametrize("replicas", [1, pytest.param(2, marks=pytest.mark.deep), 4])
def test_rollout_succeeds_if_the_fix_for_a_broken_commit_also_changes_the_replica_count(replicas):
    cluster = corrected("w", "roll-forward", ready=NEVER)
    cluster.scale("w", replicas)
    cluster.advance(60)
    cluster.run().succeeded()


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
def test_broken_worker_is_replaced_first_even_if_its_pool_is_later_in_the_rollout_order():
    cluster = Cluster("a", "b", workers={"a": 2, "b": 2})
    faults.not_ready(cluster, "b-2")
    cluster.run().succeeded()
    assert (cluster.removed[0], cluster.judge.peak) == ("b-2", 1)


@pytest.mark.thorough
def test_run_fails_without_removing_a_broken_worker_that_cannot_be_recreated_yet():
    cluster = Cluster()
    for pool in ("cp", "w"):
        cluster.change_pool_spec(pool, version=NEW)
    faults.not_ready(cluster, "w-3")
    cluster.advance(610)
    cluster.run(budgetScope="cluster").refused("cycle")
    assert cluster.removed == []


@pytest.mark.thorough
def test_run_asks_the_operator_to_replace_a_powered_off_control_plane_machine():
    cluster = Cluster("cp")
    faults.cut_power(cluster, "cp-2")
    cluster.advance(720)
    cluster.after(100, faults.delete, cluster, "cp-2")
    run = cluster.run()
    run.succeeded()
    assert "--replace cp-2" in run.logged("manual-delete")


@pytest.mark.thorough
def test_control_plane_scale_down_removes_a_broken_machine_once_it_is_annotated_for_deletion():
    cluster = Cluster(control_planes=4)
    faults.not_ready(cluster, "cp-4")
    cluster.scale("cp", 3)
    cluster.after(100, faults.annotate_machine, cluster, "cp-4", DELETE_MACHINE)
    run = cluster.run(repairAfter="1m")
    run.succeeded()
    assert cluster.removed == ["cp-4"]
    assert "cp-4" in run.logged("delete-machine")
