"""No commit ends a stop, whichever pool it changes. Neither does Argo's Retry."""

import json

import pytest

from guards.shared.naming import lease_name
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, NewLab
from tests.system.cluster.support.interrupted import (
    assert_commit_stays_stopped,
    commit_and_trigger,
    run_names,
    triggered_run,
)
from tests.system.cluster.support.management import Run, wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def test_stopped_workers_stay_held_through_a_scaling_and_a_new_version_of_the_control_plane(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 3}, triggered=True)
    lab.finish(triggered_run(lab))
    lab.commit(1, WEB)
    run = lab.submit("workers")
    lab.until(run, "a departure", lambda: lab.seen.departures)
    lab.cli("stop")
    run.ended()
    wait_for("the first successor", lambda: lab.available(WEB, 1))
    held = lab.machines(WEB)

    lab.change(CP, {"replicas": 5})
    print(triggered_run(lab).ended(900).message)
    wait_for("five control-plane machines", lambda: lab.available(CP, 0) == 5, 300)
    assert_commit_stays_stopped(lab, 1, CP)
    assert (lab.machines(WEB), len(lab.seen.grants)) == (held, 1)
    assert "stopped" in lab.cli("status")

    lab.commit(0, CP)
    triggered_run(lab).ended()
    lab.finish(lab.submit())
    assert lab.available(WEB, 1) == 3


def test_revert_after_a_stop_waits_for_submit(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 1}, triggered=True)
    lab.finish(triggered_run(lab))
    old = set(lab.machines(CP))
    run = commit_and_trigger(lab, 1, CP)
    lab.until(run, "a departure", lambda: lab.seen.departures)
    lab.cli("stop")
    assert run.ended().phase == "Failed"
    wait_for("the first successor", lambda: lab.available(CP, 1), 300)
    lab.assert_held()

    assert_commit_stays_stopped(lab, 0, CP)
    lab.finish(lab.submit())
    assert lab.available(CP, 0) == 3
    assert len(old & set(lab.machines(CP))) == 2


def test_terminate_stays_a_stop_after_retry_until_resubmit(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 2}, triggered=True)
    lab.finish(triggered_run(lab))
    lab.commit(1, WEB)
    run = lab.submit("workers")
    lab.until(run, "a departure", lambda: lab.seen.departures)
    lab.argo("terminate", run)
    terminated = run.ended().workflow()
    (pressed_at,) = (entry["time"] for entry in terminated["metadata"]["managedFields"] if entry["manager"] == "argo")

    def recorded_stop() -> str | None:
        annotations = lab.management.get("leases", lease_name(CLUSTER), lab.namespace)["metadata"]["annotations"]
        return json.loads(annotations["capi-rollout/request"]).get("stopped_at")

    assert wait_for("the pod to record the stop", recorded_stop) == pressed_at

    lab.argo("retry", run)
    retried = run.ended().workflow()
    assert "shutdown" not in retried["spec"]
    assert retried["status"]["startedAt"] > terminated["status"]["startedAt"]
    wait_for("the first successor", lambda: lab.available(WEB, 1))
    assert_commit_stays_stopped(lab, 1, CP)
    assert len(lab.seen.departures) == 1

    lab.commit(0, CP)
    triggered_run(lab).ended()
    earlier = run_names(lab)
    lab.argo("resubmit", run)
    (name,) = run_names(lab) - earlier
    lab.finish(Run(lab.management, name, lab.namespace))
    assert lab.available(WEB, 1) == 2
