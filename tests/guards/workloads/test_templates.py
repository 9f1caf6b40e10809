"""Which changes of a pod template excuse a failure."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.workloads.controllers import read_controller
from guards.workloads.templates import TemplateWatch
from tests.support.applications import BEFORE
from tests.support.workloads import controller


def web(ready=2, image="1", annotations=None):
    item = controller("Deployment", "web", replicas=2, ready=ready, containers=[{"name": "main", "image": image}])
    item["spec"]["template"]["metadata"]["annotations"] = annotations or {}
    return read_controller(item, "Deployment")


def is_excused(*looks, pause=30):
    watch = TemplateWatch()
    for index, look in enumerate(looks):
        watch.observe([look], BEFORE + timedelta(seconds=pause * index))
    return watch.was_updated("Deployment shop/web")


CASES = {
    "updated while it worked": (True, [web(), web(0, "2")]),
    "a new checksum": (True, [web(), web(0, annotations={"checksum/config": "2"})]),
    "updated again while the update fails": (True, [web(), web(0, "2"), web(0, "3")]),
    "recovered two minutes before": (True, [web(1), *[web()] * 3, web(0, "2")]),
    "the update has worked for nine minutes": (True, [web(), *[web(2, "2")] * 19]),
    "the update keeps failing": (True, [web(), *[web(0, "2")] * 22]),
    "not updated": (False, [web(), web(0)]),
    "first seen with its template": (False, [web(0, "2")]),
    "restarted": (False, [web(), web(0, annotations={"kubectl.kubernetes.io/restartedAt": "now"})]),
    "updated after it broke": (False, [web(), web(0), web(0, "2")]),
    "Ready between two crashes": (False, [web(0), web(), web(), web(0, "2")]),
    "the update has worked for ten minutes": (False, [web(), *[web(2, "2")] * 21, web(0, "2")]),
}


@pytest.mark.parametrize("case", CASES)
def test_only_an_update_of_a_working_workload_excuses_it(case):
    expected, looks = CASES[case]
    assert is_excused(*looks) is expected


def test_update_during_a_gap_excuses_nothing():
    assert not is_excused(web(), web(0, "2"), pause=121)


def test_crashes_that_only_a_survey_has_seen_count_too():
    watch = TemplateWatch()
    watch.observe([web()], BEFORE)
    watch.note_broken("Deployment shop/web", BEFORE)
    watch.observe([web(2, "2")], BEFORE + timedelta(seconds=30))
    assert not watch.was_updated("Deployment shop/web")


def test_pause_of_two_minutes_is_no_gap():
    assert is_excused(web(), web(0, "2"), pause=120)


@pytest.mark.parametrize(("wanted", "expected"), [(0, False), (1, True)])
def test_workload_without_pods_was_not_seen_working(wanted, expected):
    assert is_excused(replace(web(wanted), wanted_pods=wanted), web(0, "2")) is expected


def test_update_is_not_proven_while_the_old_pods_do_the_work():
    assert is_excused(web(), *[replace(web(2, "2"), is_rolled_out=False)] * 22)


def test_only_the_controllers_of_the_last_look_exist():
    watch = TemplateWatch()
    watch.observe([web()], BEFORE)
    assert watch.exists("Deployment shop/web")
    watch.observe([], BEFORE)
    assert not watch.exists("Deployment shop/web")


def digest(labels, annotations=None, **pod_spec):
    item = controller("Deployment", "web", **pod_spec)
    item["spec"]["template"]["metadata"] = {"labels": labels, "annotations": annotations or {}}
    return read_controller(item, "Deployment").template_digest


def test_labels_and_spec_are_part_of_a_template_but_their_order_is_not():
    assert digest({"a": "1"}) != digest({"a": "2"})
    assert digest({}, hostNetwork=True) != digest({})
    assert digest({"a": "1", "b": "2"}) == digest({"b": "2", "a": "1"})


def test_annotations_are_part_of_a_template_except_that_of_a_restart():
    assert digest({}, {"checksum/config": "2"}) != digest({})
    assert digest({}, {"kubectl.kubernetes.io/restartedAt": "now"}) == digest({})


def test_scaling_and_status_are_no_change_of_the_template():
    assert read_controller(controller("Deployment", "web", replicas=5), "Deployment").template_digest == digest(
        {"app": "web"}
    )


SCHEDULED = {"desiredNumberScheduled": 3, "currentNumberScheduled": 3, "numberReady": 2}


@pytest.mark.parametrize(
    ("kind", "status", "wanted", "ready", "is_rolled_out"),
    [
        ("Deployment", {"replicas": 2, "updatedReplicas": 2, "readyReplicas": 1}, 2, 1, True),
        ("Deployment", {"replicas": 2, "updatedReplicas": 1}, 2, 0, False),
        ("Deployment", {"replicas": 1}, 2, 0, False),
        ("Deployment", {"replicas": 2, "updatedReplicas": 2, "observedGeneration": 6}, 2, 0, False),
        ("DaemonSet", SCHEDULED | {"updatedNumberScheduled": 3}, 3, 2, True),
        ("DaemonSet", SCHEDULED | {"updatedNumberScheduled": 2}, 3, 2, False),
        ("DaemonSet", {}, 0, 0, True),
    ],
)
def test_counts_in_a_controllers_status(kind, status, wanted, ready, is_rolled_out):
    item = controller(kind, "web", replicas=2) | {"status": {"observedGeneration": 7} | status}
    item["metadata"]["generation"] = 7
    read = read_controller(item, kind)
    assert (read.wanted_pods, read.ready_pods, read.is_rolled_out) == (wanted, ready, is_rolled_out)
