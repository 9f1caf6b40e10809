"""Parsing a Cluster API object into its internal record (a row), with the same result for v1beta1 and v1beta2."""

from datetime import timedelta

import pytest

from guards.core.model import Strategy
from guards.kube.capi.clusters import parse_cluster
from guards.kube.capi.machines import parse_machine
from guards.kube.capi.rows import parse_control_plane, parse_deployment, parse_talos_config
from guards.kube.errors import Malformed
from guards.parameters import parse_required_conditions
from guards.shared.values import Ready
from tests.support.kube.wire import (
    HEALTHY,
    before_the_upgrade,
    cluster,
    conditions,
    control_plane,
    deployment,
    machine,
    metadata,
)

VERSIONS = ["v1beta2", "v1beta1"]
BOTH = pytest.mark.parametrize("version", VERSIONS)


# updates in place, addresses, required conditions


@BOTH
@pytest.mark.parametrize(
    ("annotations", "updating"),
    [
        ({"in-place-updates.internal.cluster.x-k8s.io/update-in-progress": ""}, "update-in-progress is set"),
        ({"runtime.cluster.x-k8s.io/pending-hooks": "UpdateMachine"}, "pending-hooks holds UpdateMachine"),
        ({"runtime.cluster.x-k8s.io/pending-hooks": "AfterX,UpdateMachine"}, "pending-hooks holds UpdateMachine"),
        ({"runtime.cluster.x-k8s.io/pending-hooks": "AfterX, UpdateMachine"}, "pending-hooks holds UpdateMachine"),
        ({"runtime.cluster.x-k8s.io/pending-hooks": "AfterClusterUpgrade,CanUpdateMachine"}, ""),
        ({"in-place-updates.internal.cluster.x-k8s.io/pending-acknowledge-move": ""}, ""),
        ({}, ""),
    ],
)
def test_in_place_update_is_detected_from_update_in_progress_or_pending_hooks_annotation(
    version: str, annotations: dict[str, str], updating: str
) -> None:
    found = parse_machine(machine(version, annotations=annotations), version).in_place_update_message
    assert found.endswith(updating)
    assert bool(found) is bool(updating)


@BOTH
def test_only_valid_ip_addresses_and_hostnames_are_kept(version: str) -> None:
    wire = machine(version)
    wire["status"]["addresses"] = [
        {"type": "ExternalIP", "address": "203.0.113.7"},
        {"type": "InternalIP", "address": "10.0.0.7"},
        {"type": "InternalIP", "address": "fd00::7"},
        {"type": "InternalIP", "address": "10.0.0.7\x1b[2J"},
        {"type": "InternalIP", "address": "10.0.0"},
        {"type": "InternalIP", "address": ""},
        {"type": "InternalIP"},
        {"type": "Hostname", "address": "Node-7.lan"},
        {"type": "Hostname", "address": "node-7\n"},
        {"type": "Hostname", "address": "-"},
        {"type": "Hostname", "address": "a" * 254},
        {"type": "InternalDNS", "address": "node-7.internal"},
        {"type": "Weird", "address": "10.0.0.8"},
    ]
    row = parse_machine(wire, version)
    assert row.addresses == ("10.0.0.7", "fd00::7", "203.0.113.7")
    assert row.hostnames == ("Node-7.lan",)


@BOTH
def test_required_machine_condition_is_unmet_if_it_is_false_unknown_or_missing(version: str) -> None:
    seen = {**HEALTHY, "Settled": ("True", "Synced"), "Quiet": ("False", "Resync"), "Asked": ("Unknown", "")}
    wire = machine(version, seen=seen)
    new = wire["status"]["conditions"] if version == "v1beta2" else wire["status"]["v1beta2"]["conditions"]
    next(one for one in new if one["type"] == "Quiet")["message"] = "3 volumes\nleft"
    row = parse_machine(wire, version, parse_required_conditions("Settled,Quiet,Asked,Absent"))
    assert row.unmet_condition_messages == (
        "Quiet is False: Resync: 3 volumes left",
        "Asked is Unknown",
        "Absent is missing",
    )
    assert parse_machine(wire, version).unmet_condition_messages == ()


@BOTH
def test_legacy_v1beta1_condition_does_not_satisfy_the_required_conditions_parameter(version: str) -> None:
    wire = before_the_upgrade(machine(version))
    assert parse_machine(wire, version, parse_required_conditions("NodeHealthy")).unmet_condition_messages == (
        "NodeHealthy is missing",
    )


@BOTH
def test_missing_max_surge_and_max_unavailable_are_parsed_as_none_instead_of_defaults(version: str) -> None:
    bare = deployment(version)
    root = bare["spec"]["rollout"] if version == "v1beta2" else bare["spec"]
    root["strategy"] = {}
    assert parse_deployment(bare, version).strategy == Strategy("RollingUpdate", None, None)


@BOTH
def test_min_ready_seconds_and_readiness_gates_are_parsed(version: str) -> None:
    def row(gates: list[dict[str, str]], seconds: int | None) -> tuple[timedelta, bool]:
        wire = deployment(version)
        wire["spec"]["template"]["spec"]["readinessGates"] = gates
        where = wire["spec"]["template"]["spec"] if version == "v1beta2" else wire["spec"]
        where["minReadySeconds"] = seconds
        found = parse_deployment(wire, version)
        return found.min_ready_duration, found.has_readiness_gates

    assert row([], None) == (timedelta(0), False)
    assert row([{"conditionType": "Settled"}], 90) == (timedelta(seconds=90), True)


@pytest.mark.parametrize("seconds", [-1, 2**31, 2**63, "90"])
def test_out_of_range_or_non_integer_min_ready_seconds_is_malformed(seconds: object) -> None:
    wire = deployment("v1beta1", minReadySeconds=seconds)
    with pytest.raises(Malformed, match=r"MachineDeployment default/homelab-workers: spec\.minReadySeconds"):
        parse_deployment(wire, "v1beta1")


def test_a_control_plane_without_a_version_is_malformed() -> None:
    wire = control_plane()
    del wire["spec"]["version"]
    with pytest.raises(Malformed, match=r"TalosControlPlane default/homelab-cp: spec\.version"):
        parse_control_plane(wire)


def test_parsed_talos_config_contains_no_secret_values() -> None:
    wire = {
        "kind": "TalosConfig",
        "metadata": metadata("TalosConfig", "x"),
        "spec": {"generateType": "worker", "data": "SECRET-DATA", "configPatches": [{"value": "SECRET-PATCH"}]},
        "status": {"talosConfig": "SECRET-STATUS", "dataSecretName": "x"},
    }
    assert "SECRET" not in repr(parse_talos_config(wire, "v1alpha3"))


@BOTH
def test_failed_remote_connection_probe_condition_of_a_cluster_is_parsed_as_a_lost_connection(version: str) -> None:
    wire = cluster(version)
    status = wire["status"] if version == "v1beta2" else wire["status"]["v1beta2"]
    status["conditions"] = conditions(RemoteConnectionProbe=("False", "ProbeFailed"))
    assert parse_cluster(wire, version).remote_connection_status is Ready.FALSE


def test_hold_annotation_on_a_cluster_counts_as_set_even_if_its_value_is_empty() -> None:
    wire = {"kind": "Cluster", "metadata": metadata("Cluster", "homelab", annotations={"capi-rollout/hold": ""})}
    assert parse_cluster(wire, "v1beta2").hold_annotation == ""


def test_waiting_for_node_message_comes_from_node_healthy_condition_or_else_ready_condition() -> None:
    wire = machine()
    del wire["status"]["nodeRef"]
    ready, healthy = wire["status"]["conditions"] = conditions(Ready=("False", ""), NodeHealthy=("Unknown", ""))
    ready["message"] = "* InfrastructureReady: ok\n* NodeHealthy: Waiting for a Node with spec.providerID metal://4711"
    assert (
        parse_machine(wire, "v1beta2").waiting_for_node_message
        == "Waiting for a Node with spec.providerID metal://4711"
    )
    healthy["message"] = "Waiting for it"
    assert parse_machine(wire, "v1beta2").waiting_for_node_message == "Waiting for it"
    wire["status"]["nodeRef"] = {"name": "w-1"}
    assert parse_machine(wire, "v1beta2").waiting_for_node_message == ""
