"""Parsing all fields of MachineSets, MachineDeployments and control planes, and Cluster status fields whose location
depends on the API version.
"""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any
from unittest.mock import ANY

import pytest

from guards.core.model import Strategy
from guards.kube.capi.clusters import parse_cluster
from guards.kube.capi.control_planes.adapter import ControlPlaneState
from guards.kube.capi.control_planes.talos import TALOS
from guards.kube.capi.fingerprints import hash_json, talos_fingerprints
from guards.kube.capi.rows import (
    ParsedPool,
    parse_control_plane,
    parse_deployment,
    parse_infrastructure_machine,
    parse_machine_set,
    parse_talos_config,
)
from guards.kube.capi.templates import parse_machine_template
from guards.kube.errors import Malformed
from guards.kube.fields import Owner
from guards.shared.values import Reference
from tests.support.kube.wire import (
    INFRASTRUCTURE,
    cluster,
    conditions,
    control_plane,
    deployment,
    infrastructure_machine,
    machine_set,
    talos_config,
)

BOTH = pytest.mark.parametrize("version", ["v1beta2", "v1beta1"])
CREATED = datetime(2026, 1, 1, 10, 0, tzinfo=UTC)
SET = ParsedPool(
    kind="MachineSet",
    name="set-1",
    uid="uid-set-1",
    cluster_name="homelab",
    owner=Owner("MachineDeployment", "uid-homelab-workers"),
    generation=1,
    replicas=2,
    strategy=Strategy("", None, None),
    paused=False,
    deleting=False,
    created_at=CREATED,
    status_replicas=3,
)


@BOTH
def test_all_needed_fields_of_a_machine_set_are_parsed(version: str) -> None:
    wire = machine_set(version, replicas=2)
    whole = replace(SET, template=parse_machine_template(wire), ready_replicas=0)
    assert parse_machine_set(wire, version) == whole
    counters = wire["status"] if version == "v1beta2" else wire["status"].setdefault("v1beta2", {})
    counters["readyReplicas"] = 2
    assert parse_machine_set(wire, version).ready_replicas == 2
    del wire["metadata"]["generation"], wire["status"]
    assert parse_machine_set(wire, version) == replace(whole, generation=0, status_replicas=0), "none is made yet"


@BOTH
def test_parsing_a_machine_deployment_reads_its_replicas_strategy_template_and_paused_flag(version: str) -> None:
    """Unlike a MachineSet, a MachineDeployment can also be paused through `spec.paused`."""
    wire = deployment(version, paused=True)
    if version == "v1beta2":
        wire["spec"]["rollout"]["after"] = "2026-01-01T12:00:00Z"
    else:
        wire["spec"]["rolloutAfter"] = "2026-01-01T12:00:00Z"
    assert parse_deployment(wire, version) == replace(
        SET,
        kind="MachineDeployment",
        name="homelab-workers",
        uid="uid-homelab-workers",
        owner=Owner("", ""),
        replicas=3,
        strategy=Strategy("RollingUpdate", 0, 1),
        paused=True,
        template=parse_machine_template(wire),
        rollout_after=CREATED + timedelta(hours=2),
    )


def test_all_needed_fields_of_a_talos_control_plane_are_parsed() -> None:
    wire = control_plane()
    config = talos_fingerprints(wire["spec"]["controlPlaneConfig"]["controlplane"])
    assert parse_control_plane(wire) == replace(
        SET,
        kind="TalosControlPlane",
        name="homelab-cp",
        uid="uid-homelab-cp",
        cluster_name="",
        owner=Owner("", ""),
        replicas=3,
        strategy=Strategy("RollingUpdate", 0, None),
        adapter=TALOS,
        control_plane_state=ControlPlaneState(
            version="v1.35.0",
            infrastructure=Reference(INFRASTRUCTURE, "MetalMachineTemplate", "metal-1"),
            config=config,
            config_hash=hash_json(config.hash_by_field),
            stale_reason=ANY,
        ),
    )


@pytest.mark.parametrize("field", ["apiVersion", "kind", "name"])
def test_incomplete_infrastructure_template_reference_is_malformed(field: str) -> None:
    wire = control_plane()
    del wire["spec"]["infrastructureTemplate"][field]
    with pytest.raises(Malformed, match=rf"homelab-cp: spec\.infrastructureTemplate\.{field} is missing$"):
        parse_control_plane(wire)


def test_each_failing_control_plane_health_condition_is_reported_with_its_message_or_reason() -> None:
    """Check that control-plane health conditions are reported under their current names and those of older providers,
    with messages truncated to 200 characters.
    """
    wire = control_plane()
    both = ("EtcdClusterHealthy", "ControlPlaneComponentsHealthy")
    names = [name for kind in both for name in (kind, f"{kind}Condition")]
    wire["status"]["conditions"] = found = conditions(**dict.fromkeys(names, ("False", "Unhealthy")))
    found += conditions(Ready=("False", "Other"))
    found[1]["message"], found[2]["message"] = "a member is gone", "x" * 201
    assert parse_control_plane(wire).control_plane_state.health_problems == (
        "EtcdClusterHealthy is False: Unhealthy",
        "EtcdClusterHealthyCondition is False: a member is gone",
        f"ControlPlaneComponentsHealthy is False: {'x' * 199}…",
        "ControlPlaneComponentsHealthyCondition is False: Unhealthy",
    )
    wire["status"]["conditions"] = conditions(**dict.fromkeys(names, ("True", "")))
    assert parse_control_plane(wire).control_plane_state.health_problems == ()


def test_parsed_talos_config_and_infrastructure_machine_are_identified_by_their_names() -> None:
    config = talos_config("cp-1-config")
    assert parse_talos_config(config, "v1alpha3") == ("cp-1-config", talos_fingerprints(config["spec"]))
    assert parse_infrastructure_machine(infrastructure_machine("cp-1-metal"), "v1alpha3") == (
        Reference(INFRASTRUCTURE, "MetalMachine", "cp-1-metal"),
        Reference(INFRASTRUCTURE, "MetalMachineTemplate", "metal-1"),
    )
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a"}}
    assert parse_infrastructure_machine(node, "v1") == (Reference("", "Node", "a"), None)


INITIALIZED = conditions(ControlPlaneInitialized=("True", ""))


@pytest.mark.parametrize(
    ("version", "status", "initialized"),
    [
        ("v1beta2", {"initialization": {"controlPlaneInitialized": True}}, True),
        ("v1beta2", {"conditions": INITIALIZED}, True),
        ("v1beta2", {"deprecated": {"v1beta1": {"conditions": INITIALIZED}}}, True),
        ("v1beta1", {"v1beta2": {"conditions": INITIALIZED}}, True),
        ("v1beta1", {"conditions": INITIALIZED}, True),
        ("v1beta1", {"conditions": conditions(ControlPlaneInitialized=("False", ""))}, False),
        ("v1beta2", {}, False),
    ],
)
def test_control_plane_counts_as_initialized_if_any_status_field_or_condition_reports_it(
    version: str, status: dict[str, Any], initialized: bool
) -> None:
    wire = cluster(version)
    wire["status"] = status
    assert parse_cluster(wire, version).control_plane_initialized is initialized


@pytest.mark.parametrize(("field", "told"), [("kind", "homelab-cp"), ("name", "TalosControlPlane"), ("", "None")])
def test_parsing_a_cluster_tolerates_an_incomplete_or_missing_control_plane_ref(field: str, told: str) -> None:
    wire = cluster()
    wire["spec"]["controlPlaneRef"].pop(field, None)
    if not field:
        wire["spec"] = {}
    assert str(parse_cluster(wire, "v1beta2").control_plane_ref) == told
