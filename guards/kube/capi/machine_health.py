"""Read the health of a Machine and its Node from the Machine's conditions, and detect a stale status.

Ready=Unknown can mean that the Node is down, or only that Cluster API cannot reach the workload cluster. In the second
case the Node is *unseen*. A status is *stale* if the Node is unseen, or if Cluster API has not yet reconciled the
Machine's current generation. A stale status does not show whether the machine works now.
"""

from dataclasses import dataclass, replace

from guards.kube.capi.conditions import (
    CONDITIONS_PATH,
    LEGACY_CONDITIONS_PATH,
    MISSING_CONDITION,
    Condition,
    get_condition,
)
from guards.kube.fields import get_int, get_label, get_list, get_str
from guards.kube.ports import Object
from guards.shared.naming import CONTROL_PLANE_LABEL
from guards.shared.values import Ready

UNSEEN_REASONS = {"ConnectionDown", "InternalError", "InspectionFailed"}
"""The reasons of NodeHealthy=Unknown which mean that Cluster API cannot inspect the Node, not that it is unhealthy."""
_HEALTH_CONDITIONS = ("NodeHealthy", "HealthCheckSucceeded")


@dataclass(frozen=True, slots=True)
class MachineHealth:
    """A Machine's health according to one style of conditions, either v1beta2 or the older one."""

    ready_condition: Condition = MISSING_CONDITION
    available_status: Ready = Ready.UNKNOWN
    is_status_stale: bool = False
    is_connection_down: bool = False
    """Whether the status is stale because Cluster API has lost its connection to the workload cluster."""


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
    """Return the Machine's health according to its NodeHealthy condition.

    This is needed for Cluster API before 1.9, where a Machine's Ready condition ignores the state of its Node.
    """
    node_healthy = get_condition(machine, LEGACY_CONDITIONS_PATH["v1beta1"], "NodeHealthy")
    return _build_health(machine, ready=node_healthy, node_healthy=node_healthy, available=node_healthy.status)


def _build_health(machine: Object, ready: Condition, node_healthy: Condition, available: Ready) -> MachineHealth:
    """Combine a Machine's Ready and NodeHealthy conditions, and decide whether they are stale."""
    unseen_reasons = set()
    if ready.status is Ready.UNKNOWN:
        unseen_reasons = {ready.reason, node_healthy.reason} & UNSEEN_REASONS
    if not get_str(machine, "status", "nodeRef", "name"):
        unseen_reasons.discard("InspectionFailed")  # there is no Node to inspect yet

    is_stale = bool(unseen_reasons) or (_is_unreconciled(machine) and ready.is_present)
    return MachineHealth(
        ready_condition=ready,
        available_status=available,
        is_status_stale=is_stale,
        is_connection_down="ConnectionDown" in unseen_reasons,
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
        is_unseen = gate.status is Ready.UNKNOWN and gate.reason in UNSEEN_REASONS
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
