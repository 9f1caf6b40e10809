"""A node of a connected cluster loses power when Cluster API cannot report it. No further machine may go."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

import pytest

from tests.system.nodes.lab import Lab, Object, execute, holds, wait_for

pytestmark = pytest.mark.nodes
MARK = re.compile(r"kubectl -n \S+ annotate machines.cluster.x-k8s.io \S+ \S+/delete-machine=true")
LOST = "etcd has probably lost quorum: bring a control-plane node back, and delete nothing"


def connect(lab: Lab) -> None:
    lab.install(parameters={"repairAfter": "1m"})
    assert lab.shell("capi-rollout connect --yes").wait() == 0


def gate(lab: Lab) -> Object:
    return lab.management.get("rolloutpermits")[0].get("status", {})


def unrevoked(lab: Lab) -> set[tuple[str, str]]:
    return {(each["name"], each["grantedAt"]) for each in gate(lab).get("permits", ()) if "revokedAt" not in each}


def explained(lab: Lab) -> str:
    explanation = lab.shell("capi-rollout explain")
    explanation.wait()
    return " ".join(explanation.output.split())


@contextmanager
def without_core_controller(lab: Lab) -> Iterator[None]:
    system = replace(lab.management, namespace="capi-system")
    system("scale", "deployment/capi-controller-manager", "--replicas=0")
    try:
        wait_for("Cluster API's controller is down", lambda: not system.get("pods"))
        yield
    finally:
        system("scale", "deployment/capi-controller-manager", "--replicas=1")


def test_a_worker_that_dies_while_the_core_controller_is_down_holds_the_others_and_goes_first(lab: Lab) -> None:
    connect(lab)
    before, earlier = lab.machines("workers"), unrevoked(lab)
    dead = max(before) if max(before) != next(iter(before)) else sorted(before)[1]  # not first by name or by age
    lab.change_workers()
    wait_for(
        "the workers are outdated", lambda: not any(holds(m, "UpToDate") for m in lab.machines("workers").values())
    )
    with without_core_controller(lab):
        execute("docker", "kill", dead)
        run = lab.shell("capi-rollout submit --scope workers --watch")
        stale = f"Node {dead} of Machine {dead} has stopped renewing its Lease"
        wait_for("the run names the dead Node", lambda: stale in gate(lab).get("message", ""), 300)
        wait_for("Kubernetes reports the Node", lambda: not holds(lab.workload.get(f"node/{dead}"), "Ready"))
        assert stale in explained(lab)
        assert holds(lab.machines()[dead], "Available")
        assert unrevoked(lab) - earlier == set()
        assert run.is_running is True

    def follow_the_advice() -> list[str]:
        if not (leaving := lab.leaving()) and (mark := MARK.search(explained(lab))):
            assert lab.shell(mark[0]).wait() == 0
        return leaving

    assert wait_for("a worker is being replaced", follow_the_advice) == [dead]
    assert run.wait() == 0
    assert before.keys().isdisjoint(lab.machines())


def test_explain_says_that_quorum_is_lost_if_a_control_plane_node_dies_during_a_replacement(doomed_lab: Lab) -> None:
    lab = doomed_lab
    connect(lab)
    before = lab.machines()
    lab.change_control_plane("sleep 60")  # the successor must not join before the node dies
    lab.change_workers()
    assert lab.shell("capi-rollout submit").wait() == 0
    (first,) = wait_for("a control-plane machine has left etcd", lambda: before.keys() - lab.machines().keys())
    permitted = unrevoked(lab)
    execute("docker", "kill", next(name for name in lab.machines("cp") if name in before))
    advice = wait_for("explain reports the lost quorum", lambda: LOST in (text := explained(lab)) and text, 300)
    assert "Power on or restart a node that is down, and keep its disk" in advice
    assert not re.search("delete machine|gate open", advice.partition("Details:")[0])
    assert (before.keys() - lab.machines().keys(), lab.leaving(), unrevoked(lab) - permitted) == ({first}, [], set())
