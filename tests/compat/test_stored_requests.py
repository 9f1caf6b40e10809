"""This version reads all that 40548913 stored, which adds requests and baselines to the earlier formats."""

import json

import pytest

from guards.flags import read_parameters
from guards.kube.lease.annotations import (
    encode_lease_state,
    parse_lease_state,
    parse_request_record,
    request_annotation,
)
from guards.kube.permits import matches_stored_status, parse_gate
from tests.compat import test_stored_hosts
from tests.compat.test_stored_retries import leaves
from tests.compat.test_stored_state import at, stored, values

RELEASE = "40548913"
STATES = (*test_stored_hosts.STATES, "workload_broken", "request_stopped", "request_continued")


@pytest.mark.parametrize("name", [*STATES, "over_budget"])
def test_lease_is_written_back_with_every_value(name):
    lease = stored(name, RELEASE)["Lease"]
    rewritten = encode_lease_state(parse_lease_state(lease)) | request_annotation(parse_request_record(lease))
    assert "capi-rollout/request" in lease["metadata"]["annotations"]
    for key, text in lease["metadata"]["annotations"].items():
        assert set(leaves(json.loads(text))) <= set(leaves(json.loads(rewritten[key]))), key


@pytest.mark.parametrize("name", STATES)
def test_rollout_permit_is_written_back_unchanged(name):
    assert matches_stored_status(parse_gate(stored(name, RELEASE)["RolloutPermit"]))


def test_stopped_request_keeps_its_generation_and_the_time_of_its_stop():
    record = parse_request_record(stored("request_stopped", RELEASE)["Lease"])
    assert values(record, "generation ending stopped_at") == (2, "stopped", at("00:01:04"))
    assert values(record.request.submission, "name origin") == ("capi-cp-221ca685-g2", "trigger")
    assert values(record.request.spec_fingerprints, "control_plane workers") == ("b2c94ba0953c", "e1a97b9a204a")
    assert set(record.stop.scopes) == {"control-plane", "workers"}  # at any spec


def test_continued_request_keeps_its_scope_and_its_notification():
    record = parse_request_record(stored("request_continued", RELEASE)["Lease"])
    assert values(record, "ending waiting_since notified") == ("failed", at("00:30:00"), {"ended": at("00:25:55")})
    assert values(record.request, "scope asked_scope outdated") == ("workers", "workers", 1)


def test_open_replacement_keeps_its_baseline():
    (record,) = parse_gate(stored("workload_broken", RELEASE)["RolloutPermit"]).records.replacements
    assert values(record.workload_baseline, "node hostname read_at") == ("w-1", "w-1", at("00:00:35"))
    (workload,) = record.workload_baseline.workloads
    assert values(workload, "kind namespace name ready template") == ("DaemonSet", "shop", "driver", 1, "f9413961")


def test_parameters_keep_the_wait_for_workloads():
    parameters = read_parameters({"clusterName": "homelab"} | stored("parameters", RELEASE))
    assert parameters.preconditions.workloads
