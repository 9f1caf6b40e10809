"""Reading why a Machine or pool is stuck from Cluster API's conditions, with limited length and without leaking Talos
configuration values.
"""

from typing import Any

import pytest

from guards.core.rollout.tracking.completion import describe_machine_wait, describe_unfinished
from guards.kube.capi.assemble import assemble_snapshot
from guards.kube.capi.conditions import MAX_CAUSE_CHARS
from guards.kube.capi.machines import parse_machine
from guards.kube.capi.redaction import redact_config
from guards.kube.capi.rows import parse_control_plane, parse_deployment, parse_machine_set
from guards.parameters import Scope, parse_required_conditions
from tests.guards.kube.capi.test_snapshot import BOTH, NOW, rows
from tests.support.kube.wire import (
    before_the_upgrade,
    control_plane,
    control_plane_machine,
    deployment,
    machine,
    machine_set,
)

Wire = dict[str, Any]
CNI = "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady"
UNSTABLE = 'TalosControlPlane default/homelab-cp is upgrading ("ControlPlaneIsStable" preflight check failed)'
SECRET = "hunter2"


def listed(**conditions: tuple[str, str, str]) -> list[Wire]:
    keys = ("type", "status", "reason", "message")
    return [dict(zip(keys, (kind, *values), strict=True)) for kind, values in conditions.items()]


def reporting(wire: Wire, version: str, **conditions: tuple[str, str, str]) -> Wire:
    (wire["status"] if version == "v1beta2" else wire["status"].setdefault("v1beta2", {}))["conditions"] = listed(
        **conditions
    )
    return wire


def unprovisioned(version: str, **conditions: tuple[str, str, str]) -> Wire:
    wire = machine(version)
    wire["status"] = {}
    return reporting(wire, version, **conditions)


def reason(wire: Wire, version: str = "v1beta2") -> str:
    return describe_machine_wait(assemble_snapshot(rows(version, wire), NOW).machines[0])


@BOTH
def test_missing_bootstrap_data_is_not_blamed_on_the_infrastructure(version: str) -> None:
    wire = unprovisioned(
        version,
        BootstrapConfigReady=("False", "DataSecretGenerationFailed", "the patch does not apply"),
        InfrastructureReady=("False", "NotReady", "waiting for bootstrap data"),
    )
    assert reason(wire, version) == "waiting for bootstrap data: DataSecretGenerationFailed: the patch does not apply"


@BOTH
@pytest.mark.parametrize(
    ("reported", "cause"),
    [
        (("False", "NoServers", "no server matches"), ": NoServers: no server matches"),
        (("False", "NotReady", "MetalMachine status.initialization.provisioned is false"), ""),
    ],
)
def test_not_ready_reason_quotes_the_infrastructure_providers_message_unless_it_is_a_placeholder(
    version: str, reported: tuple[str, str, str], cause: str
) -> None:
    wire = unprovisioned(version, BootstrapConfigReady=("True", "Ready", ""), InfrastructureReady=reported)
    assert reason(wire, version) == f"waiting for infrastructure{cause}"


@BOTH
@pytest.mark.parametrize(
    ("summary", "cause"),
    [
        (f"* NodeHealthy:\n  * Node.Ready: {CNI}", f"Node.Ready: {CNI}"),
        ("* StorageSettled: 3 volumes rebuild", "StorageSettled: 3 volumes rebuild"),
        ("* HealthCheckSucceeded: no\n* a.io/Gate: shut", "HealthCheckSucceeded: no; a.io/Gate: shut"),
    ],
)
def test_not_ready_cause_comes_from_ready_condition_message(version: str, summary: str, cause: str) -> None:
    wire = reporting(machine(version), version, Ready=("False", "NotReady", summary))
    assert reason(wire, version) == f"NotReady: {cause}"


def test_not_ready_reason_of_a_machine_comes_from_its_v1beta1_conditions_if_it_has_no_newer_ones() -> None:
    wire = before_the_upgrade(machine("v1beta1"))
    wire["status"]["conditions"] = listed(NodeHealthy=("False", "NodeConditionsFailed", CNI))
    assert CNI in reason(wire, "v1beta1")
    wire["status"] = {"conditions": listed(BootstrapReady=("False", "DataSecretGenerationFailed", ""))}
    assert reason(wire, "v1beta1") == "waiting for bootstrap data: DataSecretGenerationFailed"


def test_condition_messages_are_truncated_and_stripped_of_control_characters() -> None:
    nasty = "\x1b[2J\r\u202e\n" + "word " * 5_000
    wire = reporting(machine(), "v1beta2", Ready=("False", "NotReady", nasty), Deleting=("True", "Draining", nasty))
    wire["metadata"]["deletionTimestamp"] = "2026-01-01T11:00:00Z"
    row = parse_machine(wire, "v1beta2")
    assert (row.not_ready_message + row.deletion_message).isprintable()
    assert 0 < len(row.not_ready_message) <= MAX_CAUSE_CHARS
    assert 0 < len(row.deletion_message) <= 2 * MAX_CAUSE_CHARS


@pytest.mark.parametrize(
    ("message", "secret"),
    [
        (f"unknown keys found during decoding:\nmachine:\n  pasword: {SECRET}", SECRET),
        (f"unknown keys found during decoding:\n* Other: {SECRET}", SECRET),
        (f"cannot unmarshal !!str `{SECRET}` into int", SECRET),
        (f'invalid value "a\\"b {SECRET}"', SECRET),
        (f"invalid value '{SECRET}'", SECRET),
        (f"cannot merge map[auth:{SECRET}]", SECRET),
        (f"cannot fetch https://admin:{SECRET}@example.org", SECRET),
        (f"bad field password: {SECRET}", SECRET),
        ("invalid token abcdef.0123456789abcdef", "0123456789abcdef"),
        ("bad PEM LS0tLS1CRUdJTi/BFRDI1NTE5+IFBSSVZBVEU=", "BFRDI1NTE5"),
    ],
)
def test_configuration_values_are_redacted_from_bootstrap_error_messages(message: str, secret: str) -> None:
    conditions = {
        "BootstrapConfigReady": ("False", "DataSecretGenerationFailed", message),
        "Ready": ("False", "NotReady", f"* BootstrapConfigReady: {message}"),
        "NodeReady": ("True", "NodeReady", ""),
    }
    for wire in (unprovisioned("v1beta2", **conditions), reporting(machine(), "v1beta2", **conditions)):
        row = parse_machine(wire, "v1beta2", parse_required_conditions("Ready,BootstrapConfigReady"))
        assert message[:7] in row.not_ready_message
        assert secret not in repr(assemble_snapshot(rows("v1beta2", machines=(row,)), NOW))
    provider = reporting(
        control_plane(), "v1beta2", MachinesCreated=("False", "BootstrapTemplateCloningFailed", message)
    )
    assert secret not in parse_control_plane(provider).blocked_reason


@pytest.mark.parametrize(
    "message",
    [
        "JSON6902 patches are not supported for multi-document machine configuration",
        "replace operation does not apply: doc is missing path: /machine/network/interfaces/0/dhcpOptions",
        "failure applying StrategicPatches: machine.install.extraKernelArgs can't be merged",
    ],
)
def test_bootstrap_error_without_configuration_values_is_not_redacted(message: str) -> None:
    assert redact_config(message) == message


def workers(version: str, machine_set_wire: Wire, deployment_wire: Wire, count: int = 2) -> str:
    machines = [machine(version, f"w-{number}") for number in range(count)]
    found = rows(
        version,
        machines=tuple(parse_machine(each, version) for each in machines),
        machine_sets=(parse_machine_set(machine_set_wire, version),),
        deployments=(parse_deployment(deployment_wire, version),),
    )
    return "".join(describe_unfinished(assemble_snapshot(found, NOW), [Scope.WORKERS]))


@BOTH
def test_failed_machine_set_preflight_check_is_reported_as_blocker(version: str) -> None:
    message = f"Scaling up from 2 to 3 replicas is blocked because:\n* {UNSTABLE}"
    wire = reporting(machine_set(version), version, ScalingUp=("True", "ScalingUp", message))
    wire["status"]["replicas"] = 2
    assert workers(version, wire, deployment(version)).endswith(f"blocked: {UNSTABLE}")
    assert workers(version, wire, deployment(version), count=3) == "", "an outdated message keeps no pool unfinished"


def test_failed_preflight_check_of_a_v1beta1_machine_set_is_reported_as_the_reason_its_pool_is_stuck() -> None:
    wire = machine_set("v1beta1")
    wire["status"] = {"replicas": 2, "conditions": listed(MachinesCreated=("False", "PreflightCheckFailed", UNSTABLE))}
    assert UNSTABLE in workers("v1beta1", wire, deployment("v1beta1"))


@pytest.mark.parametrize(
    ("status", "message", "cause"),
    [
        ("True", "Scaling up from 2 to 3 replicas", ""),
        ("True", "Scaling up from 2 to 3 replicas is blocked because X does not exist", "X does not exist"),
        ("False", "Scaling up would be blocked because X does not exist", "X does not exist"),
    ],
)
def test_machine_deployment_is_reported_as_blocked_if_its_template_does_not_exist(
    status: str, message: str, cause: str
) -> None:
    wire = reporting(deployment(), "v1beta2", ScalingUp=(status, "", message))
    assert workers("v1beta2", machine_set(), wire).partition("blocked: ")[2] == cause


@pytest.mark.parametrize(
    ("reason", "cause"), [("InternalError", "InternalError: see log"), ("WaitingForReplicasSet", "")]
)
def test_internal_error_condition_of_a_machine_deployment_is_reported_as_the_reason_it_is_blocked(
    reason: str, cause: str
) -> None:
    wire = reporting(deployment(), "v1beta2", ScalingUp=("Unknown", reason, "see log"))
    assert workers("v1beta2", machine_set(), wire).partition("blocked: ")[2] == cause


@pytest.mark.parametrize(
    ("conditions", "cause"),
    [
        ({"Resized": ("False", "ScalingUp", "Scaling up control plane to 3 replicas (actual 2)")}, ""),
        ({"Resized": ("False", "ScalingUp", "Scaling up control plane to 3 replicas (actual 2): no etcd")}, "no etcd"),
        ({"MachinesCreated": ("False", "MachineGenerationFailed", "denied")}, "MachineGenerationFailed: denied"),
    ],
)
def test_control_plane_scale_up_failure_is_reported_as_blocker(
    conditions: dict[str, tuple[str, str, str]], cause: str
) -> None:
    row = parse_control_plane(reporting(control_plane(), "v1beta2", **conditions))
    snapshot = assemble_snapshot(rows("v1beta2", control_plane_machine(), control_plane=row), NOW)
    assert describe_unfinished(snapshot, [Scope.CONTROL_PLANE])[0].partition("blocked: ")[2] == cause
