"""Read from a Machine's conditions whether it works, why not, whether it ever has, and whether it may be remediated.

Ready=Unknown can mean that the Node is down, or only that Cluster API cannot reach the workload cluster. In the second
case the Node is *unseen*. A status is *stale* if the Node is unseen, or if Cluster API has not yet reconciled the
Machine's current generation. A stale status does not show whether the machine works now.

A new Machine needs bootstrap data, then infrastructure, then a Node, and must finally become Ready. Each stage has a
function that returns the cause as one line, without secrets. The caller picks the stage at which the Machine is stuck.

A Machine that has ever worked may hold data. A condition records only its last transition. If that coincides with the
Machine's start, it has not changed since.

In all functions, `version` is the API version at which the Machine was read.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from guards.kube.capi.conditions import (
    BOOTSTRAP_CONDITIONS,
    CONDITIONS_PATH,
    LEGACY_CONDITIONS_PATH,
    MAX_CAUSE_CHARS,
    MAX_REASON_CHARS,
    MISSING_CONDITION,
    Condition,
    flatten_message,
    get_condition,
    parse_summary,
    summary_lines,
)
from guards.kube.capi.redaction import redact_config
from guards.kube.fields import creation_time, get_annotation, get_int, get_label, get_list, get_owner, get_str, get_time
from guards.kube.ports import Object
from guards.shared.naming import CONTROL_PLANE_LABEL, DELETE_MACHINE, REMEDIATE_MACHINE, SKIP_REMEDIATION
from guards.shared.values import Ready

_UNSEEN_REASONS = {"ConnectionDown", "InternalError", "InspectionFailed"}
"""The reasons of NodeHealthy=Unknown which mean that Cluster API cannot inspect the Node, not that it is unhealthy."""
_HEALTH_CONDITIONS = ("NodeHealthy", "HealthCheckSucceeded")

_UNINFORMATIVE_REASONS = {"NotReady", "NoReasonReported", "WaitingForDataSecret", "WaitingForInfrastructure"}
_FLAG_IS_FALSE = re.compile(r"\w+ status\.[\w.]+ is false")
"""The pattern of the placeholder message that Cluster API writes while a provider reports no condition."""

_SAME_MOMENT_TOLERANCE = timedelta(seconds=10)  # too short for a Node to become Ready, receive data and fail again


@dataclass(frozen=True, slots=True)
class MachineHealth:
    """A Machine's health according to one style of conditions, either v1beta2 or the older one."""

    ready_condition: Condition = MISSING_CONDITION
    available_status: Ready = Ready.UNKNOWN
    is_status_stale: bool = False
    is_connection_down: bool = False  # it is stale because Cluster API has lost the workload cluster


def read_health(machine: Object, path: tuple[str, ...]) -> MachineHealth:
    """Return the Machine's health according to its v1beta2-style conditions, which are at `path`."""
    ready = get_condition(machine, path, "Ready")
    node_healthy = get_condition(machine, path, "NodeHealthy")
    available = get_condition(machine, path, "Available")
    health = _build_health(machine, ready, node_healthy, available.status)

    is_unknown_with_healthy_node = ready.status is Ready.UNKNOWN and node_healthy.status is Ready.TRUE
    if is_unknown_with_healthy_node and _gates_are_unseen(machine, path):
        return replace(health, is_status_stale=True)
    return health


def read_legacy_health(machine: Object) -> MachineHealth:
    """Return the health according to NodeHealthy. Before Cluster API 1.9, the Ready condition ignores the Node."""
    node_healthy = get_condition(machine, LEGACY_CONDITIONS_PATH["v1beta1"], "NodeHealthy")
    return _build_health(machine, ready=node_healthy, node_healthy=node_healthy, available=node_healthy.status)


def _build_health(machine: Object, ready: Condition, node_healthy: Condition, available: Ready) -> MachineHealth:
    """Combine a Machine's Ready and NodeHealthy conditions, and decide whether they are stale."""
    unseen_reasons = set()
    if ready.status is Ready.UNKNOWN:
        unseen_reasons = {ready.reason, node_healthy.reason} & _UNSEEN_REASONS
    if not get_str(machine, "status", "nodeRef", "name"):
        unseen_reasons.discard("InspectionFailed")  # there is no Node to inspect yet

    is_stale = bool(unseen_reasons) or (_is_unreconciled(machine) and ready.is_present)
    return MachineHealth(
        ready, available, is_status_stale=is_stale, is_connection_down="ConnectionDown" in unseen_reasons
    )


def _gates_are_unseen(machine: Object, path: tuple[str, ...]) -> bool:
    """Return whether each readiness gate of a control-plane Machine is True, or Unknown for lack of a connection.

    One failed connection to etcd makes KubeadmControlPlane set a gate of every Machine to Unknown. Gates that are all
    True also count, because a different controller computes Ready and may leave it Unknown for a moment after they
    recover.
    """
    gate_types = [get_str(gate, "conditionType") for gate in get_list(machine, "spec", "readinessGates")]
    gates = [get_condition(machine, path, gate_type) for gate_type in gate_types]

    if not gates:
        return False

    for gate in gates:
        is_unseen = gate.status is Ready.UNKNOWN and gate.reason in _UNSEEN_REASONS
        if gate.status is not Ready.TRUE and not is_unseen:
            return False
    return get_label(machine, CONTROL_PLANE_LABEL) is not None


def _is_unreconciled(machine: Object) -> bool:
    """Return whether Cluster API has yet to reconcile the Machine's current generation."""
    observed = get_int(machine, "status", "observedGeneration")
    if observed is None:
        return False
    generation = get_int(machine, "metadata", "generation") or 0
    return observed < generation


def node_ready_condition(machine: Object, version: str) -> Condition:
    """Return the Machine's NodeReady condition, which mirrors the Ready condition of its Node.

    Before Cluster API 1.9 there is no such condition, so return NodeHealthy. That one also reflects memory, disk and
    PID pressure on the Node.
    """
    if get_list(machine, *CONDITIONS_PATH[version]):
        return get_condition(machine, CONDITIONS_PATH[version], "NodeReady")
    return get_condition(machine, LEGACY_CONDITIONS_PATH[version], "NodeHealthy")


def is_kubelet_silent(node_ready: Condition) -> bool:
    """Return whether the kubelet has stopped reporting or the Node was deleted. A missing condition is inconclusive."""
    if not node_ready.is_present:
        return False
    return node_ready.status is Ready.UNKNOWN or node_ready.reason == "NodeDeleted"


def is_failing(machine: Object, path: tuple[str, ...]) -> bool:
    """Return whether the Machine's Node is unhealthy, or the Machine has failed a MachineHealthCheck."""
    return any(get_condition(machine, path, kind).status is Ready.FALSE for kind in _HEALTH_CONDITIONS)


def remediation_request_time(machine: Object, path: tuple[str, ...]) -> datetime | None:
    """Return when a MachineHealthCheck handed the Machine to its owner. None if it has not, or passes again."""
    remediated = get_condition(machine, path, "OwnerRemediated")
    passes = get_condition(machine, path, "HealthCheckSucceeded").status is Ready.TRUE
    return remediated.last_transition_at if remediated.status is Ready.FALSE and not passes else None


def is_remediation_due(machine: Object, path: tuple[str, ...]) -> bool:
    """Return whether the Machine's owner has begun to delete it for a MachineHealthCheck."""
    remediated = get_condition(machine, path, "OwnerRemediated")
    return remediated.status is Ready.FALSE and remediated.reason == "MachineDeleting"


def awaits_bootstrap_data(machine: Object, version: str) -> bool:
    """Return whether the bootstrap provider has yet to generate the Machine's configuration."""
    return _first_condition(machine, version, *BOOTSTRAP_CONDITIONS).status is Ready.FALSE


def bootstrap_pending_reason(machine: Object, version: str) -> str:
    """Return why the Machine has no bootstrap data; empty if the provider gives no cause."""
    reason, message = _provider_reason_and_message(machine, version, *BOOTSTRAP_CONDITIONS)
    return flatten_message(f"{reason}: {redact_config(message)}".strip(": "))


def is_infrastructure_unready(machine: Object, version: str) -> bool:
    """Return whether the Machine's InfrastructureReady condition is False.

    The `infrastructureProvisioned` flag cannot show a later failure, because Cluster API never resets it.
    """
    return _first_condition(machine, version, "InfrastructureReady").status is Ready.FALSE


def infrastructure_unready_reason(machine: Object, version: str) -> str:
    """Return why the Machine's infrastructure is not ready; empty if the provider gives no cause."""
    parts = _provider_reason_and_message(machine, version, "InfrastructureReady")
    return flatten_message(": ".join(part for part in parts if part))


def missing_node_cause(machine: Object, version: str, limit: int) -> str:
    """Return Cluster API's message about the Node that it is waiting for."""
    node_healthy = get_condition(machine, CONDITIONS_PATH[version], "NodeHealthy")
    return flatten_message(node_healthy.message or _summary_entry(machine, version, "NodeHealthy"), limit)


def not_ready_cause(machine: Object, version: str, limit: int = MAX_CAUSE_CHARS) -> str:
    """Return why a Machine with a Node is not Ready: the Node's conditions, a health check or a readiness gate."""
    ready = get_condition(machine, CONDITIONS_PATH[version], "Ready")
    if ready.status is Ready.TRUE:
        return ""

    node_healthy = _first_condition(machine, version, "NodeHealthy")
    lines = list(summary_lines(ready.message))
    if node_healthy.status is not Ready.TRUE and "NodeHealthy" not in parse_summary(ready.message):
        lines.insert(0, node_healthy.message.removeprefix("* "))
    return flatten_message("\n* ".join(lines), limit)


def _first_condition(machine: Object, version: str, *condition_types: str) -> Condition:
    """Return the first of these conditions that the Machine has. Without v1beta2 conditions, search the legacy ones."""
    path = CONDITIONS_PATH[version]
    if not get_list(machine, *path):
        path = LEGACY_CONDITIONS_PATH[version]
    for condition_type in condition_types:
        candidate = get_condition(machine, path, condition_type)
        if candidate.is_present:
            return candidate
    return MISSING_CONDITION


def _provider_reason_and_message(machine: Object, version: str, *condition_types: str) -> tuple[str, str]:
    """Return the reason and message of a Machine condition that Cluster API copies from a provider's object.

    Generic texts that give no cause, such as `NoReasonReported`, are replaced by "".
    """
    mirrored = _first_condition(machine, version, *condition_types)
    if mirrored.status is Ready.TRUE:
        return "", ""

    message = mirrored.message or _summary_entry(machine, version, condition_types[0])
    if _FLAG_IS_FALSE.fullmatch(message):
        message = ""
    if mirrored.reason in _UNINFORMATIVE_REASONS:
        return "", message
    return mirrored.reason, message


def _summary_entry(machine: Object, version: str, condition_type: str) -> str:
    """Return what the message of the Machine's Ready condition says about the condition of this type."""
    ready = get_condition(machine, CONDITIONS_PATH[version], "Ready")
    return parse_summary(ready.message).get(condition_type, "")


def was_never_available(machine: Object, path: tuple[str, ...]) -> bool:
    """Return whether Available has been False since the Machine was created.

    Ready cannot show that, because it alternates between False and Unknown while a machine starts.
    """
    available = get_condition(machine, path, "Available")
    if available.status is not Ready.FALSE or available.last_transition_at is None:
        return False
    # After a restore from a backup, a condition can be much older than its Machine, which must not count.
    return abs(available.last_transition_at - creation_time(machine)) <= _SAME_MOMENT_TOLERANCE


def was_never_ready(machine: Object, node_ready: Condition) -> bool:
    """Return whether the Node has not been Ready since the Machine was created, or since the Node appeared."""
    # A Machine enters the phase Running when its Node is found, and `lastUpdated` is when the phase last changed.
    is_running = get_str(machine, "status", "phase") == "Running"
    found_at = get_time(machine, "status", "lastUpdated") if is_running else None
    if node_ready.status is Ready.TRUE or node_ready.last_transition_at is None:
        return False
    start_times = (creation_time(machine), found_at)
    return any(abs(node_ready.last_transition_at - start) <= _SAME_MOMENT_TOLERANCE for start in start_times if start)


def find_remediation_blockers(machine: Object, version: str) -> Iterator[str]:
    """Yield the reasons not to reboot or delete the Machine.

    For example, an operator or a MachineHealthCheck has marked it with an annotation or condition. A Ready Node is also
    a reason, because the problem is then elsewhere, such as a full disk or a readiness gate that waits for storage.
    """
    conditions_path = CONDITIONS_PATH[version]
    for key in (SKIP_REMEDIATION, REMEDIATE_MACHINE, DELETE_MACHINE):
        if get_annotation(machine, key) is not None:
            yield f"it carries the annotation {key}"

    condition_types = ["ExternallyRemediated"]
    if get_owner(machine).kind == "MachineSet":  # a TalosControlPlane ignores these conditions
        condition_types = ["OwnerRemediated", "HealthCheckSucceeded", *condition_types]
    for condition_type in condition_types:
        if get_condition(machine, conditions_path, condition_type).status is Ready.FALSE:
            yield f"its condition {condition_type} is False: a MachineHealthCheck is remediating it"

    node_ready = node_ready_condition(machine, version)
    ready = get_condition(machine, conditions_path, "Ready")
    if ready.status is Ready.TRUE:
        return
    if not node_ready.is_present:
        yield "no condition reports whether its Node is Ready"
    elif node_ready.status is Ready.TRUE:
        why = not_ready_cause(machine, version, MAX_REASON_CHARS) or flatten_message(ready.reason)
        yield f"its Node is Ready, something else is wrong, which a reboot may make worse: {why}"
