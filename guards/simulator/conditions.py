"""The condition types, reasons and helpers that the simulated controllers share.

A controller computes a `ConditionValue` for each type, and `apply_transitions` adds the lastTransitionTime.
"""

from datetime import datetime
from typing import NamedTuple

from guards.simulator.records import Condition, MachineRecord


class ConditionValue(NamedTuple):
    """The content of a condition, without its transition time."""

    status: str
    reason: str
    message: str = ""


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


def value_of(condition: Condition) -> ConditionValue:
    return ConditionValue(condition.status, condition.reason, condition.message)


def readiness_gates(machine: MachineRecord) -> tuple[str, ...]:
    """Return the further conditions that must be True for the Machine to be Ready."""
    return KUBEADM_GATES if machine.pool.kind == "KubeadmControlPlane" else ()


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


def provider_id(machine: MachineRecord) -> str:
    return f"sidero://{machine.host or machine.infrastructure.uid}"
