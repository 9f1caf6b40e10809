"""The conditions of a simulated Machine, with the reasons and messages of Cluster API's Machine controller.

Source: cluster-api v1.14, core/reconcilers/machine/machine_controller_status.go.
"""

from datetime import datetime

from guards.simulator.conditions import (
    WAITING_FOR_HOOK,
    WAITING_FOR_MIN_READY,
    WAITING_FOR_WIPE,
    ConditionValue,
    pre_terminate_hooks,
    readiness_gates,
    value_of,
)
from guards.simulator.node_conditions import NodeConditions
from guards.simulator.ready_condition import ready_condition
from guards.simulator.records import MachineRecord


def machine_conditions(machine: MachineRecord, now: datetime, node: NodeConditions) -> dict[str, ConditionValue]:
    """Return all conditions of one machine, by type."""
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
    else:
        values |= _kubeadm_conditions(machine)
    values["Ready"] = ready_condition(machine, values, now)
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


def _kubeadm_conditions(machine: MachineRecord) -> dict[str, ConditionValue]:
    """Return the conditions that a KubeadmControlPlane has written, which the Machine controller leaves alone."""
    types = ("UpToDate", *readiness_gates(machine))
    return {type_: value_of(machine.conditions[type_]) for type_ in types if type_ in machine.conditions}


def _available_condition(machine: MachineRecord, ready: ConditionValue, now: datetime) -> ConditionValue:
    """Return the Available condition, which is True once the Machine has been Ready for minReadySeconds."""
    if ready.status != "True":
        return ConditionValue("False", "NotReady")
    ready_since = machine.conditions["Ready"].last_transition_at if machine.is_reported_ready() else now
    if machine.pool.min_ready and (now - ready_since).total_seconds() < machine.pool.min_ready:
        return ConditionValue("False", WAITING_FOR_MIN_READY)
    return ConditionValue("True", "Available")
