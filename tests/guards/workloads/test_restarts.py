"""What a container's restarts show of how long it usually runs."""

from datetime import timedelta

import pytest

from guards.workloads.restarts import ContainerRuns, read_container_runs
from tests.support.applications import AFTER, stamp


def duration(seconds):
    return None if seconds is None else timedelta(seconds=seconds)


def runs(count=2, last=None, average=None, up=None):
    return ContainerRuns(count, duration(last), duration(average), duration(up))


@pytest.mark.parametrize(("last", "is_long"), [(599, False), (600, True)])
def test_run_of_ten_minutes_is_long(last, is_long):
    assert runs(last=last, up=3).long_run == duration(last if is_long else 0)
    assert runs(last=last, up=3).has_just_restarted is not is_long


def test_container_that_is_not_running_has_no_long_run():
    assert runs(last=900).long_run == timedelta(0)


@pytest.mark.parametrize(
    ("container", "seconds"),
    [
        pytest.param(runs(1, average=900), None, id="one restart"),
        pytest.param(runs(average=900), 900, id="two"),
        pytest.param(runs(average=900, up=400), 1100, id="the current run counts"),
        pytest.param(runs(average=3599), 3599, id="less than an hour"),
        pytest.param(runs(average=3600), None, id="an hour"),
        pytest.param(runs(last=3599, average=9000), 3599, id="a shorter last run"),
        pytest.param(runs(last=900, average=9000, up=5000), None, id="which it has outlasted"),
        pytest.param(runs(last=5), 600, id="a crash loop"),
    ],
)
def test_usual_run(container, seconds):
    assert container.usual_run == duration(seconds)


def test_container_without_a_count_has_not_restarted():
    assert read_container_runs({"name": "main"}, None, AFTER) is None


def test_container_that_could_not_start_has_run_for_no_time():
    failed = {"reason": "StartError", "startedAt": "1970-01-01T00:00:00Z", "finishedAt": stamp(AFTER)}
    assert read_container_runs(
        {"restartCount": 1, "lastState": {"terminated": failed}}, None, AFTER
    ).last_run == duration(0)
