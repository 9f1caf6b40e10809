"""When a Workflow was stopped, according to the API server."""

import pytest

from guards.kube.argo.stops import read_stop_time
from tests.support.core.builders import NOON

PRESSED, LATER = "2026-01-01T11:00:00Z", "2026-01-01T11:30:00Z"
CONTROLLER = {"time": LATER, "fieldsV1": {"f:spec": {".": {}, "f:arguments": {}}, "f:status": {}}}


def stop_time(spec, **metadata):
    time = read_stop_time({"metadata": {"name": "run", **metadata}, "spec": spec}, default=NOON)
    return time and f"{time:%FT%TZ}"


@pytest.mark.parametrize("owned", [{"f:shutdown": {}}, {}], ids=["full CRD", "atomic spec"])
def test_a_shutdown_dates_from_its_write_and_not_from_the_controllers(owned):
    managers = [{"time": PRESSED, "fieldsV1": {"f:spec": owned}}, CONTROLLER]
    assert stop_time({"shutdown": "Stop"}, managedFields=managers) == PRESSED


def test_a_shutdown_without_a_date_gets_the_default():
    assert stop_time({"shutdown": "Terminate"}, managedFields=[CONTROLLER]) == f"{NOON:%FT%TZ}"


def test_a_deletion_that_waits_for_a_finalizer_is_a_stop():
    assert stop_time({}, deletionTimestamp=PRESSED) == PRESSED


def test_a_run_that_nobody_has_stopped_has_no_stop_time():
    assert stop_time({}, managedFields=[CONTROLLER]) is None
