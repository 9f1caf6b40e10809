"""Tests of Argo controller and API server outages during a rollout. They disturb every user of the test cluster."""

import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from threading import Event

import pytest

from ci.cluster import api, lifecycle, processes
from ci.cluster.settings import LOGS
from tests.system.cluster.gate.support.faults import permits_unused
from tests.system.cluster.gate.support.lab import CP, DB, WEB, Lab, NewLab, scope_of
from tests.system.cluster.stuck_machines.disturbed import kill_step
from tests.system.cluster.support.management import wait_for
from workflows.manifests.admission.validations import EXPIRED_MESSAGE

pytestmark = pytest.mark.cluster("capi")
CONTROLLERS = {CP: "cacppt", WEB: "core"}


def process(name: str) -> processes.Record:
    return next(record for record in processes.records() if record.name == name)


@contextmanager
def argo_stopped() -> Iterator[None]:
    controller = process("workflow-controller")
    processes.send(controller, signal.SIGSTOP)
    try:
        yield
    finally:
        processes.send(controller, signal.SIGCONT)


def now() -> datetime:
    return datetime.now(UTC)  # noqa: TID251 - a real cluster has real time


def was_rejected_as_expired(lab: Lab, pool: str) -> bool:
    lines = (LOGS / f"{CONTROLLERS[pool]}.log").read_text(errors="replace").splitlines()
    return any(EXPIRED_MESSAGE in line and lab.namespace in line for line in lines)


def test_permit_of_a_killed_pod_removes_nothing_after_it_has_expired(new_lab: NewLab) -> None:
    """With Argo stopped, no further pod revokes it. A worker's and a control plane's permit share the wait."""
    labs = {WEB: new_lab({CP: 1, WEB: 2}), CP: new_lab({CP: 3})}
    with ExitStack() as unused:
        runs = {}
        for pool, lab in labs.items():
            unused.enter_context(permits_unused(lab))
            lab.commit(1, pool)
            runs[pool] = lab.submit(scope_of(pool))
        for pool, lab in labs.items():
            lab.until(runs[pool], "a permit", lambda lab=lab: lab.seen.outstanding)
        pods = {pool: run.pod(scope_of(pool)) for pool, run in runs.items()}
        with argo_stopped():
            for pool, lab in labs.items():
                kill_step(lab.management, pods[pool], lab.namespace)
            killed = now()
            Event().wait(2)  # for a renewal in flight
            left = {pool: lab.seen.outstanding for pool, lab in labs.items()}
            expiry = max(datetime.fromisoformat(permit["expiresAt"]) for (permit,) in left.values())
            assert killed < expiry <= killed + timedelta(seconds=90)
            Event().wait((expiry - now()).total_seconds())
            unused.close()
            for pool, lab in labs.items():
                wait_for("the controller's attempt", lambda lab=lab, pool=pool: was_rejected_as_expired(lab, pool), 30)
                assert (lab.seen.departures, lab.seen.outstanding) == ([], left[pool])

    for pool, lab in labs.items():  # the next pod revokes the permit and grants a new one
        lab.until(runs[pool], "a departure", lambda lab=lab: lab.seen.departures)
        assert len(lab.seen.grants) > 1
        assert lab.seen.violations() == []


@pytest.mark.deep
def test_no_worker_is_removed_while_the_argo_controller_is_stopped(new_lab: NewLab) -> None:
    """The running pod finishes the control plane; the workers stay held until Argo starts the workers step."""
    lab = new_lab({CP: 3, WEB: 1})
    lab.commit(1, CP, WEB)
    run = lab.submit()
    lab.until(run, "the second replacement", lambda: lab.available(CP, 1) == 2, 300)
    pod = run.pod("control-plane")
    with argo_stopped():
        wait_for(
            "the step to end", lambda: lab.management.get("pod", pod, lab.namespace)["status"]["phase"] != "Running"
        )
        lab.assert_held(5)
        assert (lab.available(CP, 1), lab.available(WEB, 0), lab.seen.outstanding) == (3, 1, [])
    lab.finish(run)
    assert lab.seen.violations(order=(CP, WEB)) == []
    assert lab.available(WEB, 1) == 1


@pytest.mark.deep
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
