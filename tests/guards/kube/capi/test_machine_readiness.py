"""Parsing a machine's readiness in both API versions: Ready, not Ready, or stale."""

from typing import Any

import pytest

from guards.kube.capi.machine_health import MachineHealth
from guards.kube.capi.machines import parse_machine
from guards.shared.values import Ready
from tests.support.kube.wire import (
    HEALTHY,
    before_the_upgrade,
    conditions,
    machine,
)

VERSIONS = ["v1beta2", "v1beta1"]
BOTH = pytest.mark.parametrize("version", VERSIONS)


def health(wire: dict[str, Any], version: str) -> MachineHealth:
    found = parse_machine(wire, version).health
    assert found is not None
    return found


@BOTH
def test_machine_with_dead_node_is_not_ready_in_v1beta1_and_v1beta2(version: str) -> None:
    """Check that a Machine with a dead Node is not Ready.

    The v1beta1 Ready condition stays True in that case, so it must not be used.
    """
    dead = {"Ready": ("False", "NotReady"), "NodeHealthy": ("False", "NodeNotHealthy")}
    found = health(machine(version, seen=dead), version)
    assert found.ready_condition.status is Ready.FALSE
    assert not found.is_status_stale


@BOTH
def test_machine_without_ready_condition_has_unknown_readiness_and_its_status_is_not_stale(version: str) -> None:
    found = health(machine(version, seen={"Deleting": ("False", "")}), version)
    assert (found.ready_condition.status, found.available_status) == (Ready.UNKNOWN, Ready.UNKNOWN)
    assert not found.is_status_stale


@pytest.mark.parametrize("reason", ["ConnectionDown", "InternalError", "InspectionFailed"])
@BOTH
def test_status_is_stale_when_cluster_api_cannot_inspect_node(version: str, reason: str) -> None:
    unseen = {"Ready": ("Unknown", "ReadyUnknown"), "NodeHealthy": ("Unknown", reason)}
    found = health(machine(version, seen=unseen), version)
    assert found.is_status_stale
    assert found.is_connection_down is (reason == "ConnectionDown")


@BOTH
def test_status_of_a_machine_without_a_node_counts_as_current_despite_an_inspection_failed_condition(
    version: str,
) -> None:
    """Check that InspectionFailed does not make the status of a Machine without a Node stale.

    Cluster API reports that reason from the start, and forever if the machine hangs.
    """
    waits = {"Ready": ("Unknown", "ReadyUnknown"), "NodeHealthy": ("Unknown", "InspectionFailed")}
    item = machine(version, seen=waits)
    del item["status"]["nodeRef"]
    assert not health(item, version).is_status_stale


@BOTH
def test_machine_status_is_not_stale_just_because_its_node_health_is_unknown(version: str) -> None:
    lost = {"Ready": ("Unknown", "ReadyUnknown"), "NodeHealthy": ("Unknown", "NodeHealthUnknown")}
    assert not health(machine(version, seen=lost), version).is_status_stale


@BOTH
def test_machine_status_counts_as_stale_if_it_describes_an_older_generation_of_the_spec(version: str) -> None:
    assert health(machine(version, generation=2), version).is_status_stale


def test_machine_with_both_a_true_and_a_false_ready_condition_is_not_ready() -> None:
    wire = machine()
    wire["status"]["conditions"] += conditions(Ready=("False", "NotReady"))
    assert health(wire, "v1beta2").ready_condition.status is Ready.FALSE


@BOTH
def test_machine_is_ready_but_not_available_while_it_waits_for_min_ready_seconds(version: str) -> None:
    seen = {**HEALTHY, "Available": ("False", "WaitingForMinReadySeconds")}
    found = health(machine(version, seen=seen), version)
    assert (found.ready_condition.status, found.available_status) == (Ready.TRUE, Ready.FALSE)


def test_false_node_healthy_condition_makes_a_machine_not_ready_on_cluster_api_older_than_1_9() -> None:
    wire = before_the_upgrade(machine("v1beta1"))
    wire["status"]["conditions"] = conditions(Ready=("True", ""), NodeHealthy=("False", "NodeProvisioning"))
    row = parse_machine(wire, "v1beta1")
    assert row.health is None
    assert row.has_only_legacy_conditions
    assert row.legacy_health is not None
    assert (row.legacy_health.ready_condition.status, row.legacy_health.available_status) == (Ready.FALSE, Ready.FALSE)


def test_readiness_of_a_v1beta2_machine_is_never_read_from_its_legacy_conditions() -> None:
    row = parse_machine(before_the_upgrade(machine("v1beta2")), "v1beta2")
    assert row.health is None
    assert row.legacy_health is None
    assert row.has_only_legacy_conditions is True
