"""Which scopes a stored stop of each form holds."""

import json

import pytest

from guards.kube.errors import Malformed
from guards.kube.lease.annotations import REQUEST_KEY, parse_request_record, request_annotation
from guards.kube.migrations.stops import migrate_stop, was_stopped_without_record
from tests.compat.test_stored_state import stored
from tests.support.core.requests import last_run

BOTH = ("control-plane", "workers")
SPEC = {"version": "v1.35.0", "template": "bb67c0f27fb0"}


def lease_with(annotations):
    return {"kind": "Lease", "metadata": {"name": "capi-rollout-a", "namespace": "default", "annotations": annotations}}


def parsed(record):
    return parse_request_record(lease_with({REQUEST_KEY: json.dumps(record)}))


@pytest.mark.parametrize(
    ("record", "scopes"),
    [
        ({}, ()),
        ({"ending": "stopped"}, BOTH),
        ({"ending": "stopped", "stop": {}}, BOTH),  # every pool has got another spec since
        ({"ending": "stopped", "stop": {"specs": {"MachineDeployment w": SPEC}}}, BOTH),
        ({"ending": "succeeded", "stop": {}}, ()),  # a person has ended it for each scope
        ({"ending": "succeeded", "stopped_at": "2026-01-05T00:01:04Z"}, ()),
        ({"stop": {"scopes": ["workers"]}}, ("workers",)),
        ({"stop": {"specs": {"MachineDeployment w": SPEC, "MachineDeployment x": SPEC}}}, ("workers",)),
        ({"stop": {"specs": {"KubeadmControlPlane cp": SPEC}}}, ("control-plane",)),
        ({"stop": {"earlier_specs": {"TalosControlPlane cp": [SPEC]}}}, ("control-plane",)),
        ({"stop": {"scopes": ["workers"], "specs": {"TalosControlPlane cp": SPEC}}}, BOTH),
    ],
)
def test_which_scopes_a_stored_record_stops(record, scopes):
    migrated = parsed(record)
    assert migrated.stop.scopes == scopes
    assert parse_request_record(lease_with(request_annotation(migrated))) == migrated


@pytest.mark.parametrize(
    ("release", "name"),
    [
        *(
            (release, name)
            for release in ("40548913", "865d92f0", "3b3daadd")
            for name in ("stopped", "request_stopped")
        ),
        ("3b3daadd", "request_stopped_and_changed"),
        ("3b3daadd", "request_stopped_until_submit"),
    ],
)
def test_each_recorded_stop_holds_both_scopes(release, name):
    assert parse_request_record(stored(name, release)["Lease"]).stop.scopes == BOTH


@pytest.mark.parametrize(
    "stop",
    [
        [],
        "all",
        False,
        {"specs": ["w"]},
        {"earlier_specs": 1},
        {"scopes": "workers"},
        {"scopes": [[]]},
        {"scopes": ["w"]},
    ],
)
def test_an_unreadable_stop_does_not_pass_for_none(stop):
    with pytest.raises(Malformed, match=REQUEST_KEY):
        parsed({"stop": stop})


def test_a_malformed_stop_keeps_no_form_that_could_be_read():
    assert isinstance(migrate_stop({"stop": {"specs": ["w"]}})["stop"], str)


@pytest.mark.parametrize(
    ("exit_code", "workflow", "is_stop"),
    [
        (75, None, True),
        (75, {"spec": {}}, True),
        (None, None, True),
        (None, {"spec": {"shutdown": "Terminate"}}, True),
        (3, {"spec": {"shutdown": "Stop"}}, True),
        (None, {"spec": {}}, False),  # it is active, or has lost its pod
        (0, None, False),
        (3, None, False),
    ],
)
def test_which_run_without_a_request_record_was_stopped(exit_code, workflow, is_stop):
    assert was_stopped_without_record(last_run(exit_code), workflow) is is_stop
