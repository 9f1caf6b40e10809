"""A successor must offer what its predecessor offered, and what the pods and volumes of the whole cluster need."""

from dataclasses import replace

import pytest

from guards.core.workloads import BaselineComparison, WorkloadQueries
from guards.kube.errors import Forbidden, NotServed
from guards.shared.naming import RUN_CORDON_ANNOTATION
from guards.shared.preconditions import validate_waiver
from guards.storage.unguarded.policy import VolumePolicy
from guards.workloads.baseline import read_node_baseline
from guards.workloads.comparison import find_regressions
from guards.workloads.reader import WorkloadReader
from tests.guards.workloads.test_workload_monitor import Watched
from tests.guards.workloads.test_workload_requests import RecordedListing
from tests.support.applications import (
    AFTER,
    BEFORE,
    NEW,
    OLD,
    OTHER,
    affinity,
    app,
    baseline,
    compare,
    finished,
    losses,
    pending,
    requesting,
    term,
    up,
)
from tests.support.workloads import HOSTNAME, Listing, node

GPU, CSI, DRA = "nvidia.com/gpu", "rbd.csi.ceph.com", "gpu.nvidia.com"
SSD = {"nodeSelector": {"disk": "ssd"}}
MOUNTS = {"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]}


def cordoned(name, *, by_a_run=False):
    taints = [{"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}]
    item = node(name) | {"spec": {"unschedulable": True, "taints": taints}}
    item["metadata"]["annotations"] = {RUN_CORDON_ANNOTATION: "rollout-x7k2p"} if by_a_run else {}
    return item


def csi_node(name, *drivers):
    entries = [{"name": driver, "nodeID": f"id-of-{name}"} for driver in drivers]
    return {"kind": "CSINode", "metadata": {"name": name}, "spec": {"drivers": entries or None}}


def resource_slice(name, *devices):
    spec = {"nodeName": name, "driver": DRA, "devices": [{"name": device} for device in devices]}
    return {"kind": "ResourceSlice", "metadata": {"name": f"{name}-{DRA}-x2"}, "spec": spec}


def volume(*expressions, phase="Bound"):
    spec = {"csi": {"driver": CSI}, "claimRef": {"namespace": "shop", "name": "data"}}
    if expressions:
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [{"matchExpressions": list(expressions)}]}}
    metadata = {"name": "pv-1", "uid": "pv-1"}
    return {"kind": "PersistentVolume", "metadata": metadata, "spec": spec, "status": {"phase": phase}}


DEVICE_CLAIM = {
    "kind": "ResourceClaim",
    "metadata": {"namespace": "shop", "name": "gpu"},
    "status": {"allocation": {"devices": {"results": [{"driver": DRA, "pool": OTHER, "device": "gpu-0"}]}}},
}


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (node(OLD), cordoned(NEW), ["cordon"]),
        (cordoned(OLD, by_a_run=True), cordoned(NEW), ["cordon"]),
        (cordoned(OLD), cordoned(NEW), []),
        (cordoned(OLD), node(NEW), []),
        (node(OLD), cordoned(OLD, by_a_run=True), []),
        (node(OLD), cordoned(OLD), ["cordon"]),
    ],
    ids=["new", "old one drained by a run", "both", "lifted", "in place, ours", "in place, somebody else's"],
)
def test_only_a_new_cordon_of_somebody_else_holds(old, new, expected):
    assert losses([], [], old, new) == expected


def test_cordon_comes_with_the_command_that_lifts_it():
    (regression,) = compare([], [], new=cordoned(NEW))
    assert regression.remedies[-1].command == f"kubectl uncordon {NEW}"


@pytest.mark.parametrize(
    ("key", "holds"),
    [("disk-pressure", False), ("network-unavailable", True), ("not-ready", False), ("unreachable", False)],
)
def test_taint_of_kubernetes_holds_unless_it_repeats_what_the_machine_shows(key, holds):
    new = node(NEW) | {"spec": {"taints": [{"key": f"node.kubernetes.io/{key}", "effect": "NoSchedule"}]}}
    assert losses([], [], new=new) == [f"taint/node.kubernetes.io/{key}"] * holds


EQUIPPED = node(OLD, {"disk": "ssd", "zone": "a"}, {GPU: "4", "hugepages-2Mi": "1Gi"})
REGISTERED = [csi_node(OLD, CSI), resource_slice(OLD, "gpu-0", "gpu-1")]
USERS = {
    "selector": (app("Deployment", up(OTHER), **SSD), "label/disk", "Deployment shop/web"),
    "affinity": (app("Cluster", up(OTHER), affinity=affinity([term("disk", "Exists")])), "label/disk", "shop/web"),
    "device": (app("StatefulSet", up(OTHER), containers=requesting(GPU)), f"resource/{GPU}", "shop/web"),
    "device of a pinned pod": (
        app("Deployment", up(OTHER), containers=requesting(GPU), nodeSelector={HOSTNAME: OTHER}),
        f"resource/{GPU}",
        "shop/web",
    ),
    "huge pages": (app("Job", up(OTHER), containers=requesting("hugepages-2Mi")), "resource/hugepages-2Mi", "Job"),
    "volume": ([volume()], f"driver/{CSI}", "shop/data"),
    "inline volume": (app("Deployment", up(OTHER), volumes=[{"csi": {"driver": CSI}}]), f"driver/{CSI}", "shop/web"),
    "allocated device": ([DEVICE_CLAIM], f"driver/{DRA}", "shop/gpu"),
}


@pytest.mark.parametrize("case", USERS)
def test_loss_of_what_is_used_on_another_node_holds_until_its_one_waiver(case):
    users, name, user = USERS[case]
    (regression,) = compare(REGISTERED, users, EQUIPPED)
    assert regression.waiver_name == name
    assert all(word in regression.text for word in (NEW, name.partition("/")[2], user))
    assert losses(REGISTERED, users, EQUIPPED, waivers=(validate_waiver(f"workload/{name}"),)) == []


@pytest.mark.parametrize("case", USERS)
def test_successor_with_less_of_everything_passes(case):
    smaller = node(NEW, {"disk": "ssd"}, {GPU: "1", "hugepages-2Mi": "2Mi"})
    after = [csi_node(NEW, CSI), resource_slice(NEW, "gpu-7"), *USERS[case][0]]
    assert losses(REGISTERED, after, EQUIPPED, smaller) == []


@pytest.mark.parametrize("case", USERS)
def test_what_the_old_node_lacked_too_is_not_owed(case):
    assert losses([], USERS[case][0], node(OLD, {"unused": "yes"})) == []


NO_USERS = {
    "nothing": [],
    "a released volume": [volume(phase="Released")],
    "a claim without a device": [DEVICE_CLAIM | {"status": {}}],
    "a finished pod": app("Job", finished(OTHER), containers=requesting(GPU), **SSD),
    "a pod without a Node": app("Deployment", pending(), containers=requesting(GPU), **SSD),
    "a DaemonSet of other Nodes": app("DaemonSet", up(OTHER), containers=requesting(GPU)),
    "a pod that selects another value": app("Deployment", up(OTHER), nodeSelector={"disk": "hdd"}),
    "a pod that is pinned elsewhere": app("Deployment", up(OTHER), nodeSelector={"disk": "ssd", HOSTNAME: OTHER}),
    "a pod with an affinity for elsewhere": app(
        "Deployment", up(OTHER), affinity=affinity([term("disk", "Exists"), term("zone", "In", "b")])
    ),
}


@pytest.mark.parametrize("case", NO_USERS)
def test_loss_of_what_nothing_could_use_there_holds_nothing(case):
    assert losses(REGISTERED, NO_USERS[case], EQUIPPED) == []


def test_waived_workload_needs_nothing():
    assert losses([], app("Deployment", up(OTHER), **SSD), EQUIPPED, waivers=("workload/shop/web",)) == []


@pytest.mark.parametrize(
    ("labels", "is_mounted", "holds"),
    [({}, False, True), ({"zone": "b"}, False, False), ({"zone": "b"}, True, True), ({"zone": "a"}, True, False)],
)
def test_volume_needs_the_key_of_its_label_and_its_pod_needs_the_value(labels, is_mounted, holds):
    after = [volume(term("zone", "In", "a")), *(app("StatefulSet", up(OTHER), **MOUNTS) if is_mounted else [])]
    assert losses([], after, EQUIPPED, node(NEW, labels)) == ["label/zone"] * holds


@pytest.mark.parametrize(
    ("key", "before", "after"),
    [
        ("topology.topolvm.io/node", OLD, NEW),
        ("example.org/machine-id", "17", "23"),
        ("example.org/kubelet", "v1.34.2", "v1.35.0"),
        ("example.org/board", "0b1f6c1e-52a4-4c0e-9d55-7c1d2f3a4b5c", "9e8d7c6b-1a2b-4c3d-8e9f-0a1b2c3d4e5f"),
    ],
)
def test_selected_name_version_or_id_may_differ(key, before, after):
    users = [volume(term(key, "In", before)), *app("Deployment", up(OTHER), nodeSelector={key: before}, **MOUNTS)]
    assert losses([], users, node(OLD, {key: before}), node(NEW, {key: after})) == []
    assert losses([], users, node(OLD, {key: before}), node(NEW)) == [f"label/{key}"]


@pytest.mark.parametrize(("owner_uid", "expected"), [("first", [f"driver/{CSI}"]), ("second", [])])
def test_drivers_of_an_earlier_node_of_that_name_do_not_count(owner_uid, expected):
    successor, registration = node(OLD), csi_node(OLD, CSI)
    successor["metadata"]["uid"] = "second"
    registration["metadata"]["ownerReferences"] = [{"kind": "Node", "name": OLD, "uid": owner_uid}]
    assert losses(REGISTERED, [registration, volume()], new=successor) == expected


def test_registration_without_a_driver_or_a_device_offers_nothing():
    after = [csi_node(NEW), resource_slice(NEW), volume(), DEVICE_CLAIM]
    assert losses(REGISTERED, after) == [f"driver/{CSI}", f"driver/{DRA}"]


class Failing(Listing):
    def __init__(self, objects, group, error):
        super().__init__(objects)
        self.group, self.error = group, error

    def list(self, kind, namespace, labels, read):
        if kind.group == self.group:
            raise self.error
        return super().list(kind, namespace, labels, read)


def test_cluster_without_dynamic_resource_allocation_has_its_storage_drivers():
    client = Failing([node(OLD), *REGISTERED], "resource.k8s.io", NotServed("no such group"))
    assert read_node_baseline(WorkloadReader(client, BEFORE), OLD).driver_names == (CSI,)


@pytest.mark.parametrize("group", ["storage.k8s.io", "resource.k8s.io"])
def test_drivers_that_may_not_be_read_are_not_taken_for_none(group):
    with pytest.raises(Forbidden):
        read_node_baseline(WorkloadReader(Failing([node(OLD)], group, Forbidden("403")), BEFORE), OLD)


def test_successor_that_has_lost_nothing_costs_no_list_of_the_whole_cluster():
    old = node(OLD, {"disk": "ssd", "kernel-version": "6.12"})
    client = RecordedListing([node(NEW, {"disk": "ssd", "kernel-version": "6.18"})])
    comparison = BaselineComparison(baseline([], old), NEW, AFTER)
    assert find_regressions(WorkloadReader(client, AFTER), comparison, VolumePolicy()) == ()
    assert [kind for kind, *_ in client.requests] == ["Node"]


def test_hundreds_of_labels_fit_into_the_lease_and_a_short_one_is_still_compared():
    features = {f"cpu-feature.node.kubevirt.io/feature-{number}": "true" for number in range(900)}
    old = node(OLD, features | {"disk": "ssd"})
    assert len("".join(baseline([], old).labels)) < 64 * 1024 / 10
    assert losses([], app("Deployment", up(OTHER), **SSD), old) == ["label/disk"]


def test_stored_baseline_without_the_nodes_labels_still_owes_those_of_its_workloads():
    stored = replace(baseline(app("Deployment", up(OLD), **SSD), EQUIPPED), labels=(), resource_names=(), taints=None)
    view = WorkloadReader(Listing([cordoned(NEW), *app("Deployment", up(OTHER), **SSD)]), AFTER)
    (regression,) = find_regressions(view, BaselineComparison(stored, NEW, AFTER), VolumePolicy())
    assert regression.waiver_name == "label/disk"


def watching(objects, restart_counts=None):
    watched = Watched(objects)
    watched.comparison = BaselineComparison(baseline(REGISTERED, EQUIPPED), NEW, AFTER, restart_counts)
    watched.monitor.ask(WorkloadQueries(comparisons=(watched.comparison,)))
    return watched


def test_driver_that_registers_late_passes_then():
    watched = watching([node(NEW), volume()])
    assert watched.run(20).regressions
    watched.objects.append(csi_node(NEW, CSI))
    assert watched.run(35).is_stable


def test_needs_of_the_cluster_are_read_again_only_after_two_minutes():
    watched = watching([node(NEW), volume()])
    watched.run(0)
    del watched.objects[1]
    assert watched.run(115).regressions
    assert watched.run(25).is_passing


def test_needs_that_cannot_be_read_hold():
    watched = watching([node(NEW), {"kind": "PersistentVolume", "metadata": {"name": "without-a-uid"}}])
    assert watched.run(0).error


def test_operator_may_change_a_successor_once_it_has_passed():
    assert watching([cordoned(NEW), volume()], restart_counts={}).run(0).is_passing
