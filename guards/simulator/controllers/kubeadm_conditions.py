"""How the KubeadmControlPlane controller judges the static pods and the etcd member of each Machine, and sums them up.

Source: cluster-api v1.14.2, controlplane/kubeadm/pkg/workload_cluster_conditions.go. A name in parentheses at the end
of a docstring is the Go function that is simulated.
"""

from guards.simulator.conditions import (
    ETCD_MEMBER_HEALTHY,
    ETCD_POD_HEALTHY,
    KUBEADM_GATES,
    NODE_LABELS_SET,
    STATIC_POD_CONDITIONS,
    ConditionValue,
    apply_transitions,
)
from guards.simulator.controllers.machine_status import (
    component_lines,
    connection_down_conditions,
    describe_awaited_node,
    has_lost_contact,
    up_to_date_condition,
    update_machine_status,
)
from guards.simulator.records import MachineRecord, PoolRecord
from guards.simulator.state import ClusterState

ETCD_HEALTHY = "EtcdClusterHealthy"
COMPONENTS_HEALTHY = "ControlPlaneComponentsHealthy"

DELETING = ConditionValue("False", "Deleting", "Machine is deleting")


def inspect_machines(world: ClusterState, pool: PoolRecord, machines: list[MachineRecord]) -> None:
    """Write the conditions of the Machines, and summarize them (reconcileControlPlaneAndMachinesConditions).

    Without a connection to the workload cluster, the health conditions keep their values for a grace period.
    """
    for machine in machines:
        if machine.conditions:  # the Machine controller writes the first status
            values = {"UpToDate": up_to_date_condition(machine)} | _health_conditions(world, machine)
            _write_machine_conditions(world, machine, values)

    if world.workload_reachable:
        member_errors = _members_without_machine(world, machines)
        summaries = {
            ETCD_HEALTHY: _summarize(machines, (ETCD_MEMBER_HEALTHY,), errors=member_errors),
            COMPONENTS_HEALTHY: _summarize(machines, STATIC_POD_CONDITIONS, errors=[]),
        }
    else:
        summaries = _conditions_while_unreachable(world, (ETCD_HEALTHY, COMPONENTS_HEALTHY))
    set_conditions(world, pool, summaries)


def set_conditions(world: ClusterState, pool: PoolRecord, values: dict[str, ConditionValue]) -> None:
    """Write these conditions of the KubeadmControlPlane for its current generation, and keep the others."""
    conditions = pool.conditions | apply_transitions(pool.conditions, values, world.wall_clock())
    generations = pool.condition_generations | dict.fromkeys(values, pool.generation)
    if (conditions, generations) != (pool.conditions, pool.condition_generations):
        pool.conditions = conditions
        pool.condition_generations = generations
        world.touch(pool)


def _write_machine_conditions(world: ClusterState, machine: MachineRecord, values: dict[str, ConditionValue]) -> None:
    """Write conditions of a Machine. Its Ready condition follows later, because another controller computes it."""
    conditions = machine.conditions | apply_transitions(machine.conditions, values, world.wall_clock())
    if conditions != machine.conditions:
        machine.conditions = conditions
        world.touch(machine)
        world.schedule_reconcile(machine.pool)
        # `plan.notice` is the Machine controller's delay in reacting to a change.
        world.engine.after(machine.plan.notice, lambda: update_machine_status(world, machine))


def _conditions_while_unreachable(world: ClusterState, condition_types: tuple[str, ...]) -> dict[str, ConditionValue]:
    """Return ConnectionDown for each of these condition types once the grace period is over, and nothing before."""
    lost_at = world.cluster.contact_lost_at
    if lost_at is None or not has_lost_contact(world):
        return {}
    condition = connection_down_conditions(lost_at).ready  # the same value as NodeReady
    return dict.fromkeys(condition_types, condition)


def _health_conditions(world: ClusterState, machine: MachineRecord) -> dict[str, ConditionValue]:
    if not world.workload_reachable:
        return _conditions_while_unreachable(world, KUBEADM_GATES)
    conditions = _static_pod_conditions(machine)
    conditions[ETCD_MEMBER_HEALTHY] = _etcd_member_condition(world, machine)
    return conditions


def _members_without_machine(world: ClusterState, machines: list[MachineRecord]) -> list[str]:
    """Return an error line for each etcd member whose name is not the Node name of any Machine."""
    node_names = {machine.node_seen for machine in machines}
    names = [member.name for member in world.etcd.members if member.name not in node_names]
    return [f"* Etcd member {name} does not have a corresponding Machine" for name in names]


def _summarize(machines: list[MachineRecord], condition_types: tuple[str, ...], errors: list[str]) -> ConditionValue:
    """Summarize conditions of the Machines for the KubeadmControlPlane (aggregateConditionsFromMachinesToKCP).

    The summary is False if any condition is False or there are `errors`, which concern no single Machine. Otherwise it
    is Unknown if any condition is. Machines with the same message share one entry.
    """
    has_failure = bool(errors)
    names_by_message: dict[str, list[str]] = {}
    for machine in machines:
        if any(machine.has_condition(condition_type, "False") for condition_type in condition_types):
            has_failure = True
        unmet_messages = _unmet_condition_messages(machine, condition_types)
        if unmet_messages:
            message = "\n".join(f"  {line}" for line in component_lines(unmet_messages))
            names_by_message.setdefault(message, []).append(machine.name)

    lines = []
    for message, names in names_by_message.items():
        noun = "Machines" if len(names) > 1 else "Machine"
        lines.append(f"* {noun} {', '.join(names)}:\n{message}")
    if has_failure:
        return ConditionValue("False", "NotHealthy", "\n".join(lines + errors))
    if lines:
        return ConditionValue("Unknown", "HealthUnknown", "\n".join(lines))
    return ConditionValue("True", "Healthy")


def _unmet_condition_messages(machine: MachineRecord, condition_types: tuple[str, ...]) -> dict[str, str]:
    """Return the message of each of these conditions that is False or Unknown, by type."""
    messages = {}
    for condition_type in condition_types:
        # A machine that has no providerID yet does not make the summary Unknown.
        is_unknown = machine.has_condition(condition_type, "Unknown") and machine.infrastructure_ready
        if is_unknown or machine.has_condition(condition_type, "False"):
            messages[condition_type] = machine.conditions[condition_type].message
    return messages


def _static_pod_conditions(machine: MachineRecord) -> dict[str, ConditionValue]:
    """Return the conditions of the static pods and of the Node's labels (UpdateStaticPodConditions).

    A Node that is NotReady does not affect them. They are Unknown only if the kubelet is silent.
    """
    node = machine.node
    all_types = (NODE_LABELS_SET, *STATIC_POD_CONDITIONS)
    labels_set = {NODE_LABELS_SET: ConditionValue("True", "Set")}
    if machine.deleted:
        conditions = dict.fromkeys(all_types, DELETING)
        if node is not None and machine.has_node_ref and not node.removed:
            conditions.update(labels_set)
        return conditions

    if node is None or not machine.has_node_ref:
        return dict.fromkeys(all_types, _inspection_failed(describe_awaited_node(machine)))
    if node.removed:
        return dict.fromkeys(all_types, _inspection_failed(f"Node {node.name} does not exist"))
    if node.status == "Unknown":
        return dict.fromkeys(all_types, _inspection_failed(f"Node {node.name} is unreachable"))
    if node.is_offline:
        return {}  # nothing updates the status of the pods until Kubernetes notices the silence

    if not machine.has_finished_boot:
        starting = ConditionValue("False", "Provisioning", "Waiting for startup or readiness probes")
        return labels_set | dict.fromkeys(STATIC_POD_CONDITIONS, starting)

    running = ConditionValue("True", "Running")
    conditions = labels_set | dict.fromkeys(STATIC_POD_CONDITIONS, running)
    if machine.etcd_stopped:
        conditions[ETCD_POD_HEALTHY] = ConditionValue("False", "Failed", "CrashLoopBackOff")
    return conditions


def _etcd_member_condition(world: ClusterState, machine: MachineRecord) -> ConditionValue:
    """Return EtcdMemberHealthy (updateManagedEtcdConditions, compareMachinesAndMembers).

    The controller asks one member for the list of all. So a voter counts as healthy even if it is down.
    """
    member = world.etcd.member_of(machine)
    if machine.has_node_ref and member is None and world.etcd.has_quorum:
        return ConditionValue("False", "NotHealthy", f"Etcd doesn't have an etcd member for Node {machine.node_seen}")
    if machine.deleted:
        return DELETING
    if not machine.has_node_ref:
        return _inspection_failed(describe_awaited_node(machine))
    if member is None or not world.etcd.has_quorum:
        return _inspection_failed("Failed to get etcd members: context deadline exceeded")
    if member.is_learner:
        return ConditionValue("False", "NotHealthy", "Waiting for learner etcd member to be promoted")

    # An alarm reads like `NOSPACE of member 1a2b`.
    alarms = [alarm.split()[0] for alarm in world.etcd.alarms if alarm.endswith(f" {member.id:x}")]
    if alarms:
        return ConditionValue("False", "NotHealthy", f"Etcd reports alarms: {', '.join(alarms)}")
    return ConditionValue("True", "Healthy")


def _inspection_failed(message: str) -> ConditionValue:
    return ConditionValue("Unknown", "InspectionFailed", message)
