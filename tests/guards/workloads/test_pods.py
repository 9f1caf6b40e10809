"""What is read from a pod: its owner, and Kubernetes' reason if it does not work."""

import pytest

from guards.workloads.pods import read_pod
from tests.support.applications import AFTER, NEW, NO_ROOM, app, down, pending, up


def with_container(**status):
    return {"containerStatuses": [{"name": "main", **status}]}


BACK_OFF = {"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 40s"}}
KILLED = {"terminated": {"reason": "OOMKilled", "exitCode": 137, "message": "the end of the log"}}
REASONS = {
    "no status": {},
    "Pending": {"phase": "Pending"},
    f"Unschedulable: {NO_ROOM}": pending()["status"],
    "Evicted: low on memory": {"phase": "Failed", "reason": "Evicted", "message": "low on memory"},
    "container main: CrashLoopBackOff": with_container(state=BACK_OFF),
    "container main: CrashLoopBackOff after OOMKilled, exit code 137": with_container(state=BACK_OFF, lastState=KILLED),
    "container main: Error, exit code 0": with_container(state={"terminated": {"exitCode": 0}}),
}


@pytest.mark.parametrize("reason", REASONS)
def test_reason_is_the_most_specific_one_and_quotes_no_log(reason):
    (pod,) = app("", up(NEW))
    assert read_pod(pod | {"status": REASONS[reason]}, AFTER).unhealthy_reason == reason


@pytest.mark.parametrize(
    ("kind", "owner", "is_recreated"),
    [
        ("", ("Pod", "web-0"), False),
        ("Node", ("Node", "web"), False),
        ("Job", ("Job", "web"), False),
        ("Rollout", ("Rollout.argoproj.io", "web"), True),
    ],
)
def test_owner_of_a_pod(kind, owner, is_recreated):
    pod = read_pod(app(kind, up(NEW))[0], AFTER)
    assert (pod.owner_kind, pod.owner_name) == owner
    assert pod.is_recreated_on_eviction == is_recreated


def test_pod_may_await_a_volume_while_no_container_has_started():
    (pod,) = app("", down(NEW, "PodInitializing"))
    pod["status"]["initContainerStatuses"] = [{"name": "setup", "state": {"waiting": {"reason": "ContainerCreating"}}}]
    assert read_pod(pod, AFTER).awaits_volumes
