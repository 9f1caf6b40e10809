"""Parsing each Machine status signal other than readiness, and the messages produced for it."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from guards.kube.capi.conditions import Condition
from guards.kube.capi.machine_health import MachineHealth
from guards.kube.capi.machines import ParsedMachine, parse_machine
from guards.kube.fields import Owner
from guards.parameters import parse_required_conditions
from guards.shared.values import Ready, Reference
from tests.support.kube.wire import (
    HEALTHY,
    INFRASTRUCTURE,
    before_the_upgrade,
    conditions,
    control_plane_machine,
    machine,
)

BOTH = pytest.mark.parametrize("version", ["v1beta2", "v1beta1"])
CREATED = datetime(2026, 1, 1, 10, 0, tzinfo=UTC)
LABEL = "cluster.x-k8s.io/"
LONG = "x" * 201
CUT = f"{'x' * 199}…"


@BOTH
def test_healthy_control_plane_machine_parses_to_expected_row(version: str) -> None:
    assert parse_machine(control_plane_machine(version), version) == ParsedMachine(
        name="cp-1",
        uid="uid-cp-1",
        resource_version="10",
        cluster_name="homelab",
        is_control_plane=True,
        owner=Owner("TalosControlPlane", "uid-homelab-cp"),
        created_at=CREATED,
        deleting_since=None,
        deletion_message="",
        health=MachineHealth(Condition(Ready.TRUE, "Ready", "", CREATED, is_present=True), Ready.TRUE),
        legacy_health=None,
        has_only_legacy_conditions=False,
        node_name="node-cp-1",
        waiting_for_node_message="",
        infrastructure_ready=True,
        version="v1.35.0",
        bootstrap_config_name="cp-1-config",
        infrastructure_ref=Reference(INFRASTRUCTURE, "MetalMachine", "cp-1-metal"),
        in_place_update_message="",
        unmet_condition_messages=(),
        paused=False,
        addresses=(),
        hostnames=(),
        is_kubelet_unresponsive=False,
        node_ready_status=Ready.TRUE,
        node_ready_since=CREATED,
        remediation_blocked_reasons=(),
        has_delete_annotation=False,
        labels={f"{LABEL}cluster-name": "homelab", f"{LABEL}control-plane": ""},
    )


def with_message(kind: str, status: str, reason: str, message: str) -> dict[str, Any]:
    """Return a Machine that has only this condition."""
    wire = machine()
    wire["status"]["conditions"] = conditions(**{kind: (status, reason)})
    wire["status"]["conditions"][0]["message"] = message
    return wire


@pytest.mark.parametrize(
    ("status", "reason", "message", "deletion"),
    [
        ("True", "DrainingNode", "2 pods left", "DrainingNode: 2 pods left"),
        ("True", "DrainingNode", "", "DrainingNode"),
        ("True", "", "2 pods left", "2 pods left"),
        ("False", "NotDeleting", "", ""),
    ],
)
def test_reason_and_message_of_the_deleting_condition_are_reported_only_for_a_machine_being_deleted(
    status: str, reason: str, message: str, deletion: str
) -> None:
    wire = with_message("Deleting", status, reason, message)
    assert parse_machine(wire, "v1beta2").deletion_message == "", "it is not marked"
    wire["metadata"]["deletionTimestamp"] = "2026-01-01T11:00:00Z"
    row = parse_machine(wire, "v1beta2")
    assert (row.deletion_message, row.deleting_since) == (deletion, CREATED + timedelta(hours=1))


def test_condition_message_is_truncated_to_200_characters() -> None:
    unmet = with_message("Settled", "False", "", LONG)
    assert parse_machine(unmet, "v1beta2", parse_required_conditions("Settled")).unmet_condition_messages == (
        f"Settled is False: {CUT}",
    )
    awaited = with_message("NodeHealthy", "Unknown", "", LONG)
    del awaited["status"]["nodeRef"]
    assert parse_machine(awaited, "v1beta2").waiting_for_node_message == CUT
    awaited["status"]["conditions"] = []
    assert parse_machine(awaited, "v1beta2").waiting_for_node_message == "", "nothing is said of it"


@BOTH
@pytest.mark.parametrize("kind", ["OwnerRemediated", "HealthCheckSucceeded", "ExternallyRemediated"])
def test_machine_is_not_remediated_if_its_conditions_show_that_a_machine_health_check_has_flagged_it(
    version: str, kind: str
) -> None:
    def claims(status: str) -> tuple[str, ...]:
        return parse_machine(
            machine(version, seen={**HEALTHY, kind: (status, "")}), version
        ).remediation_blocked_reasons

    (why,) = claims("False")
    assert f"{kind} is False" in why
    assert claims("True") == claims("Unknown") == ()


@pytest.mark.parametrize(
    ("observed", "generation", "stale"),
    [(1, 2, True), (2, 2, False), (3, 2, False), (None, 2, False), (0, None, False)],
)
def test_machine_status_is_stale_if_its_observed_generation_is_behind_the_spec(
    observed: int | None, generation: int | None, stale: bool
) -> None:
    wire = machine(generation=generation)
    wire["status"]["observedGeneration"] = observed
    row = parse_machine(wire, "v1beta2")
    assert row.health is not None
    assert row.health.is_status_stale is stale


def test_status_of_a_machine_without_a_ready_condition_does_not_count_as_stale() -> None:
    """Check that a Machine without a Ready condition is not stale, because it has no earlier state to fall back on."""
    row = parse_machine(machine(generation=2, seen={"NodeHealthy": ("Unknown", "")}), "v1beta2")
    assert row.health == MachineHealth()


@pytest.mark.parametrize(("ready", "healthy"), [("ConnectionDown", ""), ("", "ConnectionDown")])
def test_connection_down_marks_a_machine_as_unreachable_only_while_its_ready_condition_is_unknown(
    ready: str, healthy: str
) -> None:
    def seen(status: str) -> tuple[bool, bool]:
        found = {"Ready": (status, ready), "NodeHealthy": ("Unknown", healthy)}
        health = parse_machine(machine(seen=found), "v1beta2").health
        assert health is not None
        return health.is_status_stale, health.is_connection_down

    assert seen("Unknown") == (True, True)
    assert seen("False") == (False, False)


def test_readiness_is_read_from_the_node_healthy_condition_on_cluster_api_older_than_1_9() -> None:
    wire = before_the_upgrade(machine("v1beta1"))
    wire["status"]["conditions"] = conditions(Ready=("False", "x"), NodeHealthy=("True", "y"))
    row = parse_machine(wire, "v1beta1")
    assert row.legacy_health == MachineHealth(Condition(Ready.TRUE, "y", "", CREATED, is_present=True), Ready.TRUE)
    wire["status"]["conditions"] = []
    row = parse_machine(wire, "v1beta1")
    assert row.health is None
    assert row.legacy_health is None
    assert row.has_only_legacy_conditions is False
    assert parse_machine(machine("v1beta1"), "v1beta1").legacy_health is None, "the newer ones are there"


@pytest.mark.parametrize(("provisioned", "ready"), [(True, True), (False, False), (None, False)])
@BOTH
def test_machines_infrastructure_counts_as_ready_only_if_its_status_says_that_it_is_provisioned(
    version: str, provisioned: bool | None, ready: bool
) -> None:
    wire = machine(version)
    if version == "v1beta2":
        wire["status"]["initialization"] = {"infrastructureProvisioned": provisioned}
    else:
        wire["status"]["infrastructureReady"] = provisioned
    assert parse_machine(wire, version).infrastructure_ready is ready


@BOTH
def test_infrastructure_ready_false_is_parsed_as_not_ready_even_if_the_machine_was_provisioned(version: str) -> None:
    """Check that InfrastructureReady=False overrides `infrastructureProvisioned`, which Cluster API never resets."""
    assert parse_machine(machine(version), version).infrastructure_ready
    broken = {**HEALTHY, "InfrastructureReady": ("False", "ServerBroken")}
    assert not parse_machine(machine(version, seen=broken), version).infrastructure_ready


@BOTH
def test_v1beta2_infrastructure_ready_condition_takes_precedence_over_the_deprecated_v1beta1_one(version: str) -> None:
    """After `clusterctl move`, the deprecated condition of a healthy Machine can stay False."""
    wire = machine(version, seen={**HEALTHY, "InfrastructureReady": ("True", "Ready")})
    old = wire["status"]["deprecated"]["v1beta1"] if version == "v1beta2" else wire["status"]
    old["conditions"] = conditions(InfrastructureReady=("False", "WaitingForClusterInfrastructure"))
    assert parse_machine(wire, version).infrastructure_ready
    (wire["status"] if version == "v1beta2" else wire["status"]["v1beta2"])["conditions"] = []
    assert not parse_machine(wire, version).infrastructure_ready


@BOTH
@pytest.mark.parametrize(("kind", "status"), [("Paused", "True"), ("Paused", "False"), ("StorageSettled", "True")])
def test_pause_and_required_conditions_give_their_transition_time(version: str, kind: str, status: str) -> None:
    row = parse_machine(
        machine(version, seen={**HEALTHY, kind: (status, "Reason")}),
        version,
        parse_required_conditions("StorageSettled"),
    )
    assert (row.conditions_changed_at, row.has_paused_condition) == (CREATED, (kind, status) == ("Paused", "True"))


@BOTH
def test_machine_is_not_remediated_if_its_node_is_ready_but_a_readiness_gate_fails(version: str) -> None:
    """Check that a failing readiness gate on a Ready Node blocks remediation.

    Storage may take hours to rebuild: a reboot would restart that, and a delete could destroy the last good copy.
    """
    assert parse_machine(machine(version), version).remediation_blocked_reasons == ()
    gated = {**HEALTHY, "Ready": ("False", "NotReady"), "StorageSettled": ("False", "Rebuilding")}
    (why,) = parse_machine(machine(version, seen=gated), version).remediation_blocked_reasons
    assert why.startswith("its Node is Ready")
    assert why.rpartition(": ")[2] == "NotReady"
    hung = {**gated, "NodeReady": ("False", "NodeNotReady")}
    assert parse_machine(machine(version, seen=hung), version).remediation_blocked_reasons == ()


@BOTH
def test_machine_is_not_remediated_if_its_node_is_ready_but_has_a_problem_such_as_disk_pressure(version: str) -> None:
    """Check that a Ready Node under pressure, such as a full disk, is not remediated.

    It still serves, although its Machine is not Ready.
    """
    full = {**HEALTHY, "Ready": ("False", "NotReady"), "NodeHealthy": ("False", "NodeNotHealthy")}
    (why,) = parse_machine(machine(version, seen=full), version).remediation_blocked_reasons
    assert why.startswith("its Node is Ready")
    hung = {**full, "NodeReady": ("False", "NodeNotReady")}
    assert parse_machine(machine(version, seen=hung), version).remediation_blocked_reasons == ()
    untold = {kind: seen for kind, seen in full.items() if kind != "NodeReady"}
    (why,) = parse_machine(machine(version, seen=untold), version).remediation_blocked_reasons
    assert "no condition" in why


@BOTH
@pytest.mark.parametrize(
    ("seen", "silent"),
    [
        (("True", "NodeReady"), False),
        (("False", "NodeNotReady"), False),
        (("False", "NodeDeleted"), True),
        (("Unknown", "NodeReadyUnknown"), True),
        (("Unknown", "InspectionFailed"), True),
        (None, False),
    ],
    ids=str,
)
def test_kubelet_counts_as_unresponsive_when_node_readiness_is_unknown_or_node_is_deleted(
    version: str, seen: tuple[str, str] | None, silent: bool
) -> None:
    others = {kind: each for kind, each in HEALTHY.items() if kind != "NodeReady"}
    told = others if seen is None else {**others, "NodeReady": seen}
    assert parse_machine(machine(version, seen=told), version).is_kubelet_unresponsive is silent


@pytest.mark.parametrize(("status", "silent"), [("Unknown", True), ("False", False)])
def test_unresponsive_kubelet_is_detected_from_node_healthy_condition_on_older_cluster_api(
    status: str, silent: bool
) -> None:
    wire = before_the_upgrade(machine("v1beta1"))
    wire["status"]["conditions"] = [{"type": "NodeHealthy", "status": status}]
    assert parse_machine(wire, "v1beta1").is_kubelet_unresponsive is silent


@BOTH
def test_remediation_skips_a_talos_control_plane_machine_that_is_being_remediated_externally(
    version: str,
) -> None:
    """A TalosControlPlane ignores a MachineHealthCheck's conditions, but an external remediation acts on them."""

    def claims(kind: str) -> int:
        seen = {**HEALTHY, kind: ("False", "")}
        return len(parse_machine(control_plane_machine(version, seen=seen), version).remediation_blocked_reasons)

    assert [claims(kind) for kind in ("OwnerRemediated", "HealthCheckSucceeded", "ExternallyRemediated")] == [0, 0, 1]


@BOTH
@pytest.mark.parametrize("mark", ["skip-remediation", "remediate-machine", "delete-machine"])
def test_skip_remediation_remediate_machine_and_delete_machine_annotations_each_block_remediation(
    version: str, mark: str
) -> None:
    found = parse_machine(machine(version, annotations={f"{LABEL}{mark}": ""}), version)
    assert found.remediation_blocked_reasons == (f"it carries the annotation {LABEL}{mark}",)
