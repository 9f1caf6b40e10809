"""Tests of Argo controller and API server outages during a rollout. They disturb every user of the test cluster."""

import signal

import pytest

from ci.cluster import api, lifecycle, processes
from tests.cluster.gate.lab import CP, DB, WEB, NewLab
from tests.cluster.management import wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def process(name: str) -> processes.Record:
    return next(record for record in processes.records() if record.name == name)


def test_no_worker_is_removed_while_the_argo_controller_is_stopped(new_lab: NewLab) -> None:
    """The running pod finishes the control plane; the workers stay held until Argo starts the workers step."""
    lab = new_lab({CP: 3, WEB: 1})
    lab.commit(1, CP, WEB)
    run = lab.submit()
    lab.until(run, "the second replacement", lambda: lab.available(CP, 1) == 2, 300)
    pod, controller = run.pod("control-plane"), process("workflow-controller")
    processes.send(controller, signal.SIGSTOP)
    try:
        wait_for(
            "the step to end", lambda: lab.management.get("pod", pod, lab.namespace)["status"]["phase"] != "Running"
        )
        lab.assert_held(5)
        assert (lab.available(CP, 1), lab.available(WEB, 0), lab.seen.outstanding) == (3, 1, [])
    finally:
        processes.send(controller, signal.SIGCONT)
    lab.finish(run)
    assert lab.seen.violations(order=(CP, WEB)) == []
    assert lab.available(WEB, 1) == 1


def test_rollout_stays_gated_and_completes_across_an_api_server_restart(new_lab: NewLab) -> None:
    """The control-plane and MachineDeployment controllers retry rejected writes while the API server's admission caches
    are empty.
    """
    lab = new_lab({CP: 3, DB: 1})
    lab.commit(1, CP, DB)
    run = lab.submit()
    lab.until(run, "the first replacement", lambda: len(lab.seen.departures) == 1 and lab.available(CP, 1))
    with lifecycle.alone():
        processes.stop(process("kube-apiserver"), grace=2)
        processes.run(api.apiserver())
    lab.wake_controllers()
    lab.finish(run)
    assert lab.seen.violations(order=(CP, DB)) == []
    assert (lab.available(CP, 1), lab.available(DB, 1)) == (3, 1)
