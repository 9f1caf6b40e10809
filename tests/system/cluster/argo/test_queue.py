"""Tests that Argo's mutex allows one run per cluster at a time, and that other clusters do not wait for it."""

import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.system.cluster.support.labs import labs, roll, roll_and_submit
from tests.system.cluster.support.management import HOOK, SITE, Management, Run, wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

HELD, OTHER = "a-kubeadm", "a-second"
LABS = (("kubeadm", HELD), ("kubeadm", OTHER))
WORKERS = f"cluster.x-k8s.io/deployment-name={HELD}-workers"


@pytest.fixture(scope="module", autouse=True)
def labs_of_this_module(management: Management) -> Iterator[None]:
    """Create the two workload clusters that this module's tests share."""
    with labs(management, *LABS):
        try:
            yield
        finally:
            release(management)


def release(management: Management) -> None:
    for machine in management.list("machines", labels=WORKERS):
        if HOOK in machine["metadata"].get("annotations", {}):
            management.patch("machines", machine["metadata"]["name"], {"metadata": {"annotations": {HOOK: None}}})


@pytest.fixture(scope="module")
def first(management: Management) -> Run:
    """Start a run that keeps the mutex, because a hook blocks the deletion of its first worker."""
    for machine in management.list("machines", labels=WORKERS):
        management.patch("machines", machine["metadata"]["name"], {"metadata": {"annotations": {HOOK: ""}}})
    roll(management, HELD, "v1.35.1", control_plane=False)
    run = management.submit(HELD, "--scope", "workers")
    run.pod("workers")
    return run


@pytest.fixture(scope="module")
def second(management: Management, first: Run) -> Run:
    return management.submit(HELD, "--scope", "workers")


def test_second_run_is_pending_and_its_message_names_the_mutex(second: Run, first: Run) -> None:
    waiting = f"Waiting for capi-rollout/Mutex/default/{HELD} lock. Lock status: 0/1"
    wait_for("the second run's place in the queue", lambda: second.message == waiting, 30)
    assert second.phase == "Pending"
    holding = first.workflow()["status"]["synchronization"]["mutex"]["holding"]
    assert [row["holder"] for row in holding] == [f"argo/{first.name}"]


def test_run_terminated_while_queued_is_not_reported_as_successful(management: Management, second: Run) -> None:
    """Argo marks a run terminated in the queue as Succeeded, because no step failed.

    The CLI relies on the report step, which never ran.
    """
    where = ("--site", str(SITE), "--cluster", HELD, "--cluster-namespace", "default")
    command = (sys.executable, "-m", "workflows", "submit", *where, "--scope", "workers", "--wait")
    known = {first["metadata"]["name"] for first in queued(management)}
    waiting = subprocess.Popen(command, env=management.environment, stderr=subprocess.PIPE, text=True)
    try:
        new = wait_for(
            "the third run", lambda: [n for w in queued(management) if (n := w["metadata"]["name"]) not in known]
        )
        run = Run(management, new[0])
        wait_for("its place in the queue", lambda: run.phase == "Pending", 30)
        management.run("argo", "terminate", "-n", "argo", run.name)
        _, told = waiting.communicate(timeout=60)
    finally:
        waiting.kill()
    assert waiting.returncode == 1, told
    assert "[stopped]" in told
    assert second.phase == "Pending", "the others keep their places"


def queued(management: Management) -> list[dict]:  # type: ignore[type-arg]
    return management.list("workflows", "argo", f"capi-rollout/cluster={HELD}")


@pytest.fixture(scope="module")
def other(management: Management) -> Run:
    """Start a worker rollout and its run on the second test cluster, whose mutex is free."""
    return roll_and_submit(management, OTHER, "--scope", "workers", "--poll-interval", "10s", control_plane=False)


def test_run_does_not_wait_for_the_active_run_of_a_different_cluster(first: Run, second: Run, other: Run) -> None:
    other.pod("workers")
    assert (first.phase, second.phase, other.phase) == ("Running", "Pending", "Running")


def test_queued_run_has_nothing_to_roll_out_after_the_first_run_has_finished_the_rollout(
    management: Management, first: Run, second: Run
) -> None:
    release(management)
    assert first.ended(300).exit == 0
    assert second.ended(120).exit == 0
    assert second.output("preflight", "decision") == "converged"
    assert second.workflow()["status"]["startedAt"] >= first.workflow()["status"]["finishedAt"]


def test_workers_rollout_of_a_second_cluster_completes_without_waiting_for_the_first_cluster(other: Run) -> None:
    assert (other.ended(300).exit, other.output("preflight", "decision")) == (0, "roll")
    assert {node["phase"] for node in other.nodes("workers")} == {"Succeeded"}
    assert {node["type"] for node in other.nodes("control-plane")} == {"Skipped"}
