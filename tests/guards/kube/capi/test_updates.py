"""The stages of an in-place update, as Cluster API 1.14 writes them."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from guards.kube.capi.health_checks import parse_health_check
from guards.kube.capi.machines import ParsedMachine, parse_machine
from guards.kube.capi.rows import parse_machine_set
from tests.support.kube.wire import CREATED, HEALTHY, machine, machine_set, metadata

PREFIX = "in-place-updates.internal.cluster.x-k8s.io/"
MARKED = {f"{PREFIX}update-in-progress": ""}
HOOK = {"runtime.cluster.x-k8s.io/pending-hooks": "UpdateMachine"}
RUNNING, LATER = "In-place update in progress", "2026-01-01T11:00:00Z"


def read(annotations: dict[str, str], status: str, kubelet: str = "v1.35.0", **fields: str) -> ParsedMachine:
    item = machine(seen=HEALTHY | {"Deleting": ("False", "NotDeleting")}, annotations=annotations)
    updating = {"type": "Updating", "status": status, "reason": "InPlaceUpdating", "lastTransitionTime": LATER}
    item["status"]["conditions"].append(updating | fields)
    item["status"]["nodeInfo"] = {"kubeletVersion": kubelet}
    return parse_machine(item, "v1beta2")


@pytest.mark.parametrize(
    ("annotations", "message", "awaited"),
    [
        (MARKED | {f"{PREFIX}pending-acknowledge-move": ""}, RUNNING, "MachineDeployment"),
        (MARKED, RUNNING, "new spec"),
        (MARKED | HOOK, RUNNING, "UpdateMachine"),
        (MARKED | HOOK, f"{RUNNING}: waiting for the Talos API", "waiting for the Talos API"),
        ({}, RUNNING, "end of the update"),
    ],
)
def test_status_of_an_unfinished_in_place_update_names_what_it_is_waiting_for(
    annotations: dict[str, str], message: str, awaited: str
) -> None:
    row = read(annotations, "True", message=message)
    assert awaited in row.in_place_update_message
    assert row.update_failed is False
    assert row.update_changed_at == datetime(2026, 1, 1, 11, tzinfo=UTC)


def test_status_of_a_failed_in_place_update_includes_the_message_of_the_updating_condition() -> None:
    row = read(MARKED | HOOK, "True", reason="InPlaceUpdateFailed", message="UpdateMachine hook failed")
    assert row.update_failed is True
    assert row.in_place_update_message == "InPlaceUpdateFailed: UpdateMachine hook failed"


@pytest.mark.parametrize(("at", "updated"), [(CREATED, False), ("2026-01-01T10:00:01Z", False), (LATER, True)])
def test_updating_condition_set_to_false_at_machine_creation_does_not_count_as_a_finished_update(
    at: str, updated: bool
) -> None:
    row = read({}, "False", "v1.34.0", lastTransitionTime=at)
    assert row.in_place_update_message == ""
    assert (row.update_changed_at is not None) == updated
    assert bool(row.outdated_kubelet_version) == updated


@pytest.mark.parametrize(("kubelet", "old"), [("v1.9.0", True), ("v1.35.0+rke2r1", False), ("v1.36.0", False)])
def test_kubelet_counts_as_old_only_if_it_is_older_than_the_version_in_the_machine_spec(
    kubelet: str, old: bool
) -> None:
    assert read({}, "False", kubelet).outdated_kubelet_version == (kubelet if old else "")


def test_annotation_reveals_which_machine_sets_give_up_machines_for_an_in_place_update() -> None:
    item = machine_set()
    assert parse_machine_set(item, "v1beta2").source_machine_set_names == ()
    item["metadata"]["annotations"] = {f"{PREFIX}receive-machines-from-machinesets": "a,b"}
    assert parse_machine_set(item, "v1beta2").source_machine_set_names == ("a", "b")


def check(kind: str, status: str, **timeout: object) -> dict[str, object]:
    return {"type": kind, "status": status, **timeout}


NODE = [check("Ready", "Unknown", timeoutSeconds=300), check("Ready", "False", timeoutSeconds=600)]


@pytest.mark.parametrize(
    ("version", "spec", "seconds"),
    [
        ("v1beta2", {"checks": {"unhealthyNodeConditions": NODE}}, 300),
        ("v1beta2", {"checks": {"unhealthyMachineConditions": [check("NodeReady", "Unknown", timeoutSeconds=0)]}}, 0),
        ("v1beta2", {"checks": {"unhealthyNodeConditions": [check("DiskPressure", "True", timeoutSeconds=5)]}}, None),
        ("v1beta2", {"checks": {"unhealthyExpressions": [{"expression": "node.has_condition('Ready', 'False')"}]}}, 0),
        ("v1beta2", {"checks": {"unhealthyExpressions": [{"expression": "node.has_condition('Hot', 'True')"}]}}, None),
        ("v1beta1", {"unhealthyConditions": [check("Ready", "Unknown", timeout="5m0s")]}, 300),
    ],
)
def test_parsing_a_machine_health_check_keeps_the_shortest_timeout_that_a_reboot_could_trigger(
    version: str, spec: dict[str, Any], seconds: int | None
) -> None:
    item = {"kind": "MachineHealthCheck", "metadata": metadata("MachineHealthCheck", "check"), "spec": spec}
    expected = None if seconds is None else timedelta(seconds=seconds)
    assert parse_health_check(item, version).unhealthy_timeout == expected
