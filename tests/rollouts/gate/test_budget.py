"""Tests of how permits count against the unavailability budget, and of the health evidence that they need."""

import pytest

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import etcd_faults, faults
from guards.simulator.controllers.deployments import machine_sets_of
from guards.simulator.timing import NEVER
from tests.support.rollouts.harness import CP, Cluster, W
from tests.support.simulator import gaps, lags, permit_edits

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


@pytest.mark.parametrize("api", ["v1beta2", "v1beta1"])
def test_only_one_machine_is_down_at_a_time_when_nodes_are_slow_to_become_ready(api):
    cluster = Cluster("cp", "w", api=api)
    for name in ("cp-4", "cp-5", "cp-6", "w-4"):
        cluster.plan(name, ready=40)
    run = cluster.run()
    run.succeeded()
    assert (cluster.removed, cluster.judge.peak, len(cluster.grants)) == (CP + W, 1, 6)
    assert not run.logged("unpermitted")
    assert permit_edits.status(cluster)["run"] == "argo/run-1"


def test_worker_permit_records_the_machine_sets_uid_generation_and_minimum_replicas():
    cluster = Cluster("w")
    uid = machine_sets_of(cluster, cluster.pool("w"))[0].uid
    cluster.run(scope="workers").succeeded()
    assert [(g.entry["uid"], g.entry["generation"], g.entry["floor"]) for g in cluster.grants] == [
        (uid, 1, 2),
        (uid, 2, 1),
        (uid, 3, 0),
    ]


def test_used_permit_does_not_become_valid_again_when_its_commit_is_reverted_and_reapplied():
    cluster = Cluster("w")
    cluster.on_removal("w-1", cluster.change_pool_spec, "w", config="w-1")
    cluster.run(0.1, scope="workers")
    assert cluster.unrevoked
    permit_edits.patch(cluster, currentSets={})  # only the generation is left to reject the write
    cluster.advance(100)
    assert cluster.converged
    cluster.commit("w")
    cluster.advance(700)
    assert cluster.removed == ["w-1"]


@pytest.mark.parametrize("pool", ["cp", "w"])
def test_run_times_out_after_removing_only_one_machine_if_its_replacement_never_becomes_ready(pool):
    cluster = Cluster(pool)
    cluster.plan(f"{pool}-4", ready=NEVER)
    run = cluster.run()
    cluster.advance(700)
    assert (run.exit, cluster.removed) == (4, [f"{pool}-1"])
    assert "Brake:" not in run.sentence
    assert run.sentence[:60] in permit_edits.status(cluster)["message"]


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize(("budget", "pools"), [("1", ["a"]), ("2", ["a", "b"])])
def test_an_unused_permit_counts_as_an_unavailable_machine(budget, pools):
    cluster = Cluster(*"abc", workers=dict.fromkeys("abc", 2))
    cluster.back_off()
    cluster.run(120, scope="workers", maxConcurrentUnavailable=budget)
    assert ([grant.pool.name for grant in cluster.grants], cluster.removed) == (pools, [])


def test_the_control_plane_gets_one_permit_whatever_the_budget():
    cluster = Cluster("cp", control_planes=5)
    cluster.plan("cp-6", ready=60)
    cluster.run(maxConcurrentUnavailable="2").succeeded()
    assert cluster.judge.peak == 1


def test_run_is_refused_if_a_machine_deployment_sets_max_unavailable_to_two():
    """The controller would remove two machines in one write, which no permit may cover."""
    cluster = Cluster(workers={"w": 4})
    cluster.change_pool_spec("w", config="2", max_unavailable=2)
    cluster.advance(3)
    run = cluster.run(maxConcurrentUnavailable="2")
    assert (run.exit, cluster.grants) == (3, [])
    assert "maxUnavailable" in run.sentence


@pytest.mark.parametrize(("budget_scope", "removed"), [("scope", CP), ("cluster", ["cp-1"])])
def test_down_worker_blocks_the_control_plane_rollout_only_if_both_share_one_unavailability_budget(
    budget_scope, removed
):
    cluster = Cluster("cp")
    cluster.schedule_when(
        lambda: (m := cluster.machine("cp-4")) and m.is_reported_ready(), lambda: faults.not_ready(cluster, "w-2")
    )
    cluster.run(200, scope="control-plane", budgetScope=budget_scope)
    assert cluster.removed == removed


def stale(cluster, name):
    machine = cluster.machine(name)
    lags.hold_back(cluster, machine, 1000)
    machine.generation += 1
    cluster.touch(machine)


DOUBTS = {
    "peer-not-ready": lambda c, pool: faults.not_ready(c, f"{pool}-4"),
    "peer-without-conditions": lambda c, pool: gaps.lose(c, c.machine(f"{pool}-3"), gaps.ALL_CONDITIONS),
    "peer-stale": lambda c, pool: stale(c, f"{pool}-3"),
    "no-connection-probe": lambda c, pool: gaps.lose(c, c.cluster, "RemoteConnectionProbe"),
    "cluster-paused": lambda c, pool: faults.pause(c, "Cluster", "homelab"),
    "pool-paused": lambda c, pool: faults.pause(c, c.pool(pool).kind, pool),
    "peer-paused": lambda c, pool: faults.pause(c, "Machine", f"{pool}-3"),
}


@pytest.mark.parametrize(
    ("doubt", "pool"),
    [
        ("peer-not-ready", "cp"),
        ("peer-not-ready", "w"),
        ("peer-without-conditions", "cp"),
        ("peer-stale", "w"),
        ("no-connection-probe", "cp"),
        ("cluster-paused", "w"),
        ("pool-paused", "cp"),
        ("pool-paused", "w"),
        ("peer-paused", "w"),
        *(
            pytest.param(doubt, "w", marks=pytest.mark.deep)
            for doubt in ("peer-without-conditions", "no-connection-probe")
        ),
        *(
            pytest.param(doubt, "cp", marks=pytest.mark.deep)
            for doubt in ("peer-stale", "cluster-paused", "peer-paused")
        ),
    ],
)
def test_no_permit_is_granted_while_health_is_uncertain_or_something_is_paused(doubt, pool):
    cluster = Cluster(pool)
    cluster.schedule_when(
        lambda: (m := cluster.machine(f"{pool}-4")) and m.is_reported_ready(),
        lambda: cluster.after(2, DOUBTS[doubt], cluster, pool),
    )
    cluster.run(200)
    assert len(cluster.grants) == 1


def test_unhealthy_etcd_blocks_the_control_plane_rollout_although_all_machines_are_ready():
    cluster = Cluster("cp")
    cluster.schedule_when(
        lambda: (m := cluster.machine("cp-4")) and m.is_reported_ready(), lambda: etcd_faults.stop_etcd(cluster, "cp-3")
    )
    cluster.run(120)
    assert len(cluster.grants) == 1


def test_ready_machine_annotated_as_leaving_etcd_blocks_further_permits_until_it_is_deleted():
    cluster = Cluster("cp")
    cluster.machine("cp-1").delete_fails = True
    cluster.on_removal("cp-1", faults.annotate_machine, cluster, "cp-2", DELETE_MACHINE)
    cluster.run()
    cluster.run(200, acknowledge="true")
    assert cluster.machine("cp-1").is_reported_ready()
    assert {grant.entry["name"] for grant in cluster.grants} == {"cp-1"}


def test_run_times_out_if_a_machine_left_etcd_but_was_not_deleted_even_after_the_commit_is_reverted():
    cluster = Cluster("cp", "w")
    cluster.machine("cp-1").delete_fails = True
    cluster.on_removal("cp-1", cluster.change_pool_spec, "cp", config="1")
    run = cluster.run()
    assert (run.exit, cluster.removed) == (4, ["cp-1"])
    assert "cp-1" in run.sentence


def test_rollout_completes_if_the_provider_fails_to_delete_a_machine_at_first_and_later_succeeds():
    cluster = Cluster("cp")
    cluster.machine("cp-1").delete_fails = True
    cluster.after(120, setattr, cluster.machine("cp-1"), "delete_fails", False)
    run = cluster.run()
    run.succeeded()
    assert not run.logged("unpermitted")


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("pool", ["cp", "w"])
def test_next_permit_is_granted_five_seconds_after_the_replacement_becomes_ready(pool):
    cluster = Cluster(pool)
    cluster.run().succeeded()
    for grant, name in zip(cluster.grants[1:], (f"{pool}-4", f"{pool}-5"), strict=True):
        ready = (cluster.machine(name).conditions["Ready"].last_transition_at - cluster.engine.start).total_seconds()
        assert int(ready) + 5 <= grant.at <= ready + 7


@pytest.mark.poll_lag(0)
def test_next_machine_deployment_waits_for_the_min_ready_seconds_of_the_previous_one():
    cluster = Cluster("a", "b", workers={"a": 1, "b": 1})
    cluster.change_pool_spec("a", min_ready=90)
    cluster.run(scope="workers").succeeded()
    assert cluster.grants[1].at - cluster.grants[0].at > 90
