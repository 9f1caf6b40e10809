"""Tests of permits that a controller has not used yet: controller back-off, revocation, and
takeover by the next run.
"""

import pytest

from guards.kube.errors import Unreachable
from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.support.driver import Killed
from tests.support.rollouts.harness import Cluster, Run
from tests.support.simulator import extra_faults, gaps

pytestmark = pytest.mark.thorough


@pytest.fixture
def cluster():
    """Return a cluster whose outdated deployments `a` and `b` back off, so permits stay unused; `c` is up to date."""
    cluster = Cluster("a", "b", workers={"a": 2, "b": 1, "c": 1})
    cluster.back_off()
    return cluster


def test_run_logs_a_command_that_forces_a_retry_while_it_waits_for_a_controller_in_back_off(cluster):
    run = cluster.run(scope="workers", workersTimeout="2m")
    run.succeeded()
    assert "annotate machinedeployments.cluster.x-k8s.io a capi-rollout/nudge=" in run.logged("back-off")


def test_run_succeeds_even_if_a_controller_backs_off_for_longer_than_the_configured_sync_period(cluster):
    run = cluster.run(scope="workers", workersTimeout="2m", syncPeriod="1s")
    run.succeeded()
    assert "the cause is unknown" in run.logged("unused-permit")


def test_run_times_out_if_the_controller_never_uses_its_permit(cluster):
    cluster.pool("a").retry_at_second = NEVER
    assert cluster.run(scope="workers", workersTimeout="2m").exit == 4
    (grant,) = cluster.grants
    assert 17 * 60 <= grant.ended - grant.at <= 20 * 60


REASONS = {
    "bystander": lambda c: faults.not_ready(c, "c-1"),
    "control-plane-failure": lambda c: faults.not_ready(c, "cp-2"),
    "control-plane-commit": lambda c: c.commit("cp"),
    "hold": Cluster.hold,
    "pause": lambda c: faults.pause(c, "MachineDeployment", "a"),
    "revert": lambda c: c.change_pool_spec("a", config="a-1"),
    "no-connection-probe": lambda c: gaps.lose(c, c.cluster, "RemoteConnectionProbe"),
}


@pytest.mark.parametrize("reason", REASONS)
def test_unused_permit_is_revoked_within_seconds_of_a_machine_failure_a_pause_or_a_new_commit(cluster, reason):
    cluster.after(60, REASONS[reason], cluster)
    cluster.run(90, scope="workers")
    assert 60 <= cluster.grants[0].ended - cluster.grants[0].at <= 63


def test_permit_is_revoked_during_a_workload_api_outage(cluster):
    cluster.after(10, faults.cut_workload_api, cluster)
    cluster.run(500, scope="workers")
    (grant,) = cluster.grants
    assert grant.ended - grant.at <= 10 + faults.PROBE_GRACE_SECONDS + 3


def test_every_write_that_grants_a_permit_also_stores_the_machines_replacement_record(cluster):
    recorded = []

    def note(body, send):
        status = body.get("status", {})
        if any("revokedAt" not in each for each in status.get("permits", [])):
            recorded.append(list(status.get("replacements", {})))
        return send()

    cluster.around_write = note
    cluster.after(20, faults.not_ready, cluster, "c-1")
    cluster.after(90, extra_faults.recover, cluster, "c-1")
    cluster.run(150, scope="workers")
    assert len(cluster.grants) == 2
    assert recorded == [["a-1"]] * len(recorded) != []


def test_revoked_permit_counts_against_the_budget_during_the_grace_period(cluster):
    first = cluster.run(10, scope="workers")
    first.fail_pod()
    first.step("report")
    first.publish("Failed")
    cluster.run(120, scope="workers", workerOrder="b", acknowledge="true")
    revoked, following = cluster.grants
    assert following.pool.name == "b"
    assert following.at - revoked.ended >= 79


def test_rollout_stays_within_the_budget_if_a_controller_uses_a_permit_just_after_its_revocation(cluster):
    cluster.after(59, setattr, cluster.admission, "cache_lag_seconds", 20)
    cluster.after(60, faults.not_ready, cluster, "c-1")
    cluster.after(63, extra_faults.recover, cluster, "c-1")
    cluster.after(70, cluster.trigger_reconcile, "a")
    run = cluster.run(scope="workers")
    run.succeeded()
    assert 0 < cluster.judge.removals["a-1"].at - cluster.grants[0].ended < 20
    assert (cluster.judge.peak, run.logged("unpermitted")) == (1, "")


def test_step_that_times_out_revokes_its_permit_itself_before_the_exit_handler_runs(cluster):
    cluster.pool("a").retry_at_second = NEVER
    assert Run(cluster, scope="workers").step("workers").exit == 4
    assert (len(cluster.grants), cluster.unrevoked) == (1, [])


def test_run_that_fails_on_an_api_error_revokes_its_permit(cluster):
    cluster.after(20, cluster.revoked_permissions.update, {("list", "machines"), ("get", "machines")})
    assert cluster.run(scope="workers").exit == 77
    assert (len(cluster.grants), cluster.unrevoked) == (1, [])


@pytest.mark.parametrize("failures", [0, 2])
def test_exit_handler_revokes_the_permit_of_a_killed_step(cluster, failures):
    run = cluster.run(10, scope="workers")
    assert cluster.unrevoked
    errors = [Unreachable("connection reset")] * failures

    def flaky(body, send):
        if errors and body["kind"] == "RolloutPermit":
            raise errors.pop()
        return send()

    cluster.around_write = flaky
    run.fail_pod()
    run.step("report")
    cluster.advance(700)
    assert cluster.removed == []


@pytest.mark.parametrize("order", ["a,b", "b,a"])
def test_next_run_takes_over_the_rollout_safely_after_the_running_workflow_is_deleted(cluster, order):
    cluster.drop_workflow(cluster.run(10, scope="workers").name)
    died = cluster.seconds
    run = cluster.run(scope="workers", workerOrder=order, acknowledge="true")
    run.succeeded()
    assert (
        min(r.written_at_second for r in cluster.admission.permit_revisions if r.status.get("run") == "argo/run-2")
        >= died + 60
    )
    assert (cluster.judge.peak, run.logged("unpermitted")) == (1, "")


def test_next_run_revokes_a_leftover_worker_permit_if_the_control_plane_must_go_first(cluster):
    cluster.drop_workflow(cluster.run(10, scope="workers").name)
    cluster.commit("cp")
    cluster.plan("cp-4", ready=NEVER)
    cluster.run(700, acknowledge="true", controlPlaneTimeout="20m")
    assert cluster.removed == ["cp-1"]


@pytest.mark.parametrize("outcome", ["converged", "refused"])
def test_run_that_ends_in_preflight_revokes_a_permit_left_by_an_earlier_run(cluster, outcome):
    cluster.drop_workflow(cluster.run(10, scope="workers").name)
    if outcome == "converged":
        cluster.change_pool_spec("a", config="a-1")
        cluster.change_pool_spec("b", config="b-1")
    else:
        faults.not_ready(cluster, "c-1")
    cluster.advance(120)
    cluster.run(acknowledge="true")
    cluster.commit("a")
    cluster.advance(700)
    assert cluster.removed == []


@pytest.mark.parametrize("pool", ["cp", "w"])
def test_hold_annotation_stops_the_rollout_after_the_current_machine_is_replaced(pool):
    cluster = Cluster(pool)
    cluster.on_removal(f"{pool}-1", cluster.hold)
    cluster.run().refused("hold")
    assert cluster.removed == [f"{pool}-1"]
    assert cluster.machine(f"{pool}-4").is_serving is True
    cluster.cluster.annotations.clear()
    cluster.touch(cluster.cluster)
    cluster.run().succeeded()


@pytest.mark.parametrize(
    "waiting_for",
    [
        "controller",
        pytest.param("node", marks=pytest.mark.deep),
        pytest.param("admission-cache", marks=pytest.mark.deep),
        pytest.param("bystander", marks=pytest.mark.deep),
    ],
)
def test_waiting_run_makes_at_most_15_api_requests_a_minute_and_4_more_to_renew_a_permit(cluster, waiting_for):
    if waiting_for in ("node", "admission-cache"):
        cluster.after(5, cluster.trigger_reconcile, "a")
    if waiting_for == "node":
        cluster.plan("a-3", boot=NEVER)
    if waiting_for == "admission-cache":
        cluster.after(1, lambda: setattr(cluster.admission, "frozen_revision", cluster.admission.cached_revision))
    if waiting_for == "bystander":
        cluster.after(5, faults.not_ready, cluster, "c-1")
    counts = []
    for seconds in (90, 570):
        cluster.after(seconds, lambda: counts.append(cluster.request_count))
    cluster.run(571, scope="workers", workersTimeout="60m")
    assert (counts[1] - counts[0]) / 8 <= (19 if waiting_for == "controller" else 15)


@pytest.mark.usefixtures("watched_failures")
def test_permit_for_a_broken_machine_is_revoked_when_it_recovers():
    cluster = Cluster("cp", "w")
    cluster.plan("cp-4", ready=NEVER)
    faults.not_ready(cluster, "w-3")
    cluster.back_off()
    cluster.after(60, extra_faults.recover, cluster, "w-3")
    cluster.run(70)
    (grant,) = (grant for grant in cluster.grants if grant.pool.name == "w")
    assert grant.ended <= 1810 + 61


@pytest.mark.usefixtures("watched_failures")
def test_healthy_worker_annotated_for_deletion_is_not_removed_under_the_permit_of_a_broken_worker():
    cluster = Cluster("w")
    faults.not_ready(cluster, "w-3")
    cluster.back_off()
    cluster.after(60, faults.annotate_machine, cluster, "w-1", DELETE_MACHINE)
    cluster.run(700, scope="workers")
    assert (len(cluster.grants), cluster.removed) == (1, [])


def test_scale_down_permit_is_revoked_when_the_pool_is_scaled_back_up():
    cluster = Cluster("w", workers={"w": 5})
    cluster.scale("w", 3)
    cluster.back_off()
    cluster.after(60, cluster.scale, "w", 5)
    cluster.run(scope="workers").succeeded()
    assert (cluster.grants[0].entry["floor"], cluster.judge.peak) == (2, 1)
    assert cluster.grants[0].ended <= 1810 + 61


def test_pod_restart_does_not_extend_how_long_the_run_waits_for_a_controller_to_use_its_permit(cluster):
    def kill():
        raise Killed

    cluster.pool("a").retry_at_second = NEVER
    cluster.after(900, kill)
    assert cluster.run(21 * 60, scope="workers", workersTimeout="2m").exit == 4


def test_permit_is_revoked_promptly_even_if_another_machine_is_updated_every_second(cluster):
    """Watch events of an unrelated Machine use up the run's API rate limit; the permit must still
    be revoked promptly.
    """
    for second in range(5, 120):
        cluster.after(second, faults.annotate_machine, cluster, "c-1", "example.com/heartbeat", str(second))
    cluster.after(100, faults.not_ready, cluster, "c-1")
    cluster.run(150, scope="workers")
    assert cluster.grants[0].ended <= 1810 + 110
