"""Tests that the control plane is replaced first, then each MachineDeployment, and of commits that
arrive during a run.
"""

import pytest

from guards.simulator import faults
from tests.support.driver import Killed
from tests.support.rollouts.harness import CP, NEW, Cluster, Run, W
from tests.support.simulator import extra_faults, permit_edits


@pytest.mark.thorough
@pytest.mark.parametrize(("order", "expected"), [("", "abc"), ("c,absent", "cab")])
def test_deployments_go_in_the_configured_order_then_by_name(order, expected):
    cluster = Cluster(*"bca", workers=dict.fromkeys("bca", 2))
    cluster.run(scope="workers", workerOrder=order).succeeded()
    assert cluster.removed == [f"{pool}-{n}" for pool in expected for n in (1, 2)]


@pytest.mark.thorough
def test_minor_upgrade_under_a_cluster_wide_budget_replaces_the_control_plane_first():
    cluster = Cluster()
    for pool in ("w", "cp"):
        cluster.change_pool_spec(pool, version="v1.36.0")
    cluster.run(budgetScope="cluster").succeeded()
    assert (cluster.removed, cluster.judge.peak) == (CP + W, 1)


@pytest.mark.thorough
def test_rollout_permit_status_message_names_the_machine_whose_removal_is_blocked():
    cluster = Cluster("cp", "w")
    cluster.run(10)
    assert "w-1 is held" in permit_edits.status(cluster)["message"]


@pytest.mark.thorough
def test_run_with_scope_control_plane_grants_no_permit_for_workers():
    cluster = Cluster("cp", "w")
    assert cluster.run(scope="control-plane").exit == 0
    assert [grant.entry["name"] for grant in cluster.grants] == CP


@pytest.mark.thorough
def test_workers_get_no_permit_while_a_control_plane_machine_is_not_ready():
    cluster = Cluster("w")
    cluster.on_removal("w-1", faults.not_ready, cluster, "cp-2")
    cluster.at(120, lambda: extra_faults.recover(cluster, "cp-2"))
    cluster.run(scope="workers").succeeded()
    assert cluster.grants[1].at >= 125


@pytest.mark.parametrize("version", ["v1.36.0", "v1.31.0"])
@pytest.mark.thorough
def test_no_worker_is_removed_if_version_skew_would_block_its_replacement(version):
    cluster = Cluster()
    cluster.change_pool_spec("w", version=version)
    cluster.run().refused("version-skew")
    assert cluster.grants == []


@pytest.mark.thorough
def test_run_refused_for_version_skew_does_not_block_the_next_run_once_the_skew_is_fixed():
    cluster = Cluster("cp")
    cluster.change_pool_spec("w", version="v1.36.0")
    cluster.run().refused("version-skew")
    cluster.change_pool_spec("cp", version="v1.36.0")
    cluster.run().succeeded()


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("during", "killed"),
    [
        ("cp-1", False),
        ("w-1", True),
        pytest.param("cp-1", True, marks=pytest.mark.deep),
        pytest.param("w-1", False, marks=pytest.mark.deep),
    ],
)
def test_worker_template_change_during_a_run_needs_a_new_run_to_finish_the_rollout(during, killed):
    cluster = Cluster("cp", "w")

    def commit():
        cluster.commit("w")
        if killed:
            raise Killed

    cluster.on_removal(during, commit)
    cluster.run().refused("new-run")
    assert cluster.removed == CP + ["w-1"] * (during == "w-1")
    cluster.run().succeeded()


@pytest.mark.thorough
def test_run_fails_if_a_worker_change_is_committed_between_the_control_plane_step_and_the_workers_step():
    cluster = Cluster("cp")
    run = Run(cluster)
    assert run.step("control-plane").exit == 0
    cluster.commit("w")
    cluster.advance(10)
    assert (run.step("workers").exit, cluster.removed) == (3, CP)


@pytest.mark.thorough
def test_workers_run_is_refused_while_the_control_plane_is_outdated():
    cluster = Cluster("cp", "w")
    cluster.run(60, scope="workers").refused("new-run")
    assert cluster.grants == []


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
@pytest.mark.parametrize(
    ("during", "change"),
    [
        pytest.param("w-1", {"config": "2"}, id="w-1-config"),
        pytest.param("w-3", {"config": "2"}, id="w-3-config"),
        pytest.param("w-3", {"version": NEW}, id="w-3-version"),
        pytest.param("w-1", {"version": NEW}, id="w-1-version", marks=pytest.mark.deep),
    ],
)
def test_workers_only_run_removes_no_further_machine_after_a_commit_changes_the_control_plane(change, during):
    """After a control-plane version change, no replacement worker can be created until the next run has upgraded the
    control plane.
    """
    cluster = Cluster("w")
    cluster.on_removal(during, cluster.change_pool_spec, "cp", **change)
    run = cluster.run(200, scope="workers")
    if during == "w-1" or "version" in change:
        run.refused("new-run")
    assert cluster.removed[-1] == during
    cluster.run().succeeded()


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
@pytest.mark.parametrize(
    ("during", "change"),
    [
        pytest.param("cp-2", {"config": "9"}, id="cp-2-config"),
        pytest.param("w-1", {"version": NEW}, id="w-1-version"),
        pytest.param("w-3", {"config": "9"}, id="w-3-config"),
        pytest.param("cp-2", {"version": NEW}, id="cp-2-version", marks=pytest.mark.deep),
        pytest.param("w-1", {"config": "9"}, id="w-1-config", marks=pytest.mark.deep),
        pytest.param("w-3", {"version": NEW}, id="w-3-version", marks=pytest.mark.deep),
    ],
)
def test_run_with_scope_all_succeeds_if_another_control_plane_commit_arrives_during_the_rollout(during, change):
    cluster = Cluster("cp", "w")
    cluster.on_removal(during, cluster.change_pool_spec, "cp", **change)
    cluster.run().succeeded()


@pytest.mark.thorough
def test_workers_step_does_not_time_out_while_the_control_plane_is_making_progress():
    cluster = Cluster("w")
    cluster.on_removal("w-1", cluster.commit, "cp")
    for name in ("cp-4", "cp-5", "cp-6"):
        cluster.plan(name, ready=200)
    cluster.run().succeeded()


@pytest.mark.thorough
def test_twenty_commits_in_a_second_still_take_one_machine_down_at_a_time():
    cluster = Cluster("cp")
    for number in range(20):
        cluster.after(20 + number / 20, cluster.commit, "cp")
    cluster.run().succeeded()
    assert cluster.judge.peak == 1
