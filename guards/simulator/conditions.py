"""The conditions that Cluster API's Machine controller (v1.14) writes, with its reasons and messages.

Source: cluster-api v1.14, core/reconcilers/machine/machine_controller_status.go.

`lifecycle` updates a simulated Machine's conditions in three steps:

1. It gets NodeReady and NodeHealthy from `node_conditions`. While the workload cluster is unreachable, it uses
   `last_node_conditions` for a grace period, and `connection_down_conditions` after that.
2. `machine_conditions` adds the other conditions. Ready summarizes them, and Available follows from Ready.
3. `apply_transitions` gives each condition the time at which its status last changed.

`machine.deleted` is the deletionTimestamp of a Machine that still exists. `machine.deleting` is the stage that its
deletion has reached, such as DrainingNode, and is empty until the controller notices the deletion.
"""

from datetime import datetime, timedelta
from typing import NamedTuple

from guards.simulator.records import Condition, MachineRecord, Node


class ConditionValue(NamedTuple):
    """The content of a condition, without its transition time."""

    status: str
    reason: str
    message: str = ""


class NodeConditions(NamedTuple):
    """A Machine's conditions NodeReady and NodeHealthy."""

    ready: ConditionValue
    healthy: ConditionValue


PRE_TERMINATE_HOOK = "pre-terminate.delete.hook.machine.cluster.x-k8s.io"
"""Prefix of annotations that block a deletion after the drain until their owner removes them."""

# Reasons of the Available and Deleting conditions.
WAITING_FOR_MIN_READY = "WaitingForMinReadySeconds"
WAITING_FOR_HOOK = "WaitingForPreTerminateHook"
WAITING_FOR_WIPE = "WaitingForInfrastructureDeletion"

# Condition types.
NODE_LABELS_SET = "NodeKubeadmLabelsAndTaintsSet"
ETCD_POD_HEALTHY = "EtcdPodHealthy"
ETCD_MEMBER_HEALTHY = "EtcdMemberHealthy"
STATIC_POD_CONDITIONS = ("APIServerPodHealthy", "ControllerManagerPodHealthy", "SchedulerPodHealthy", ETCD_POD_HEALTHY)
KUBEADM_GATES = (NODE_LABELS_SET, *STATIC_POD_CONDITIONS, ETCD_MEMBER_HEALTHY)
"""The conditions that a KubeadmControlPlane writes on its Machines, and lists as their readiness gates."""
NOT_REPORTED = ConditionValue("Unknown", "NotYetReported", "Condition not yet reported")

DELETION_OVERDUE = timedelta(minutes=15)
"""Time after which the Ready condition's message reports a deletion as slow."""


def machine_conditions(machine: MachineRecord, now: datetime, node: NodeConditions) -> dict[str, ConditionValue]:
    """Return all conditions of one machine, by type."""
    values: dict[str, ConditionValue] = {
        "Deleting": _deleting_condition(machine),
        "Updating": _updating_condition(machine),
        "BootstrapConfigReady": _bootstrap_condition(machine),
        "InfrastructureReady": _infrastructure_condition(machine),
        "Paused": ConditionValue("False", "NotPaused"),
    }
    values["NodeReady"], values["NodeHealthy"] = node
    if machine.pool.scope == "workers":
        values["UpToDate"] = up_to_date_condition(machine)
    else:
        values |= _kubeadm_conditions(machine)
    values["Ready"] = _ready_condition(machine, values, now)
    values["Available"] = _available_condition(machine, values["Ready"], now)
    return values


def _available_condition(machine: MachineRecord, ready: ConditionValue, now: datetime) -> ConditionValue:
    """Return the Available condition, which is True once the Machine has been Ready for minReadySeconds."""
    if ready.status != "True":
        return ConditionValue("False", "NotReady")
    ready_since = machine.conditions["Ready"].last_transition_at if machine.is_reported_ready() else now
    if machine.pool.min_ready and (now - ready_since).total_seconds() < machine.pool.min_ready:
        return ConditionValue("False", WAITING_FOR_MIN_READY)
    return ConditionValue("True", "Available")


def _value_of(condition: Condition) -> ConditionValue:
    return ConditionValue(condition.status, condition.reason, condition.message)


def readiness_gates(machine: MachineRecord) -> tuple[str, ...]:
    """Return the further conditions that must be True for the Machine to be Ready."""
    return KUBEADM_GATES if machine.pool.kind == "KubeadmControlPlane" else ()


def _kubeadm_conditions(machine: MachineRecord) -> dict[str, ConditionValue]:
    """Return the conditions that a KubeadmControlPlane has written, which the Machine controller leaves alone."""
    types = ("UpToDate", *readiness_gates(machine))
    return {type_: _value_of(machine.conditions[type_]) for type_ in types if type_ in machine.conditions}


def apply_transitions(
    old: dict[str, Condition], values: dict[str, ConditionValue], now: datetime
) -> dict[str, Condition]:
    """Return the updated conditions, keeping the transition time of those whose status is unchanged."""
    new = {}
    for type_, (status, reason, message) in values.items():
        before = old.get(type_)
        since = before.last_transition_at if before and before.status == status else now
        new[type_] = Condition(status, reason, message, since)
    return new


def pre_terminate_hooks(machine: MachineRecord) -> list[str]:
    """Return the pre-terminate hook annotations that block the machine's deletion."""
    return sorted(key for key in machine.annotations if key.startswith(PRE_TERMINATE_HOOK))


def _deleting_condition(machine: MachineRecord) -> ConditionValue:
    if not machine.deleting_reason:
        return ConditionValue("False", "NotDeleting")
    if machine.deleting_reason == "DrainingNode":
        node = machine.node.name if machine.node else ""
        return ConditionValue("True", "DrainingNode", f"Drain not completed yet (Node {node})")
    if machine.deleting_reason == WAITING_FOR_HOOK:
        hooks = ",".join(pre_terminate_hooks(machine))
        return ConditionValue("True", WAITING_FOR_HOOK, f"Waiting for pre-terminate hooks to succeed (hooks: {hooks})")
    if machine.deleting_reason == WAITING_FOR_WIPE:
        return ConditionValue("True", WAITING_FOR_WIPE, f"Waiting for {machine.infrastructure.kind} to be deleted")
    return ConditionValue("True", machine.deleting_reason)


def _updating_condition(machine: MachineRecord) -> ConditionValue:
    if not machine.updating_reason:
        return ConditionValue("False", "NotUpdating")

    if machine.updating_reason == "InPlaceUpdateFailed":
        message = "UpdateMachine hook failed: please check controller logs for errors"
    else:
        message = "In-place update in progress: applying the configuration"
    return ConditionValue("True", machine.updating_reason, message)


def _bootstrap_condition(machine: MachineRecord) -> ConditionValue:
    if machine.infrastructure_gone:
        return ConditionValue("False", "Deleted", f"{machine.bootstrap_config.kind} has been deleted")
    if machine.bootstrap_ready:
        return ConditionValue("True", "Ready")
    message = f"{machine.bootstrap_config.kind} status.initialization.dataSecretCreated is false"
    return ConditionValue("False", "NotReady", message)


def _infrastructure_condition(machine: MachineRecord) -> ConditionValue:
    if machine.infrastructure_gone:
        return ConditionValue("False", "Deleted", "MetalMachine has been deleted")
    if machine.infrastructure_error:
        return ConditionValue("False", "NotReady", machine.infrastructure_error)
    if machine.infrastructure_ready:
        return ConditionValue("True", "Ready")
    return ConditionValue("False", "NotReady", "MetalMachine status.initialization.provisioned is false")


def connection_down_conditions(probed_at: datetime) -> NodeConditions:
    """Return NodeReady and NodeHealthy for when Cluster API considers the workload API unreachable."""
    down = ConditionValue("Unknown", "ConnectionDown", f"Last successful probe at {probed_at:%Y-%m-%dT%H:%M:%SZ}")
    return NodeConditions(ready=down, healthy=down)


def last_node_conditions(machine: MachineRecord) -> NodeConditions | None:
    """Return the NodeReady and NodeHealthy conditions that the Machine already has, or None if either is missing."""
    ready = machine.conditions.get("NodeReady")
    healthy = machine.conditions.get("NodeHealthy")
    if ready is None or healthy is None:
        return None
    return NodeConditions(_value_of(ready), _value_of(healthy))


def node_conditions(machine: MachineRecord) -> NodeConditions:
    """Return NodeReady and NodeHealthy, derived from the Node in the workload cluster."""
    node = machine.node
    if node is not None and not node.removed:
        return NodeConditions(_node_ready(node), _node_healthy(node))
    missing = _node_missing(machine)
    return NodeConditions(ready=missing, healthy=missing)


def _node_missing(machine: MachineRecord) -> ConditionValue:
    """Return the value of both Node conditions for a Machine whose Node is deleted or has not registered yet."""
    if machine.node is not None and machine.deleted:
        return ConditionValue("False", "NodeDeleted", f"Node {machine.node.name} has been deleted")
    if machine.node is not None:
        message = f"Node {machine.node.name} has been deleted while the Machine still exists"
        return ConditionValue("False", "NodeDeleted", message)
    if machine.deleted:
        return ConditionValue("Unknown", "NodeDoesNotExist", "Node does not exist")
    return ConditionValue("Unknown", "InspectionFailed", describe_awaited_node(machine))


def describe_awaited_node(machine: MachineRecord) -> str:
    """Return the message for a Machine that has no Node yet."""
    if machine.infrastructure_ready:
        return f"Waiting for a Node with spec.providerID {provider_id(machine)} to exist"
    return "Waiting for MetalMachine to report spec.providerID"


def _node_ready(node: Node) -> ConditionValue:
    if node.status == "True":
        return ConditionValue("True", "NodeReady")
    reason = "NodeNotReady" if node.status == "False" else "NodeReadyUnknown"
    return ConditionValue(node.status, reason, f"* Node.Ready: {node.message}")


def _node_healthy(node: Node) -> ConditionValue:
    if node.status == "True" and node.has_disk_pressure:
        return ConditionValue("False", "NodeNotHealthy", "* Node.DiskPressure: kubelet has disk pressure")
    if node.status == "True":
        return ConditionValue("True", "NodeHealthy")
    if node.status == "False":
        return ConditionValue("False", "NodeNotHealthy", f"* Node.Ready: {node.message}")
    return ConditionValue("Unknown", "NodeHealthyUnknown", f"* Node.AllConditions: {node.message}")


def up_to_date_condition(machine: MachineRecord) -> ConditionValue:
    """Return the UpToDate condition, whose message lists how the Machine differs from its pool's template."""
    desired = machine.pool.template
    actual = machine.template
    differences = []
    if desired.version != actual.version:
        differences.append(f"* Version {actual.version}, {desired.version} required")
    if desired.config != actual.config:
        differences.append(f"* {machine.bootstrap_config.kind} is not up-to-date")
    if desired.infrastructure != actual.infrastructure:
        differences.append("* MetalMachine is not up-to-date")
    if differences:
        return ConditionValue("False", "NotUpToDate", "\n".join(differences))
    return ConditionValue("True", "UpToDate")


def _ready_condition(machine: MachineRecord, values: dict[str, ConditionValue], now: datetime) -> ConditionValue:
    """Summarize the other conditions. The message lists those that are False before those that are Unknown."""
    lines_by_status: dict[str, list[str]] = {"False": [], "Unknown": []}
    if values["Deleting"].status == "True":
        lines_by_status["False"].append(f"* Deleting: {_deletion_summary(machine, now)}")
    if values["Updating"].status == "True":
        lines_by_status["False"].append(f"* Updating: {values['Updating'].message}")

    for type_ in ("BootstrapConfigReady", "InfrastructureReady", "NodeHealthy"):
        status, reason, message = values[type_]
        # A deleting Machine is expected to lose its Node and its other objects.
        is_expected = machine.deleted is not None and reason in ("Deleted", "NodeDeleted", "NodeDoesNotExist")
        if status != "True" and not is_expected:
            separator = "\n  " if message.startswith("*") else " "  # a list is nested
            lines_by_status[status].append(f"* {type_}:{separator}{message}")

    gates = {type_: values.get(type_, NOT_REPORTED) for type_ in readiness_gates(machine)}
    for status in lines_by_status:
        messages = {type_: gate.message for type_, gate in gates.items() if gate.status == status}
        lines_by_status[status] += component_lines(messages)

    if lines_by_status["False"]:
        return ConditionValue("False", "NotReady", "\n".join(lines_by_status["False"] + lines_by_status["Unknown"]))
    if lines_by_status["Unknown"]:
        return ConditionValue("Unknown", "ReadyUnknown", "\n".join(lines_by_status["Unknown"]))
    return ConditionValue("True", "Ready")


def component_lines(messages: dict[str, str]) -> list[str]:
    """Return a line for each condition's message. The static pods share one line if all have the same message."""
    pod_messages = {messages.get(type_) for type_ in STATIC_POD_CONDITIONS}
    all_pods_agree = len(pod_messages) == 1
    lines = {}
    for type_, message in messages.items():
        is_merged = all_pods_agree and type_ in STATIC_POD_CONDITIONS
        name = "Control plane components" if is_merged else type_
        lines[name] = f"* {name}: {message}"
    return list(lines.values())


def _deletion_summary(machine: MachineRecord, now: datetime) -> str:
    overdue = machine.deleted is not None and now - machine.deleted > DELETION_OVERDUE
    since = " since more than 15m" if overdue else ""
    return f"Machine deletion in progress{since}, stage: {machine.deleting_reason}"


def provider_id(machine: MachineRecord) -> str:
    return f"sidero://{machine.host or machine.infrastructure.uid}"
