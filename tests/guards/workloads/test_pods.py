"""What is read from a pod: its owner, and Kubernetes' reason if it does not work."""

from datetime import datetime, timedelta

import pytest

from guards.core.workloads import RestartHistory
from guards.workloads.pods import read_pod
from tests.support.applications import AFTER, NEW, NO_ROOM, app, down, finished, pending, restarted, stamp, up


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


@pytest.mark.parametrize(
    ("earlier", "count", "ran", "ago", "works"),
    [
        pytest.param(0, 1, 60, 9, False, id="just restarted"),
        pytest.param(0, 1, 60, 10, True, id="one restart"),
        pytest.param(4, 5, 60, 10, True, id="one restart after those of the startup"),
        pytest.param(4, 4, 60, 10, True, id="only those of the startup"),
        pytest.param(4, 6, 60, 50, False, id="two restarts"),
        pytest.param(0, 2, 60, 599, False, id="outlasted its last run, but not the back-off"),
        pytest.param(0, 2, 60, 600, True, id="recovered"),
        pytest.param(0, 2, 900, 800, False, id="lives for a quarter of an hour"),
        pytest.param(0, 2, 900, 919, False, id="barely outlasted such a run"),
        pytest.param(0, 2, 900, 920, True, id="outlasted such a run"),
        pytest.param(0, 9, 1800, 3, True, id="one restart, and others long ago"),
        pytest.param(5, 2, 60, 50, False, id="recreated pod"),
    ],
)
def test_only_repeated_crashes_count_on_a_node_that_has_passed(earlier, count, ran, ago, works):
    _, item = app("DaemonSet", restarted(NEW, AFTER, ago=ago, count=count, ran=ran))
    item["status"]["startTime"] = stamp(AFTER - timedelta(days=1))
    pod = read_pod(item, AFTER, RestartHistory(restart_counts={"shop/web-0/main": earlier}))
    assert pod.is_healthy is works
    assert pod.restart_counts == {"shop/web-0/main": count}


@pytest.mark.parametrize(("ago", "works"), [(199, False), (200, True)])
def test_container_recovers_once_it_has_outlasted_its_average_run(ago, works):
    _, item = app("DaemonSet", restarted(NEW, AFTER, ago=ago, count=4, ran=30))
    ended_at = item["status"]["containerStatuses"][0]["lastState"]["terminated"]["finishedAt"]
    item["status"]["startTime"] = stamp(datetime.fromisoformat(ended_at) - timedelta(seconds=800))
    assert read_pod(item, AFTER, RestartHistory()).is_healthy is works


@pytest.mark.parametrize(("usual", "ran", "works"), [(900, 449, False), (900, 450, True), (0, 1, True)])
def test_run_is_short_only_if_it_is_below_half_of_the_usual_one(usual, ran, works):
    _, item = app("Deployment", restarted(NEW, AFTER, ago=15, count=9, ran=ran))
    assert read_pod(item, AFTER, RestartHistory({"Deployment shop/web": usual})).is_healthy is works


def test_container_that_cannot_start_has_no_long_run():
    _, item = app("DaemonSet", down(NEW))
    failed = {"reason": "StartError", "exitCode": 128, "startedAt": "1970-01-01T00:00:00Z", "finishedAt": stamp(AFTER)}
    item["status"]["containerStatuses"][0] |= {"restartCount": 2, "lastState": {"terminated": failed}}
    assert read_pod(item, AFTER, RestartHistory()).is_crashing


def test_repeated_crashes_count_without_their_times():
    _, item = app("DaemonSet", up(NEW))
    item["status"]["containerStatuses"][0] |= {"restartCount": 2, "state": {"running": {}}}
    assert read_pod(item, AFTER, RestartHistory()).unhealthy_reason == "container main: it keeps restarting"


def test_init_container_that_has_completed_after_restarts_is_no_crash():
    _, item = app("DaemonSet", up(NEW))
    done = {"name": "init", "ready": True, "restartCount": 3, "state": {"terminated": {"exitCode": 0}}}
    item["status"]["initContainerStatuses"] = [done]
    assert read_pod(item, AFTER, RestartHistory()).is_healthy


def test_container_that_waits_after_repeated_crashes_keeps_the_kubelets_reason():
    _, item = app("DaemonSet", down(NEW))
    item["status"]["containerStatuses"][0]["restartCount"] = 3
    assert read_pod(item, AFTER, RestartHistory()).unhealthy_reason == "container main: CrashLoopBackOff"


def test_container_that_has_just_ended_after_repeated_crashes_keeps_the_kubelets_reason():
    _, item = app("DaemonSet", finished(NEW))
    item["status"]["containerStatuses"][0]["restartCount"] = 3
    assert read_pod(item, AFTER, RestartHistory()).unhealthy_reason == "container main: Error, exit code 137"


def test_crashes_of_a_later_container_count():
    _, item = app("DaemonSet", restarted(NEW, AFTER))
    item["status"]["containerStatuses"].insert(0, {"name": "sidecar", "ready": True})
    pod = read_pod(item, AFTER)
    assert (pod.is_crashing, pod.restart_counts) == (True, {"shop/web-0/main": 40})


def test_pod_that_does_not_crash_has_no_long_run():
    assert read_pod(app("DaemonSet", up(NEW))[1], AFTER).long_run == timedelta(0)
