"""`connect` deploys the node test, and `doctor` reports on it."""

import json

import pytest
import yaml

from guards.exits import Exit
from guards.shared.node_test import DAEMON_SET, NAMESPACE, POD_TESTS
from tests.support.api.faulty import reply
from tests.support.connect.clusters import item
from tests.support.connect.sites import cluster
from tests.support.talos.pki import now
from tests.workflows.connect.test_doctor import rows
from workflows.connect.objects import KINDS

pytestmark = pytest.mark.thorough

ON = {"nodeTest": True}
MIRROR = "registry.test/python:3"


def deployed(world):
    return {name: each for name, each in world.workload.all(*KINDS).items() if NAMESPACE in name}


def daemon_set(world):
    return deployed(world)[f"DaemonSet/{NAMESPACE}/{DAEMON_SET}"]


def add_node(world, name, *, ready="True", created="2026-01-01T00:00:00Z", **results):
    head = {"labels": {"kubernetes.io/os": "linux"}, "creationTimestamp": created}
    owner = {
        "ownerReferences": [{"apiVersion": "apps/v1", "kind": "DaemonSet", "name": DAEMON_SET, "controller": True}]
    }
    world.workload.put(
        item("v1", "Node", name, metadata=head, status={"conditions": [{"type": "Ready", "status": ready}]}),
        item("coordination.k8s.io/v1", "Lease", f"kube-node-lease/{name}", spec={"renewTime": now().isoformat()}),
        item("v1", "Pod", f"{NAMESPACE}/on-{name}", metadata=owner, spec={"nodeName": name}),
    )
    results = dict.fromkeys(POD_TESTS, "pass") | results
    log = "".join(f"2026-01-01T00:00:00Z {test} {result} why\n" for test, result in results.items() if result)
    world.workload.logs[f"on-{name}"] = reply(200, log.encode())


@pytest.fixture
def connected(world):
    world.configure(preconditions=ON)
    world.connect("--yes")
    return world


def test_connect_asks_only_before_it_runs_a_new_image(world):
    world.configure(preconditions=ON)
    assert world.refused()[0] == Exit.USAGE
    world.connect("--yes")
    assert world.workload.writes[0] == f"POST namespaces/{NAMESPACE}"
    assert world.connect().stdout.endswith("nothing was changed\n")

    daemon_set(world)["spec"]["template"]["spec"]["tolerations"] = []
    assert f"update DaemonSet {NAMESPACE}/{DAEMON_SET}" in world.connect().stderr

    world.configure(preconditions={"nodeTest": MIRROR})
    assert world.refused()[0] == Exit.USAGE
    world.connect("--yes")
    assert daemon_set(world)["spec"]["template"]["spec"]["containers"][0]["image"] == MIRROR


def test_reader_may_read_logs_only_in_the_tests_namespace(connected):
    asked = {"verb": "get", "group": "", "resource": "pods", "subresource": "log"}
    assert connected.workload.allows("capi-rollout-reader", asked | {"namespace": NAMESPACE})
    assert not connected.workload.allows("capi-rollout-reader", asked | {"namespace": "shop"})


@pytest.mark.deep
@pytest.mark.parametrize(
    "keys",
    [
        {"preconditions": {"nodeTest": False}},
        {"preconditions": ON, "clusters": [cluster(enforce=False)]},
    ],
)
def test_turning_it_off_is_reported_until_connect_removes_it(connected, keys):
    connected.configure(**keys)
    assert "still exists" in rows(connected, "node-test")[-1][1]
    connected.connect()
    assert deployed(connected) == {}
    assert "still exists" not in rows(connected, "node-test")[-1][1]


def test_undo_removes_the_pods_first_and_the_namespace_last(connected):
    connected.workload.writes.clear()
    connected.connect("--undo")
    assert deployed(connected) == {}
    first, *_, last = connected.workload.writes
    assert (first, last) == (f"DELETE daemonsets/{NAMESPACE}/{DAEMON_SET}", f"DELETE namespaces/{NAMESPACE}")


def test_namespace_that_is_somebody_elses_or_terminating_is_refused(world):
    world.configure(preconditions=ON)
    world.workload.put(item("v1", "Namespace", NAMESPACE))
    assert f"did not create Namespace {NAMESPACE}" in world.refused("--yes")[1]
    world.workload.put(item("v1", "Namespace", NAMESPACE, metadata={"deletionTimestamp": "2026-01-01T00:00:00Z"}))
    assert "still being deleted" in world.refused("--yes")[1]


@pytest.mark.deep
def test_printed_test_is_left_to_gitops(world):
    world.configure(preconditions=ON)
    manifests = list(yaml.safe_load_all(world.connect("--print").stdout))
    assert manifests == json.loads(world.connect("--print", "-o", "json").stdout)["items"]
    world.workload.put(*manifests)
    add_node(world, "w-1")
    world.connect("--store-only")
    assert [result for result, _ in rows(world, "node-test")] == ["good"]
    assert f"DaemonSet {NAMESPACE}/{DAEMON_SET}" in world.connect("--undo").stderr
    assert world.workload.writes == []


@pytest.mark.deep
def test_doctor_passes_a_node_test_that_is_turned_off(world):
    world.configure(preconditions={"nodeTest": False})
    assert [result for result, _ in rows(world, "node-test")] == ["good"]


@pytest.mark.deep
def test_doctor_says_if_it_is_outdated_absent_or_unreadable(connected):
    add_node(connected, "w-1")
    connected.configure(preconditions={"nodeTest": MIRROR})
    assert [result for result, _ in rows(connected, "node-test")] == ["unknown", "good"]
    del connected.workload.objects["apps", "daemonsets", NAMESPACE, DAEMON_SET]
    assert [result for result, _ in rows(connected, "node-test")] == ["bad"]
    connected.workload.refusals["GET", "daemonsets"] = 403
    assert [result for result, _ in rows(connected, "node-test")] == ["unknown"]


def test_doctor_names_each_failed_test_with_its_ready_nodes(connected):
    assert [result for result, _ in rows(connected, "node-test")] == ["unknown"]
    add_node(connected, "w-1", peers="skip")
    add_node(connected, "w-2", dns="fail")
    add_node(connected, "w-3", dns="fail")
    add_node(connected, "w-4", api=None)
    add_node(connected, "w-5", ready="Unknown", peers="fail")
    failed, missing = rows(connected, "node-test")
    assert (failed[0], missing[0]) == ("unknown", "unknown")
    assert "test dns fails: pods on w-2, w-3 " in failed[1]
    assert "no result for w-4:" in missing[1]


@pytest.mark.deep
def test_doctor_says_that_a_test_which_passes_nowhere_holds_until_it_is_waived(connected):
    add_node(connected, "w-1", peers="skip", dns="fail")
    _, (result, seen) = rows(connected, "node-test")
    assert (result, seen.endswith("Ready Node: dns")) == ("unknown", True)
    connected.configure(preconditions=ON | {"waive": [f"workload/{NAMESPACE}/dns"]})
    assert len(rows(connected, "node-test")) == 1


@pytest.mark.deep
def test_doctor_reads_only_the_newest_nodes(connected, monkeypatch):
    monkeypatch.setattr("workflows.doctor.node_tests.MAX_NODES", 1)
    add_node(connected, "new", created="2026-02-01T00:00:00Z")
    add_node(connected, "old", peers="fail")
    ((result, seen),) = rows(connected, "node-test")
    assert (result, "newest 1 of 2" in seen) == ("good", True)
