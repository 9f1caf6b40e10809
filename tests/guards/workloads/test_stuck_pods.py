"""The status of a pod in ContainerCreating has no cause, so its latest Event is reported."""

import pytest

from guards.core.workloads import BaselineComparison
from guards.kube.errors import Forbidden, Invalid
from guards.shared.node_test import DAEMON_SET, NAMESPACE
from guards.storage.unguarded.policy import VolumePolicy
from guards.workloads.comparison import find_regressions
from guards.workloads.node_tests import NodeTestReader
from guards.workloads.reader import WorkloadReader
from guards.workloads.survey import survey_cluster
from guards.workloads.templates import TemplateWatch
from tests.support.applications import AFTER, NEW, OLD, app, baseline, down, pending, stamp, up
from tests.support.workloads import Listing, node

STUCK = down(NEW, "ContainerCreating") | {"metadata": {"uid": "uid-1"}}
MOUNT = 'MountVolume.SetUp failed for volume "data" : mount failed: exit status 32'


def event(reason, ago, message="", kind="Warning", **subject):
    about = {"kind": "Pod", "uid": "uid-1"} | subject
    time = {"lastTimestamp": stamp(AFTER, -ago)} if ago is not None else {}
    return {"involvedObject": about, "type": kind, "reason": reason, "message": message} | time


class WithEvents(Listing):
    def __init__(self, objects, events):
        super().__init__([node(NEW), *objects])
        self.events = events
        self.event_lists = []

    def list(self, kind, namespace, labels, read):
        if kind.name != "Event":
            return super().list(kind, namespace, labels, read)
        self.event_lists.append((kind.resource, namespace, kind.field_selector, labels))
        if isinstance(self.events, Exception):
            raise self.events
        return list(map(read, self.events))

    def get_raw(self, path):
        raise Invalid("HTTP 400: container is waiting to start")


def reported(before, client):
    comparison = BaselineComparison(baseline(before), NEW, AFTER)
    (regression,) = find_regressions(WorkloadReader(client, AFTER), comparison, VolumePolicy())
    return regression.text


def latest(events):
    text = reported(app("Deployment", up(OLD)), WithEvents(app("Deployment", STUCK), events))
    return text.partition("(container main: ContainerCreating")[2].removesuffix(")").removeprefix("; latest event: ")


@pytest.mark.parametrize("kind", ["DaemonSet", "Deployment", "StatefulSet", "Cluster"])
def test_comparison_names_the_failed_mount(kind):
    client = WithEvents(app(kind, STUCK), [event("FailedMount", 5, MOUNT)])
    assert f"FailedMount: {MOUNT}" in reported(app(kind, up(OLD)), client)
    assert client.event_lists == [("events", "shop", "involvedObject.name=web-0", "")]


def test_survey_names_the_failed_mount():
    client = WithEvents(app("Deployment", STUCK), [event("FailedMount", 5, MOUNT)])
    (workload,) = survey_cluster(WorkloadReader(client, AFTER), TemplateWatch()).broken
    assert f"FailedMount: {MOUNT}" in workload.regression.text


def test_node_test_names_why_its_pod_has_not_started():
    pods = app("DaemonSet", STUCK, name=DAEMON_SET, namespace=NAMESPACE)
    reader = WorkloadReader(WithEvents(pods, [event("FailedCreatePodSandBox", 5, "no IP addresses")]), AFTER)
    assert "no IP addresses" in NodeTestReader(reader).read(NEW)["peers"].detail


EVENTS = {
    "the latest, in any order": ([event("A", 9), event("B", 1, kind="Normal"), event("C", 5)], "B"),
    "a warning of the same second": ([event("Scheduled", 5, kind="Normal"), event("FailedMount", 5)], "FailedMount"),
    "not of an earlier pod of that name": ([event("A", 9), event("B", 1, uid="uid-0")], "A"),
    "not of another kind": ([event("A", 9) | {"involvedObject": {"kind": "Service", "uid": "uid-1"}}], ""),
    "not the announcement of a retry": ([event("A", 9), event("SandboxChanged", 1, kind="Normal")], "A"),
    "the newer API's time": ([event("A", 9), event("B", None) | {"eventTime": stamp(AFTER)}], "B"),
    "the end of a series": ([event("A", 9), event("B", 60) | {"series": {"lastObservedTime": stamp(AFTER)}}], "B"),
    "one without a time is the oldest": ([event("A", None), event("B", 60)], "B"),
    "without the sandbox's ID": ([event("A", 1, f'sandbox "{"3f" * 32}": no route')], "A: sandbox: no route"),
    "without control characters": ([event("A", 1, "\x1b[2J\n")], "A:  [2J "),
    "none": ([], ""),
    "no permission": (Forbidden("HTTP 403"), "unreadable"),
}


@pytest.mark.parametrize("case", EVENTS)
def test_event_that_is_reported(case):
    events, expected = EVENTS[case]
    assert latest(events) == expected


@pytest.mark.parametrize("state", [down(NEW), down(NEW, "ImagePullBackOff"), pending()])
def test_pod_whose_status_has_the_cause_costs_no_request(state):
    client = WithEvents(app("Deployment", state), [])
    reported(app("Deployment", up(OLD)), client)
    assert client.event_lists == []


@pytest.mark.parametrize(("events", "count"), [([], 25), (Forbidden("HTTP 403"), 1)])
def test_requests_for_events_are_limited(events, count):
    client = WithEvents(app("Deployment", *[STUCK] * 30), events)
    reader = WorkloadReader(client, AFTER)
    for pod in reader.pods_on(NEW):
        reader.with_latest_event(pod)
    assert len(client.event_lists) == count


def test_reason_of_a_pod_without_an_event_is_unchanged():
    reader = WorkloadReader(WithEvents(app("Deployment", STUCK), []), AFTER)
    (pod,) = reader.pods_on(NEW)
    assert reader.with_latest_event(pod) == pod
