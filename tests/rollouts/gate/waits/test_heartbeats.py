"""Runs on a connected cluster. Times are in simulated seconds."""

from datetime import timedelta

import pytest

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from guards.simulator.controllers.health_checks import add_health_check
from tests.support.rollouts.harness import LEASE, Cluster, W, pages
from tests.support.rollouts.kubelets import Connected, lease
from tests.support.rollouts.watched import WatchedRun
from tests.support.simulator import permit_edits

pytestmark = pytest.mark.thorough
HOUR = 3600


def with_a_dead_worker(*changed: str, dead: str = "w-3", skew: int = 0) -> Connected:
    """Return a cluster in which a worker has lost power, and Cluster API does not notice for an hour."""
    cluster = Connected(*changed)
    cluster.skew[dead] = timedelta(seconds=skew)
    cluster.advance(20)
    cluster.stop_controller(HOUR)
    faults.cut_power(cluster, dead)
    return cluster


def test_heartbeats_delay_only_the_first_permit_of_a_pod_whatever_the_clocks_say():
    plain, connected = Cluster("w"), Connected("w")
    connected.skew |= {"w-3": timedelta(days=-400), "cp-1": timedelta(hours=9), "w-4": timedelta(minutes=-3)}
    for cluster in (plain, connected):
        cluster.run(scope="workers").succeeded()
    assert 0 < connected.grants[0].at - plain.grants[0].at <= 14
    assert len(connected.grants) == len(plain.grants) == 3
    for grant, before in zip(connected.grants[1:], W, strict=False):
        usual = plain.grants[W.index(before) + 1].at - plain.judge.removals[before].at
        assert grant.at - connected.judge.removals[before].at <= usual + 1


@pytest.mark.parametrize(("pool", "skew"), [("w", 86_400), ("cp", 0)])
def test_a_dead_node_that_cluster_api_does_not_report_holds_every_other_machine(pool, skew):
    cluster = with_a_dead_worker(pool, skew=skew)
    run = cluster.run(120)
    assert (run.exit, cluster.grants) == (None, [])
    assert "Node w-3 of Machine w-3 has stopped renewing its Lease" in run.logged("heartbeat")


def test_without_the_mark_the_dead_node_is_missed():
    cluster = with_a_dead_worker("w")
    cluster.marked = False
    cluster.run(60)
    assert cluster.grants[0].machines == ["w-1"]


def test_the_hold_outlasts_every_timeout_pages_and_ends_with_the_repair_once_cluster_api_is_back():
    cluster = with_a_dead_worker("w")
    cluster.after(HOUR + 60, faults.annotate_machine, cluster, "w-3", DELETE_MACHINE)
    run = cluster.run(scope="workers", repairAfter="1m", deadline="45m", pollInterval="5m")
    run.succeeded()
    assert cluster.removed == ["w-3", "w-1", "w-2"]
    assert cluster.grants[0].at > HOUR + 60
    (page,) = (each for each in pages(cluster) if "[heartbeat]" in each)
    assert "Node w-3" in page
    assert "gate open" not in page


def test_an_unused_permit_is_revoked_soon_after_a_node_dies():
    cluster = Connected("w")
    cluster.back_off()
    died = cluster.seconds + 100
    cluster.after(100, faults.cut_power, cluster, "w-3")
    cluster.run(140, scope="workers")
    (grant,) = cluster.grants
    assert died < grant.ended <= died + 16


def test_a_node_that_dies_after_the_last_replacement_withholds_success_until_it_returns():
    cluster = Connected("w", workers={"w": 1})

    def fail() -> None:
        cluster.mute.add("cp-1")
        cluster.after(900, cluster.mute.clear)
        returns.append(cluster.seconds + 900)

    returns: list[float] = []
    cluster.schedule_when(lambda: cluster.converged, fail)
    run = cluster.run(scope="workers")
    run.succeeded()
    assert returns[0] < cluster.seconds < returns[0] + 20
    assert "not finished yet: Node cp-1" in run.logged("heartbeat")


def test_a_waiting_run_does_not_end_as_converged_while_a_node_is_silent():
    cluster = Connected(workers={"w": 1})
    earlier = cluster.pool("w").template.config
    cluster.commit("w")
    cluster.advance(3)
    cluster.after(100, cluster.mute.add, "cp-1")
    cluster.after(200, cluster.change_pool_spec, "w", config=earlier)
    cluster.after(1500, cluster.mute.clear)
    run = WatchedRun(cluster, scope="workers", canary='{"": {"beforeWorkers": true}}').execute()
    run.succeeded()
    assert cluster.removed == []
    assert len(run.waits) == 1
    assert cluster.seconds > 1500


def test_the_lease_of_an_earlier_node_of_the_same_name_is_not_the_successors():
    cluster = Connected("w", workers={"w": 2})
    cluster.leases["w-3"] = lease("w-3", "2099-01-01T00:00:00.000000Z", "2099-01-01T00:00:00Z")
    cluster.mute.add("w-3")
    run = cluster.run(900, scope="workers")
    assert run.exit is None
    assert cluster.removed == ["w-1"]
    assert cluster.machine("w-3").is_serving is True


def test_unreadable_leases_hold_a_repair_and_the_last_resort_ends_the_hold():
    cluster = Connected("w", workers={"w": 2})
    cluster.readable = False
    faults.not_ready(cluster, "w-2")
    cluster.after(900, setattr, cluster, "marked", False)
    cluster.kill_at = cluster.seconds + 960
    run = cluster.run(1200, scope="workers", repairAfter="1m")
    assert (run.exit, cluster.removed) == (None, [])
    assert "cannot be read (https://workload:6443: connection refused)" in run.logged("heartbeat")
    assert "no longer connected" in run.logged("heartbeat").splitlines()[-1]
    run.stop()
    run.step("report")
    run.publish("Failed")
    cluster.run(scope="workers").succeeded()


@pytest.mark.deep
def test_a_run_gives_up_its_fleet_slot_during_a_long_hold_and_does_not_fail_if_it_cannot():
    for most in (50, 0):
        cluster = Connected("w", workers={"w": 1})
        cluster.readable = False
        cluster.after(HOUR, setattr, cluster, "readable", True)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("guards.core.rollout.rules.suspension.MAX_SUSPENSIONS", most)
            run = WatchedRun(cluster, queue=True, scope="workers", pollInterval="5m").execute()
        run.succeeded()
        assert [each.rule for each in run.suspensions] == ["heartbeat"] * bool(most)


def test_a_run_that_loses_the_api_during_a_control_plane_replacement_says_that_quorum_is_lost():
    cluster = Connected("cp", "w")
    cluster.on_removal("cp-1", cluster.after, 5, faults.cut_workload_api, cluster)
    cluster.plan("cp-4", boot=HOUR)
    run = cluster.run(controlPlaneTimeout="30m")
    assert (run.exit, cluster.removed) == (4, ["cp-1"])
    assert "etcd has probably lost quorum" in run.sentence
    assert "delete nothing" in run.sentence


def at_rest(**options) -> Connected:
    cluster = Connected(**options)
    cluster.advance(60)
    return cluster


def test_a_run_with_nothing_to_roll_converges_after_one_heartbeat_of_every_node():
    cluster = at_rest()
    began, run = cluster.seconds, cluster.run()
    assert (run.exit, run.sentence.partition(":")[0]) == (0, "converged")
    assert 0 < cluster.seconds - began <= 15


def test_a_run_with_nothing_to_roll_does_not_succeed_while_a_node_is_silent():
    cluster = at_rest()
    cluster.mute.add("w-3")
    cluster.after(900, cluster.mute.clear)
    run = cluster.run()
    run.succeeded()
    assert cluster.seconds > 960
    assert "Node w-3" in run.logged("heartbeat")


@pytest.mark.parametrize("changed", [("w",), ()], ids=["before a permit", "before success"])
def test_a_long_hold_frees_the_fleet_slot_and_pages_on_time(changed):
    cluster = at_rest(workers={"w": 1})
    cluster.commit(*changed)
    cluster.advance(3)
    cluster.mute.add("cp-1")
    cluster.after(1.5 * HOUR, cluster.mute.clear)
    run = WatchedRun(cluster, queue=True, scope="workers", pollInterval="5m").execute()
    run.succeeded()
    assert [each.rule for each in run.suspensions] == ["heartbeat"]
    assert len([each for each in pages(cluster) if "[heartbeat]" in each]) == 1


def with_a_slow_last_successor() -> Connected:
    """Return a cluster under a MachineHealthCheck, in which w-3 replaces w-1, and w-4 takes 100 s to replace w-2."""
    cluster = Connected("w", workers={"w": 2})
    cluster.plan("w-4", provision=100)
    add_health_check(cluster, "w", {"cluster.x-k8s.io/deployment-name": "w"}, 120)
    return cluster


def test_a_worker_that_dies_just_before_a_replacement_closes_is_kept_from_its_health_check():
    undisturbed = with_a_slow_last_successor()
    undisturbed.run(scope="workers").succeeded()
    cluster = with_a_slow_last_successor()
    ready_for = (undisturbed.now() - undisturbed.machine("w-4").conditions["Ready"].last_transition_at).total_seconds()
    cluster.after(undisturbed.seconds - ready_for - 20 - cluster.seconds, faults.cut_power, cluster, "w-3")
    cluster.run(HOUR, scope="workers")
    cluster.advance(HOUR)
    assert "replacements" not in permit_edits.status(cluster)
    assert cluster.removed == ["w-1", "w-2"]


def test_a_worker_that_was_only_silent_during_a_replacement_is_not_kept_afterwards():
    cluster = with_a_slow_last_successor()
    cluster.schedule_when(lambda: len(cluster.removed) == 2, lambda: cluster.mute.add("w-3"))
    cluster.after(600, cluster.mute.clear)
    cluster.run(scope="workers").succeeded()
    assert not cluster.find("Lease", LEASE).annotations.get("capi-rollout/last-copies")
