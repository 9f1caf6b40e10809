"""Tests that a run with scope `workers` rolls out a kubeadm cluster's MachineDeployment without needing a
TalosControlPlane.
"""

from collections.abc import Iterator

import pytest

from tests.system.cluster.support.labs import labs, roll_and_submit
from tests.system.cluster.support.management import Management, Run
from tests.system.cluster.support.recording import Recording, is_ready, recording

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

NAME = "md-only"
LABS = (("kubeadm", NAME),)
Rolled = tuple[Run, Recording, set[str]]


@pytest.fixture(scope="module")
def lab(management: Management) -> Iterator[str]:
    with labs(management, *LABS):
        yield NAME


@pytest.fixture(scope="module")
def rolled(management: Management, lab: str) -> Rolled:
    """Roll out a new worker version, and return the run, the recorded Machine changes and the initial Machine UIDs."""
    with recording(management, lab) as seen:
        before = set(seen.machines)
        run = roll_and_submit(management, lab, "--scope", "workers", "--poll-interval", "10s", control_plane=False)
        run.ended(300)
    return run, seen, before


def test_the_run_succeeds_when_the_last_worker_is_ready(rolled: Rolled) -> None:
    run, seen, _ = rolled
    assert (run.phase, run.exit) == ("Succeeded", 0), run.message
    assert run.output("workers", "summary") == "workers: all 3 machines are up to date, available and stable"
    assert len(seen.machines) == 6
    assert all(is_ready(machine) for machine in seen.machines.values())


def test_run_with_scope_workers_replaces_the_workers_and_keeps_the_control_plane_machines(rolled: Rolled) -> None:
    run, seen, before = rolled
    kept = [seen.machines[uid]["metadata"]["labels"] for uid in before & set(seen.machines)]
    assert len(kept) == 3
    assert all("cluster.x-k8s.io/control-plane" in labels for labels in kept)
    assert {node["type"] for node in run.nodes("control-plane")} == {"Skipped"}


def test_at_most_one_worker_is_down_at_a_time(rolled: Rolled) -> None:
    _, seen, _ = rolled
    assert (1, 1) in seen.pairs["workers"]
    assert seen.worst("workers") == (1, 1), seen.pairs["workers"]
    assert seen.pairs["control-plane"] == [(0, 0)]


def test_finished_step_withdraws_its_estimate_so_that_argo_does_not_count_that_as_done(rolled: Rolled) -> None:
    run, _, _ = rolled
    pods = [node for step in ("preflight", "workers") for node in run.nodes(step) if node["type"] == "Pod"]
    assert {pod["progress"] for pod in pods} == {"1/1"}
