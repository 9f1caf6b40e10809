"""A successor needs the static pods of the machine that it replaces."""

import pytest

from guards.core.workloads import STATIC_POD, BaselineComparison, Workload, WorkloadBaseline
from guards.storage.unguarded.policy import VolumePolicy
from guards.workloads.comparison import find_regressions
from guards.workloads.reader import WorkloadReader
from tests.support.applications import (
    AFTER,
    NEW,
    OLD,
    OTHER,
    app,
    baseline,
    compare,
    down,
    finished,
    losses,
    restarted,
    static_pod,
    terminating,
    up,
)
from tests.support.workloads import Listing, node

BEFORE = static_pod(up(OLD)) + static_pod(up(OTHER))


def test_static_pod_is_recorded_first_and_without_its_node():
    first, _ = baseline(app("DaemonSet", up(OLD)) + BEFORE).workloads
    assert (str(first), first.required_ready_count) == ("StaticPod kube-system/haproxy", 1)


@pytest.mark.parametrize("pod", [static_pod(down(OLD)), static_pod(up(OLD), restartPolicy="OnFailure")])
def test_broken_or_finite_static_pod_is_not_recorded(pod):
    assert baseline(pod).workloads == ()


BROKEN = {
    "absent": [],
    "crashing": static_pod(down(NEW)),
    "between two crashes": static_pod(restarted(NEW, AFTER)),
    "rejected by the kubelet": static_pod(finished(NEW)),
    "being deleted": static_pod(terminating(up(NEW))),
    "in another namespace": static_pod(up(NEW), namespace="shop"),
    "with another name": static_pod(up(NEW), name="haproxy-2"),
    "a DaemonSet of that name": app("DaemonSet", up(NEW), name="haproxy", namespace="kube-system"),
}


@pytest.mark.parametrize("case", BROKEN)
def test_static_pod_that_does_not_work_on_the_successor_holds_until_it_is_waived(case):
    after = BROKEN[case] + static_pod(up(OTHER))
    (regression,) = compare(BEFORE, after)
    assert (regression.waiver_name, regression.node_name) == ("kube-system/haproxy", NEW)
    assert losses(BEFORE, after, waivers=("workload/kube-system/haproxy",)) == []


@pytest.mark.parametrize("name", [NEW, OLD, "cp-4.example.org"])
def test_working_static_pod_passes_under_any_node_name(name):
    assert losses(BEFORE, static_pod(up(name)), new=node(name)) == []


PEERS = {
    "runs it": (static_pod(up(OTHER), "kube-scheduler"), 1),
    "is restarting it": (static_pod(down(OTHER), "kube-scheduler"), 1),
    "runs another component": (static_pod(up(OTHER), "kube-apiserver"), 0),
    "has stopped it": (static_pod(terminating(up(OTHER)), "kube-scheduler"), 0),
    "is the successor itself": (static_pod(down(NEW), "kube-scheduler"), 0),
}


@pytest.mark.parametrize("case", PEERS)
def test_component_that_was_not_seen_is_required_if_a_peer_has_it(case):
    pods, expected = PEERS[case]
    scheduler = Workload(kind=STATIC_POD, namespace="kube-system", name="kube-scheduler")
    comparison = BaselineComparison(WorkloadBaseline(node_name=OLD, read_at=AFTER, workloads=(scheduler,)), NEW, AFTER)
    reader = WorkloadReader(Listing([node(NEW), *pods]), AFTER)
    assert len(find_regressions(reader, comparison, VolumePolicy())) == expected


@pytest.mark.parametrize(("owner_uid", "expected"), [("new", []), ("old", ["kube-system/haproxy"]), ("", [])])
def test_mirror_pod_of_an_earlier_node_with_the_same_name_does_not_count(owner_uid, expected):
    successor = node(OLD)
    successor["metadata"]["uid"] = "new"
    (pod,) = static_pod(up(OLD))
    if owner_uid:
        pod["metadata"]["ownerReferences"][0]["uid"] = owner_uid
    else:
        del pod["metadata"]["ownerReferences"]
    assert losses(BEFORE, [pod], new=successor) == expected


def test_absent_static_pod_leads_to_its_node():
    (regression,) = compare(BEFORE, [])
    (remedy,) = regression.remedies
    assert remedy.command.endswith(f"describe node {NEW}")
