"""The simulated Machine controller, which reports the actual state of a machine in its conditions.

The reasons and messages are those of Cluster API. NodeReady and NodeHealthy report the state of the Node, and Ready
summarizes the other conditions. The status falls behind while the controller is paused, is delayed, or cannot reach the
workload cluster.

Source: cluster-api v1.14, core/reconcilers/machine/machine_controller_status.go.
"""

from datetime import datetime, timedelta
from typing import NamedTuple

from guards.simulator.conditions import (
    STATIC_POD_CONDITIONS,
    WAITING_FOR_HOOK,
    WAITING_FOR_MIN_READY,
    WAITING_FOR_WIPE,
    ConditionValue,
    apply_transitions,
    pre_terminate_hooks,
    provider_id,
    readiness_gates,
    value_of,
)
from guards.simulator.records import MachineRecord, Node
from guards.simulator.state import ClusterState

CONDITIONS_GRACE = timedelta(minutes=5)
"""How long Cluster API keeps the last node conditions without contact (--remote-conditions-grace-period)."""

_NOT_REPORTED = ConditionValue("Unknown", "NotYetReported", "Condition not yet reported")
DELETION_OVERDUE = timedelta(minutes=15)  # after which the Ready condition's message reports a deletion as slow


def update_machine_status(world: ClusterState, machine: MachineRecord) -> None:
    """Update the Machine's status as the Machine controller does. If it is paused, write only the Paused condition."""
    if not world.exists(machine):
        return
    if world.is_paused(machine):
        _write_paused_condition(world, machine)
        return
    if world.engine.elapsed_seconds < machine.status_stale_until_second:
        return  # a test delays the controller, and has scheduled another update for when the delay ends

    values = machine_conditions(machine, world.wall_clock(), _observed_node_conditions(world, machine))
    conditions = apply_transitions(machine.conditions, values, world.wall_clock())
    node_name = machine.node_seen  # the name in status.nodeRef
    if machine.node and world.workload_reachable:
        node_name = machine.node.name

    is_unchanged = conditions == machine.conditions and node_name == machine.node_seen
    if is_unchanged and machine.generation == machine.observed_generation:
        return

    if node_name and not machine.has_node_ref:
        machine.node_seen_at = world.wall_clock()
    machine.conditions = conditions
    machine.node_seen = node_name
    machine.observed_generation = machine.generation
    if conditions["Available"].reason == WAITING_FOR_MIN_READY:
        # Look again just after minReadySeconds, when the Machine becomes Available.
        world.engine.after(machine.pool.min_ready + 1, lambda: update_machine_status(world, machine))
    world.touch(machine)
    world.schedule_reconcile(machine.pool)


def _write_paused_condition(world: ClusterState, machine: MachineRecord) -> None:
    """Set Paused to True, unless the Machine has no status yet."""
    values = {"Paused": ConditionValue("True", "Paused")}
    paused = apply_transitions(machine.conditions, values, world.wall_clock())
    if machine.conditions and machine.conditions.get("Paused") != paused["Paused"]:
        machine.conditions = machine.conditions | paused
        world.touch(machine)


# NodeReady and NodeHealthy


class NodeConditions(NamedTuple):
    ready: ConditionValue
    healthy: ConditionValue


def _observed_node_conditions(world: ClusterState, machine: MachineRecord) -> NodeConditions:
    """Without contact, both conditions keep their last values for a grace period and then report ConnectionDown."""
    lost_at = world.cluster.contact_lost_at
    if lost_at is not None:
        ready = machine.conditions.get("NodeReady")
        healthy = machine.conditions.get("NodeHealthy")
        if ready is None or healthy is None or has_lost_contact(world):
            return connection_down_conditions(lost_at)
        return NodeConditions(value_of(ready), value_of(healthy))

    node = machine.node
    if node is not None and not node.removed:
        return NodeConditions(_node_ready(node), _node_healthy(node))
    missing = _node_missing(machine)
    return NodeConditions(ready=missing, healthy=missing)


def has_lost_contact(world: ClusterState) -> bool:
    """Return whether the workload cluster has been unreachable for so long that Cluster API reports ConnectionDown."""
    lost_at = world.cluster.contact_lost_at
    return lost_at is not None and world.now() - lost_at > CONDITIONS_GRACE


def connection_down_conditions(probed_at: datetime) -> NodeConditions:
    down = ConditionValue("Unknown", "ConnectionDown", f"Last successful probe at {probed_at:%Y-%m-%dT%H:%M:%SZ}")
    return NodeConditions(ready=down, healthy=down)


def describe_awaited_node(machine: MachineRecord) -> str:
    """Return the message for a Machine that has no Node yet."""
    if machine.infrastructure_ready:
        return f"Waiting for a Node with spec.providerID {provider_id(machine)} to exist"
    return "Waiting for MetalMachine to report spec.providerID"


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


# The other conditions


def machine_conditions(machine: MachineRecord, now: datetime, node: NodeConditions) -> dict[str, ConditionValue]:
    values: dict[str, ConditionValue] = {
        "Deleting": _deleting_condition(machine),
        "Updating": _updating_condition(machine),
        "BootstrapConfigReady": _bootstrap_condition(machine),
        "InfrastructureReady": _infrastructure_condition(machine),
        "Paused": ConditionValue("False", "NotPaused"),
        "NodeReady": node.ready,
        "NodeHealthy": node.healthy,
    }
    if machine.pool.scope == "workers":
        values["UpToDate"] = up_to_date_condition(machine)
        for type_ in ("HealthCheckSucceeded", "OwnerRemediated"):  # other controllers write these
            if type_ in machine.conditions:
                values[type_] = value_of(machine.conditions[type_])
    else:
        # The Machine controller leaves alone what the control plane and a MachineHealthCheck have written.
        for type_ in ("UpToDate", "HealthCheckSucceeded", "OwnerRemediated", *readiness_gates(machine)):
            if type_ in machine.conditions:
                values[type_] = value_of(machine.conditions[type_])
    values["Ready"] = _ready_condition(machine, values, now)
    values["Available"] = _available_condition(machine, values["Ready"], now)
    return values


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


def up_to_date_condition(machine: MachineRecord) -> ConditionValue:
    """Return the UpToDate condition, whose message lists how the Machine differs from its pool's template."""
    desired = machine.pool.template
    actual = machine.template
    differences = ["* Certificates will expire soon"] if machine.has_expiring_certificates else []
    if desired.version != actual.version:
        differences.append(f"* Version {actual.version}, {desired.version} required")
    if desired.config != actual.config:
        differences.append(f"* {machine.bootstrap_config.kind} is not up-to-date")
    if desired.infrastructure != actual.infrastructure:
        differences.append("* MetalMachine is not up-to-date")
    if differences:
        return ConditionValue("False", "NotUpToDate", "\n".join(differences))
    return ConditionValue("True", "UpToDate")


def _available_condition(machine: MachineRecord, ready: ConditionValue, now: datetime) -> ConditionValue:
    """Return the Available condition, which is True once the Machine has been Ready for minReadySeconds."""
    if ready.status != "True":
        return ConditionValue("False", "NotReady")
    ready_since = now
    if machine.is_reported_ready():
        ready_since = machine.conditions["Ready"].last_transition_at
    if machine.pool.min_ready and (now - ready_since).total_seconds() < machine.pool.min_ready:
        return ConditionValue("False", WAITING_FOR_MIN_READY)
    return ConditionValue("True", "Available")


# Ready


def _ready_condition(machine: MachineRecord, values: dict[str, ConditionValue], now: datetime) -> ConditionValue:
    """Summarize the other conditions. The message lists those that are False before those that are Unknown."""
    failures = _progress_lines(machine, values, now) + _lines_with_status(machine, values, "False")
    unknowns = _lines_with_status(machine, values, "Unknown")
    if failures:
        return ConditionValue("False", "NotReady", "\n".join(failures + unknowns))
    if unknowns:
        return ConditionValue("Unknown", "ReadyUnknown", "\n".join(unknowns))
    return ConditionValue("True", "Ready")


def _progress_lines(machine: MachineRecord, values: dict[str, ConditionValue], now: datetime) -> list[str]:
    """Describe a deletion or an update in progress. Either makes the Machine not Ready."""
    lines = []
    if values["Deleting"].status == "True":
        progress = "in progress"
        if machine.deleted is not None and now - machine.deleted > DELETION_OVERDUE:
            progress += " since more than 15m"
        lines.append(f"* Deleting: Machine deletion {progress}, stage: {machine.deleting_reason}")
    if values["Updating"].status == "True":
        lines.append(f"* Updating: {values['Updating'].message}")
    return lines


def _lines_with_status(machine: MachineRecord, values: dict[str, ConditionValue], status: str) -> list[str]:
    """Describe the conditions that Ready requires to be True, but that have this status."""
    lines = []
    for type_ in ("BootstrapConfigReady", "InfrastructureReady", "NodeHealthy"):
        condition = values[type_]
        # A deleting Machine is expected to lose its Node and its other objects.
        is_expected = machine.deleted is not None and condition.reason in ("Deleted", "NodeDeleted", "NodeDoesNotExist")
        if condition.status == status and not is_expected:
            separator = "\n  " if condition.message.startswith("*") else " "  # a list is nested
            lines.append(f"* {type_}:{separator}{condition.message}")

    gate_messages = {}
    for type_ in readiness_gates(machine):
        gate = values.get(type_, _NOT_REPORTED)
        if gate.status == status:
            gate_messages[type_] = gate.message
    return lines + component_lines(gate_messages)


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
