"""A run is killed, deleted, stopped or held: no machine departs without a permit, and the rollout can be finished."""

import pytest

from tests.system.cluster.gate.support.faults import deletes_failing, permits_unused
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab, NewLab, scope_of
from tests.system.cluster.stuck_machines.disturbed import kill_step
from tests.system.cluster.support.management import Run, wait_for

pytestmark = pytest.mark.cluster("capi")


def kill(lab: Lab, run: Run, step: str) -> None:
    """Kill the pod of a Workflow step, and wait until the retry pod has polled the cluster."""
    killed = run.pod(step)
    kill_step(lab.management, killed, lab.namespace)
    pod = lab.until(run, "the next attempt", lambda: (name := run.pod(step)) != killed and name, every=2)
    lab.printed(run, rf"(?s)--- {pod}\n.*\d/\d available")


@pytest.mark.deep
@pytest.mark.parametrize("pool", [CP, WEB])
def test_rollout_completes_if_the_steps_pod_is_killed_after_a_permit_is_granted_revoked_or_used(
    new_lab: NewLab, pool: str
) -> None:
    lab = new_lab({CP: 1} | {pool: 3})
    step, old = scope_of(pool), lab.machines(pool)
    lab.plan_births(pool, [{"node": "not-ready"}])
    with deletes_failing(lab):
        with permits_unused(lab):
            lab.commit(1, pool)
            run = lab.submit(step)
            lab.until(run, "a permit", lambda: lab.seen.outstanding)
            kill(lab, run, step)

            lab.annotate("machines", old[-1], "cluster.x-k8s.io/paused", "")
            lab.until(run, "the revocation", lambda: not lab.seen.outstanding)
            kill(lab, run, step)
            lab.annotate("machines", old[-1], "cluster.x-k8s.io/paused", None)
            lab.until(run, "a new permit", lambda: lab.seen.outstanding)

        lab.until(run, "the use of the permit", lambda: not lab.seen.outstanding)
        kill(lab, run, step)

    new = lab.until(run, "the replacement", lab.faulty)
    kill(lab, run, step)
    assert len(lab.seen.departures) == 1
    lab.set_node(new, None)
    lab.finish(run)
    assert lab.seen.violations() == []
    assert (lab.available(pool, 1), lab.seen.most_outstanding) == (3, 1)


def test_no_queued_run_takes_over_from_a_stopped_or_deleted_one(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2})
    with permits_unused(lab):
        lab.commit(1, WEB)
        stopped, queued = lab.submit("workers"), lab.submit("workers")
        lab.until(stopped, "a permit", lambda: lab.seen.outstanding)
        lab.cli("stop")
        deleted, refused = lab.submit("workers"), lab.submit("workers")  # these come after the stop, and must queue
        assert stopped.ended().phase == "Failed"
        assert lab.management.list("pods", lab.namespace, f"workflows.argoproj.io/workflow={queued.ended().name}") == []

        lab.until(deleted, "a permit", lambda: lab.seen.outstanding and lab.seen.status["run"].endswith(deleted.name))
        lab.argo("delete", deleted)
        wait_for("the step's revocation", lambda: not lab.seen.outstanding)
        lab.finish(refused, 3, "stopped")
    lab.assert_held()
    assert lab.seen.departures == []


@pytest.mark.deep
def test_permit_left_behind_by_a_deleted_workflow_allows_only_one_machine_removal(new_lab: NewLab) -> None:
    """The killed pod cannot revoke its permit, so until it expires it allows one removal, but no second one."""
    lab = new_lab({CP: 1, WEB: 3})
    with permits_unused(lab):
        lab.commit(1, WEB)
        run = lab.submit("workers")
        lab.until(run, "a permit", lambda: lab.seen.outstanding)
        kill_step(lab.management, run.pod("workers"), lab.namespace)
        lab.management.api.delete_all("workflows", lab.namespace, label_selector="capi-rollout/cluster")
    wait_for("the permitted replacement", lambda: lab.available(WEB, 1))
    lab.assert_held()
    assert len(lab.seen.departures) == 1

    with permits_unused(lab):  # this time the next run finds the permit unused
        run = lab.submit("workers")
        lab.until(run, "a permit", lambda: lab.seen.outstanding)
        kill_step(lab.management, run.pod("workers"), lab.namespace)
        lab.management.api.delete_all("workflows", lab.namespace, label_selector="capi-rollout/cluster")
        run = lab.submit("workers")
        lab.until(run, "the takeover", lambda: lab.seen.status["run"].endswith(run.name))
    lab.finish(run)
    assert lab.seen.violations() == []
    assert (lab.available(WEB, 1), lab.seen.most_outstanding) == (3, 1)


@pytest.mark.deep
def test_stop_command_or_hold_annotation_halts_the_rollout_and_a_new_run_finishes_it(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3})
    with permits_unused(lab):
        lab.commit(1, CP)
        run = lab.submit()
        lab.until(run, "a permit", lambda: lab.seen.outstanding)
        lab.cli("stop")
        assert run.ended().phase == "Failed"
        assert lab.seen.outstanding == []
    lab.assert_held()
    assert lab.seen.departures == []

    lab.plan_births(CP, [{"node": "not-ready"}])
    run = lab.submit()
    lab.until(run, "a departure", lambda: lab.seen.departures)
    lab.cli("stop")
    assert run.ended().phase == "Failed"
    lab.set_node(wait_for("the replacement", lab.faulty), None)
    wait_for("the replacement to be Ready", lambda: lab.available(CP, 1))
    lab.assert_held()
    assert len(lab.seen.departures) == 1

    run = lab.submit()
    lab.until(run, "a second departure", lambda: len(lab.seen.departures) == 2)
    lab.annotate("clusters", CLUSTER, "capi-rollout/hold", "storage maintenance")
    lab.finish(run, 3, "hold")
    assert (lab.available(CP, 1), lab.available(CP, 0)) == (2, 1)
    lab.assert_held()

    lab.annotate("clusters", CLUSTER, "capi-rollout/hold", None)
    lab.finish(lab.submit())
    assert lab.seen.violations() == []
    assert lab.available(CP, 1) == 3
