"""This version reads all that 865d92f0 stored, which adds stopped specs and passed successors."""

import json

import pytest

from guards.kube.lease.annotations import (
    encode_lease_state,
    parse_lease_state,
    parse_request_record,
    request_annotation,
)
from guards.kube.permits import matches_stored_status, parse_gate
from tests.compat import test_stored_requests
from tests.compat.test_stored_retries import leaves
from tests.compat.test_stored_state import at, stored, values

RELEASE = "865d92f0"
STATES = (*test_stored_requests.STATES, "successor_passed")


def without_specs(value):
    """Leave out the specs that were stored to bind a stop to them. A stop holds every spec."""
    if isinstance(value, dict) and "request" in value:
        value.pop("stop", None)
        value["request"].pop("pools", None)
    return value


@pytest.mark.parametrize("name", [*STATES, "over_budget"])
def test_lease_is_written_back_with_every_value(name):
    lease = stored(name, RELEASE)["Lease"]
    rewritten = encode_lease_state(parse_lease_state(lease)) | request_annotation(parse_request_record(lease))
    for key, text in lease["metadata"]["annotations"].items():
        assert set(leaves(without_specs(json.loads(text)))) <= set(leaves(json.loads(rewritten[key]))), key


@pytest.mark.parametrize("name", STATES)
def test_rollout_permit_is_written_back_unchanged(name):
    assert matches_stored_status(parse_gate(stored(name, RELEASE)["RolloutPermit"]))


def test_stop_of_specs_holds_both_scopes():
    assert parse_request_record(stored("request_stopped", RELEASE)["Lease"]).stop.scopes == ("control-plane", "workers")


def test_passed_successor_keeps_its_baseline():
    (record,) = parse_gate(stored("successor_passed", RELEASE)["RolloutPermit"]).records.passed
    assert values(record, "name successor passed_at") == ("w-1", "w-4", at("00:01:26"))
    assert list(map(str, record.workload_baseline.workloads)) == ["DaemonSet shop/driver"]


def test_earlier_baseline_owes_no_taint_and_no_node_test():
    records = parse_gate(stored("workload_broken", RELEASE)["RolloutPermit"]).records
    assert values(records.replacements[0].workload_baseline, "taints tests") == (None, ())
    assert records.cluster_baseline is None
