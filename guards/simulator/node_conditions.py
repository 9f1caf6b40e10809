"""The conditions NodeReady and NodeHealthy, in which a simulated Machine reports the state of its Node.

Source: cluster-api v1.14, core/reconcilers/machine/machine_controller_status.go.
"""

from datetime import datetime
from typing import NamedTuple

from guards.simulator.conditions import ConditionValue, provider_id, value_of
from guards.simulator.records import MachineRecord, Node


class NodeConditions(NamedTuple):
    """A Machine's conditions NodeReady and NodeHealthy."""

    ready: ConditionValue
    healthy: ConditionValue


def node_conditions(machine: MachineRecord) -> NodeConditions:
    """Return NodeReady and NodeHealthy, derived from the Node in the workload cluster."""
    node = machine.node
    if node is not None and not node.removed:
        return NodeConditions(_node_ready(node), _node_healthy(node))
    missing = _node_missing(machine)
    return NodeConditions(ready=missing, healthy=missing)


def last_node_conditions(machine: MachineRecord) -> NodeConditions | None:
    """Return the NodeReady and NodeHealthy conditions that the Machine already has, or None if either is missing."""
    ready = machine.conditions.get("NodeReady")
    healthy = machine.conditions.get("NodeHealthy")
    if ready is None or healthy is None:
        return None
    return NodeConditions(value_of(ready), value_of(healthy))


def connection_down_conditions(probed_at: datetime) -> NodeConditions:
    """Return NodeReady and NodeHealthy for when Cluster API considers the workload API unreachable."""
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
