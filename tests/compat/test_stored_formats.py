"""Every recorded config file, Lease, RolloutPermit and Workflow opens. The other modules assert their values."""

import json
from pathlib import Path

import pytest

from guards.kube.argo.history import read_history
from guards.kube.lease.annotations import encode_lease_state, parse_lease_state, parse_request_record
from guards.kube.permits import matches_stored_status, parse_gate, permit_entry
from tests.compat.interface import cluster_api_objects
from tests.compat.test_stored_retries import leaves
from tests.compat.test_stored_state import stored

HERE = Path(__file__).parent
CONFIGS = {
    f"{path.stem}/{name}": recorded
    for path in sorted(HERE.glob("configs/*.json"))
    for name, recorded in json.loads(path.read_text()).items()
}
STATES = [path for path in sorted(HERE.glob("stored/*/*.json")) if path.stem not in ("parameters", "receipts")]
LATEST = "3b3daadd"
REPEATS = (
    *(
        f"{release}/{name}"
        for release in ("2a84f003", "40548913", "a48d4e8e", "c78b227e", "ca08c55c", "de0afab")
        for name in ("example", "options")
    ),
    "a48d4e8e/enforced",
    "865d92f0/enforced",
)
"""The config files that have the same values and objects as one of another release."""


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name",
    [
        *(name for name in CONFIGS if name not in REPEATS),
        *(pytest.param(name, marks=pytest.mark.deep) for name in REPEATS),
    ],
)
def test_config_file_exports_the_same_cluster_api_objects(name, tmp_path):
    assert cluster_api_objects(CONFIGS[name]["config"], tmp_path / "site") == CONFIGS[name]["objects"]


@pytest.mark.parametrize("path", STATES, ids=lambda path: f"{path.parent.name}/{path.stem}")
def test_stored_objects_open(path):
    objects = json.loads(path.read_text())
    assert parse_lease_state(objects["Lease"]).last_run.workflow_name
    parse_request_record(objects["Lease"])
    if permit := objects.get("RolloutPermit"):
        assert list(map(permit_entry, parse_gate(permit).permits)) == permit.get("status", {}).get("permits", [])
    if workflow := objects.get("Workflow"):
        workflow["metadata"].setdefault("creationTimestamp", "2026-01-05T00:00:03Z")  # the simulated Argo set none
        read_history(workflow)


@pytest.mark.parametrize("name", [path.stem for path in STATES if path.parent.name == LATEST])
def test_latest_format_is_written_back_with_every_value(name):
    objects = stored(name, LATEST)
    rewritten = encode_lease_state(parse_lease_state(objects["Lease"]))
    for key, text in objects["Lease"]["metadata"]["annotations"].items():
        if key != "capi-rollout/request":  # a migration changes its stop
            assert set(leaves(json.loads(text))) <= set(leaves(json.loads(rewritten[key]))), key
    assert "RolloutPermit" not in objects or matches_stored_status(parse_gate(objects["RolloutPermit"]))


@pytest.mark.parametrize("name", ["request_stopped", "request_stopped_and_changed", "request_stopped_until_submit"])
def test_stop_under_either_rule_holds_both_scopes(name):
    record = parse_request_record(stored(name, LATEST)["Lease"])
    assert set(record.stop.scopes) == {"control-plane", "workers"}
