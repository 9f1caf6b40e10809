"""Tests that only the active run holding the Lease grants permits, using compare-and-swap and after relisting the
cluster's objects.
"""

import pytest

from guards.kube.errors import Unreachable
from guards.simulator import faults
from tests.support.driver import Killed
from tests.support.rollouts.harness import CP, LEASE, Cluster, Run, W
from tests.support.simulator import extra_faults, permit_edits


def grants_something(body):
    return any("revokedAt" not in entry for entry in body.get("status", {}).get("permits") or [])


@pytest.mark.thorough
def test_preflight_writes_only_the_mark_of_the_lease_to_the_rollout_permit():
    cluster = Cluster("cp", "w")
    assert Run(cluster).step("preflight").decision == "roll"
    assert permit_edits.status(cluster) == {"hadLease": True}


@pytest.mark.thorough
@pytest.mark.parametrize("parameters", [{"workflowUid": ""}, {"enforce": "false"}], ids=["no-workflow", "watch-mode"])
def test_step_without_a_workflow_or_in_watch_mode_grants_no_permit(parameters):
    cluster = Cluster("cp")
    assert Run(cluster, **parameters).step("control-plane").exit != 0
    assert permit_edits.status(cluster) == {}


@pytest.mark.thorough
def test_a_lost_pod_stops_the_rollout_after_the_current_machine():
    cluster = Cluster("cp", "w")
    cluster.run(8)
    cluster.advance(1300)
    assert cluster.removed == ["cp-1"]


FENCES = {
    "lease-taken": lambda c, run: faults.edit_lease(c, LEASE, holderIdentity="argo/other/other"),
    "lease-deleted": lambda c, run: extra_faults.drop_lease(c, LEASE),
    "workflow-stopped": lambda c, run: run.stop(),
    "workflow-failed": lambda c, run: run.publish("Failed"),
    "workflow-deleted": lambda c, run: c.drop_workflow(run.name),
    "workflow-recreated": lambda c, run: c.put_workflow(run.name, "other", nodes=run.nodes),
    "zombie-pod": lambda c, run: run.fail_pod(),
}


@pytest.mark.thorough
@pytest.mark.parametrize("fence", FENCES)
def test_pod_grants_no_permit_once_its_lease_is_lost_or_its_workflow_is_no_longer_running(fence):
    cluster = Cluster("cp")
    run = Run(cluster)
    cluster.schedule_when(
        lambda: (m := cluster.machine("cp-4")) and m.is_reported_ready(),
        lambda: cluster.after(3.5, FENCES[fence], cluster, run),
    )
    assert run.step("control-plane").exit != 0
    assert len(cluster.grants) == 1


@pytest.mark.thorough
def test_second_run_is_refused_and_leaves_the_first_runs_permit_unchanged():
    cluster = Cluster("w")
    cluster.back_off()
    cluster.run(10, scope="workers")
    before = permit_edits.status(cluster)
    assert cluster.run(scope="workers").exit == 3
    assert cluster.unrevoked
    assert permit_edits.status(cluster) == before


@pytest.mark.thorough
def test_exiting_pod_does_not_overwrite_the_rollout_permit_if_another_run_has_taken_the_lease():
    cluster = Cluster("w")
    cluster.back_off()
    cluster.after(20, faults.edit_lease, cluster, LEASE, holderIdentity="argo/other/other")
    cluster.after(20, permit_edits.patch, cluster, run="argo/other")
    cluster.after(21, cluster.hold)
    cluster.run(200, scope="workers")
    assert permit_edits.status(cluster)["run"] == "argo/other"
    assert cluster.unrevoked


@pytest.mark.thorough
@pytest.mark.parametrize("fence", ["lease-taken", "lease-deleted"])
def test_a_run_that_lost_the_lease_revokes_its_own_permit(fence):
    cluster = Cluster("w")
    cluster.back_off()
    cluster.after(20, FENCES[fence], cluster, None)
    assert cluster.run(200, scope="workers").exit == 3
    assert len(cluster.grants) == 1
    assert not cluster.unrevoked


@pytest.mark.thorough
def test_delayed_write_cannot_grant_a_permit_after_the_exit_handler_has_run():
    cluster = Cluster("cp")
    run = Run(cluster)

    def delay(body, send):
        if grants_something(body):
            cluster.around_write = lambda body, send: send()
            run.fail_pod()
            run.step("report")
            run.publish("Failed")
        return send()

    cluster.around_write = delay
    run.step("control-plane")
    assert cluster.grants == []


@pytest.mark.thorough
def test_granting_a_permit_does_not_overwrite_an_override_that_was_added_at_the_same_time():
    cluster = Cluster("cp")
    history = [{"action": "open", "target": "Machine/x", "by": "alice", "reason": "r", "at": "2026-01-05T00:00:00Z"}]

    def race(body, send):
        if grants_something(body):
            cluster.around_write = lambda body, send: send()
            permit_edits.override(cluster, "MachineDeployment/w")
            permit_edits.patch(cluster, overrideHistory=history)
        return send()

    cluster.around_write = race
    cluster.run().succeeded()
    status = permit_edits.status(cluster)
    assert (list(status["overrides"]), status["overrideHistory"]) == (["MachineDeployment/w"], history)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "change",
    [Cluster.hold, lambda c: c.commit("cp"), lambda c: faults.not_ready(c, "w-4")],
    ids=["hold", "commit", "failure"],
)
def test_run_relists_objects_before_granting_a_permit_and_sees_changes_that_watches_missed(change):
    cluster = Cluster("w")

    def unseen():
        cluster.silent_watches = True
        change(cluster)

    cluster.schedule_when(
        lambda: (m := cluster.machine("w-4")) and m.is_reported_ready(),
        lambda: cluster.after(0.1, setattr, cluster, "silent_watches", True),
    )
    cluster.schedule_when(lambda: cluster.silent_watches, lambda: cluster.after(3, unseen))
    cluster.run(120, scope="workers")
    assert len(cluster.grants) == 1


@pytest.mark.thorough
def test_no_permit_is_granted_after_a_management_cluster_restore():
    cluster = Cluster("cp")
    cluster.on_removal(
        "cp-1", setattr, cluster, "simulated_restore_evidence", "Machines went back to resourceVersion 7"
    )
    cluster.run(120)
    assert len(cluster.grants) == 1


def interrupted(kind, number, error, *, applied):
    """Run a rollout in which write `number` to the Lease or RolloutPermit (`kind`) fails, and assert that it still
    succeeds.

    Return whether the run made that many writes.
    """
    cluster = Cluster("cp", "w", workers={"w": 2})
    writes = []

    def fail(body, send):
        writes.append(body["kind"])
        if body["kind"] != kind or writes.count(kind) != number:
            return send()
        if applied:
            send()
        raise error(f"write {number}")

    cluster.around_write = fail
    run = cluster.run()
    run.succeeded()
    assert (cluster.removed, cluster.judge.peak, run.logged("unpermitted")) == (CP + W[:2], 1, ""), number
    return writes.count(kind) >= number


@pytest.mark.thorough
@pytest.mark.parametrize("error", [Killed, Unreachable])
def test_rollout_succeeds_if_the_response_to_the_first_permit_write_is_lost(error):
    assert interrupted("RolloutPermit", 1, error, applied=True)


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ["RolloutPermit", pytest.param("Lease", marks=pytest.mark.deep)])
@pytest.mark.parametrize(
    ("error", "applied"),
    [
        pytest.param(Killed, False, id="Killed-before"),
        pytest.param(Unreachable, True, id="Unreachable-after"),
        pytest.param(Killed, True, id="Killed-after", marks=pytest.mark.deep),
        pytest.param(Unreachable, False, id="Unreachable-before", marks=pytest.mark.deep),
    ],
)
def test_rollout_survives_a_failure_at_each_lease_or_permit_write(kind, error, applied):
    number = 1
    while interrupted(kind, number, error, applied=applied):
        number += 1
    assert number > 5
