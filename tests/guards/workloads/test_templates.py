"""Which changes of a pod template excuse a failure."""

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
