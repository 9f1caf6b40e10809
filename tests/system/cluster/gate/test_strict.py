"""Tests of `protect: true` with the real controllers."""

import json

import pytest

from tests.system.cluster.gate import test_protection
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab, NewLab
from tests.system.cluster.gate.support.layout import Layout
from tests.system.cluster.gate.test_protection import accept, rejection
from tests.system.cluster.support.management import Object, wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

settings = test_protection.settings
SOAK = 45
STRICT = {"protect": "strict", "soak": f"{SOAK}s"}


def left(lab: Lab) -> str:
    return lab.kubectl("get", f"clusters,{lab.control_planes},machinedeployments,machinesets,machines", "-o", "name")


def test_quick_scale_downs_do_not_add_up_and_runs_take_the_workers_one_by_one(
    new_lab: NewLab, settings: Object
) -> None:
    lab = new_lab({CP: 3, WEB: 3}, settings=settings | STRICT)
    scale = "scale", "machinedeployment", WEB
    accept(lab, *scale, "--replicas=2")
    lab.assert_held(20)
    assert "has 3 machines, and scaling it to 1" in rejection(lab, *scale, "--replicas=1")
    rejection(lab, "patch", "machinedeployment", WEB, "--type=merge", "-p", '{"spec":{"replicas":0}}')
    assert lab.seen.departures == []
    assert "--scope workers" in lab.cli("status")

    for replicas in (2, 1, 0):
        accept(lab, *scale, f"--replicas={replicas}")
        lab.finish(lab.submit("workers"))
        assert len(lab.machines(WEB)) == replicas
    first, second, third = lab.seen.departures
    assert [each.authority for each in lab.seen.departures] == ["permit"] * 3
    assert min(second.at - first.at, third.at - second.at) >= SOAK


def test_scale_downs_of_a_topology_do_not_add_up(new_lab: NewLab, settings: Object) -> None:
    lab = new_lab({CP: 3, WEB: 2}, layout=Layout("kubeadm", cluster_class=True), settings=settings | STRICT)

    def scale(replicas: int) -> None:
        change = {"op": "replace", "path": "/spec/topology/workers/machineDeployments/0/replicas", "value": replicas}
        accept(lab, "patch", "cluster", CLUSTER, "--type=json", "-p", json.dumps([change]))

    def replicas() -> int:
        (pool,) = lab.management.list("machinedeployments", lab.namespace)
        return int(pool["spec"]["replicas"])

    scale(1)
    wait_for("the first step", lambda: replicas() == 1, 60, 1)
    scale(0)
    wait_for("the rejection", lambda: "protect: true" in lab.kubectl("get", "cluster", CLUSTER, "-o", "json"), 60, 1)
    lab.assert_held(10)
    assert (replicas(), lab.seen.departures) == (1, [])

    lab.finish(lab.submit("workers"))
    first, second = lab.seen.departures
    assert first.authority == "permit"
    assert second.authority == "permit"
    assert second.at - first.at >= SOAK


def test_pruned_cluster_and_namespace_stay_until_the_printed_commands_are_run(
    new_lab: NewLab, settings: Object
) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings=settings | STRICT)
    namespace = "delete", "namespace", lab.namespace, "--wait=false"
    assert f"delete clusters.cluster.x-k8s.io {CLUSTER}" in rejection(lab, *namespace)
    prune = "delete", "cluster", CLUSTER, "--wait=false"
    message = rejection(lab, *prune)
    lab.assert_held(5)

    lab.execute(message.partition("To allow it: ")[2])
    accept(lab, *prune)
    wait_for("the Cluster and its pools to be deleted", lambda: not left(lab), 150, 2)
    accept(lab, *namespace, "--dry-run=server")
