"""A PodDisruptionBudget blocks the drain of a worker, until the application gets a second replica."""

import threading
from collections.abc import Iterator
from contextlib import closing

import pytest

from tests.system.nodes.client import Gauge, Server
from tests.system.nodes.lab import Lab, holds, wait_for
from tests.system.nodes.observation import observed

pytestmark = pytest.mark.nodes
BLOCKED = 90
"""Seconds for which the drain stays blocked: longer than a replacement takes."""


@pytest.fixture
def application(lab: Lab) -> Iterator[None]:
    lab.workload("create", "deployment", "app", f"--image={lab.etcd_image()}", "--", "etcd")
    lab.workload("create", "poddisruptionbudget", "keep-one", "--selector=app=app", "--min-available=1")
    lab.workload("rollout", "status", "deployment/app", "--timeout=180s")
    yield
    lab.workload("delete", "deployment/app", "poddisruptionbudget/keep-one")


def ready_pods(api: Server) -> int:
    pods = api.call("/api/v1/namespaces/default/pods?labelSelector=app=app")["items"]
    return sum(holds(each, "Ready") and "deletionTimestamp" not in each["metadata"] for each in pods)


@pytest.mark.usefixtures("application")
def test_rollout_waits_while_pod_disruption_budget_blocks_a_drain_and_then_finishes(lab: Lab) -> None:
    lab.install()
    before = lab.machines("workers")
    (pod,) = lab.workload.get("pods", "-l", "app=app")
    node = pod["spec"]["nodeName"]
    with closing(Server(lab.api_address, lab.api_tls())) as api, Gauge(lambda: ready_pods(api)) as pods:
        with observed(lab) as figures:
            lab.change_workers()
            run = lab.shell("capi-rollout submit --scope workers --watch")
            wait_for("the pod's Node is being drained", lambda: node in lab.leaving())
            machines = lab.machines().keys()
            threading.Event().wait(BLOCKED)
            assert lab.machines().keys() == machines
            assert lab.leaving() == [node]
            assert run.is_running is True
            explanation = lab.shell("capi-rollout explain")
            explanation.wait()
            lab.workload("scale", "deployment/app", "--replicas=2")
            assert run.wait() == 0
        assert figures["fewest nodes"] == 5
    assert before.keys().isdisjoint(lab.machines())
    assert min(pods.samples) == 1
    for output in (run.output, explanation.output):
        assert pod["metadata"]["name"] in output
        assert "keep-one" in output
