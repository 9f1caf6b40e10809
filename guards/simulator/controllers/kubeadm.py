"""A simulation of the KubeadmControlPlane controller, as far as the gate depends on it.

Each reconcile writes the health conditions, and then does one thing: it handles the pre-terminate hook of a deleting
Machine, or creates or deletes a Machine. Its preflight checks wait for the static pods and for etcd, but not for a Node
to be Ready. Failure domains, external etcd, remediation and in-place updates are not simulated.

Source: cluster-api v1.14.2, controlplane/kubeadm/reconcilers/kubeadmcontrolplane. The status follows updateStatus in
its status.go, and the health conditions follow controlplane/kubeadm/pkg/workload_cluster_conditions.go. A name in
parentheses at the end of a docstring is the Go function that is simulated.
"""

from dataclasses import dataclass

from guards.simulator.admission import KUBEADM_HOOK
from guards.simulator.conditions import (
    ETCD_MEMBER_HEALTHY,
    ETCD_POD_HEALTHY,
    KUBEADM_GATES,
    NODE_LABELS_SET,
    STATIC_POD_CONDITIONS,
    ConditionValue,
    apply_transitions,
    pre_terminate_hooks,
)
from guards.simulator.controllers.back_off import back_off
from guards.simulator.controllers.control_plane import (
    add_pre_terminate_hooks,
    copy_counters_to_cluster,
    find_outdated,
    find_waiting_for_hook,
    lowest_version,
    max_surge_of,
    remove_leftover_members,
    select_for_deletion,
    watched_state,
    write_machine_conditions,
)
from guards.simulator.controllers.lifecycle import create_machine, delete_machine, provision
from guards.simulator.controllers.machine_sets import replica_counters
from guards.simulator.controllers.machine_status import (
    component_lines,
    connection_down_conditions,
    describe_awaited_node,
    has_lost_contact,
    up_to_date_condition,
)
from guards.simulator.etcd import quorum_size
from guards.simulator.records import MachineRecord, PoolRecord
from guards.simulator.state import ClusterState

# Seconds until the next reconcile: during a deletion, after failed preflight checks, and while a pod is unhealthy.
_DELETION_RETRY_SECONDS = 30.0
PREFLIGHT_RETRY_SECONDS = 15.0
_UNHEALTHY_RETRY_SECONDS = 20.0
# The fewest seconds between two reconciles: normally, and after failed preflight checks.
_RATE_LIMIT_SECONDS = 1.0
_PREFLIGHT_RATE_LIMIT_SECONDS = 5.0

_ETCD_HEALTHY = "EtcdClusterHealthy"
_COMPONENTS_HEALTHY = "ControlPlaneComponentsHealthy"

DELETING = ConditionValue("False", "Deleting", "Machine is deleting")


@dataclass(frozen=True, slots=True)
class ReconcileResult:
    failed: bool = False
    requeue_after_seconds: float = 0.0  # 0 if no reconcile is requested
    preflight_messages: tuple[str, ...] = ()  # what the preflight checks wait for, if they have failed


def reconcile_kubeadm(world: ClusterState, pool: PoolRecord) -> None:
    """Reconcile a KubeadmControlPlane, if that is due, and schedule the next reconcile (Reconcile)."""
    if world.is_paused(pool):
        pool.watched_state = None  # so that resuming the pool ends its back-off
        return
    now = world.engine.elapsed_seconds
    watched = watched_state(world, pool)
    if watched == pool.watched_state and now < pool.retry_at_second:
        return  # still backing off, and nothing has changed
    if now < pool.rate_limited_until_second:
        world.requeue(pool, pool.rate_limited_until_second - now)
        return
    pool.watched_state = watched

    machines = world.machines(pool)
    result = _take_next_step(world, pool, machines)
    _write_status(world, pool, machines, result.preflight_messages, failed=result.failed)
    _schedule_next_reconcile(world, pool, result)


def _schedule_next_reconcile(world: ClusterState, pool: PoolRecord, result: ReconcileResult) -> None:
    """Apply the rate limit, and back off or requeue as the result requires (reconcilerWrapper.Reconcile)."""
    rate_limit = _RATE_LIMIT_SECONDS
    if result.preflight_messages:
        rate_limit = _PREFLIGHT_RATE_LIMIT_SECONDS
    # The engine counts in milliseconds.
    pool.rate_limited_until_second = round(world.engine.elapsed_seconds + rate_limit, 3)
    if result.failed:
        back_off(world, pool)
        return

    pool.failed_reconcile_count = 0
    if result.requeue_after_seconds:
        world.requeue(pool, result.requeue_after_seconds)
    elif pool.conditions[_COMPONENTS_HEALTHY].status == "False":
        world.requeue(pool, _UNHEALTHY_RETRY_SECONDS)


def _take_next_step(world: ClusterState, pool: PoolRecord, machines: list[MachineRecord]) -> ReconcileResult:
    """Take the next step of a rollout or of scaling (reconcile, rollingUpdate)."""
    add_pre_terminate_hooks(world, machines, KUBEADM_HOOK)
    _inspect_machines(world, pool, machines)
    if not world.workload_reachable:
        return ReconcileResult(failed=True)

    remove_leftover_members(world, machines)  # reconcileEtcdMembers
    if any(machine.deleted for machine in machines):
        return _handle_pre_terminate_hook(world, machines)

    outdated = find_outdated(pool, machines)
    surge = max_surge_of(pool) if outdated else 0
    if len(machines) < pool.replicas + surge:
        return _scale_up(world, pool, machines)
    if outdated or len(machines) > pool.replicas:
        return _scale_down(world, machines, select_for_deletion(machines, outdated))
    return ReconcileResult()


def _scale_up(world: ClusterState, pool: PoolRecord, machines: list[MachineRecord]) -> ReconcileResult:
    """Create a Machine, once all existing ones are healthy (scaleUpControlPlane)."""
    if unhealthy := _unhealthy_components(machines):
        return ReconcileResult(requeue_after_seconds=PREFLIGHT_RETRY_SECONDS, preflight_messages=unhealthy)
    new_machine = create_machine(world, pool, pool.template, owner=pool)
    add_pre_terminate_hooks(world, [new_machine], KUBEADM_HOOK)
    provision(world, new_machine)
    return ReconcileResult()


def _scale_down(world: ClusterState, machines: list[MachineRecord], victim: MachineRecord) -> ReconcileResult:
    """Delete the victim, once all other machines are healthy (scaleDownControlPlane)."""
    other_machines = [machine for machine in machines if machine is not victim]
    if unhealthy := _unhealthy_components(other_machines):
        return ReconcileResult(requeue_after_seconds=PREFLIGHT_RETRY_SECONDS, preflight_messages=unhealthy)
    if not world.admission.admits_delete(victim):
        return ReconcileResult(failed=True)
    delete_machine(world, victim)
    return ReconcileResult()


def _unhealthy_components(machines: list[MachineRecord]) -> tuple[str, ...]:
    """Return what is not healthy on these machines. Unknown counts as unhealthy (checkHealthiness)."""
    unhealthy = []
    if not all(_has_healthy_pods(machine) for machine in machines):
        unhealthy.append("control plane components")
    if not all(machine.has_condition(ETCD_MEMBER_HEALTHY) for machine in machines):
        unhealthy.append("etcd cluster")
    return tuple(unhealthy)


def _handle_pre_terminate_hook(world: ClusterState, machines: list[MachineRecord]) -> ReconcileResult:
    """Remove the etcd member of a drained Machine, and release the hook (reconcilePreTerminateHook).

    Unlike the community Talos provider, it never gives up.
    """
    retry_later = ReconcileResult(requeue_after_seconds=_DELETION_RETRY_SECONDS)
    victim = find_waiting_for_hook(machines, KUBEADM_HOOK)
    # Other hooks run first, because they may need the kubelet, which depends on the local etcd member.
    if victim is None or pre_terminate_hooks(victim) != [KUBEADM_HOOK]:
        return retry_later

    other_machines = [machine for machine in machines if machine is not victim]
    if other_machines and not any(_has_healthy_pods(machine) for machine in other_machines):
        return retry_later

    # No member is removed for the last machine of the cluster, or for a machine without a Node, because members are
    # identified by their Node's name.
    if other_machines and victim.has_node_ref:
        if not world.etcd.has_quorum:
            return ReconcileResult(failed=True)
        if not _expects_quorum_without(world, victim):
            return retry_later
        if not world.etcd.remove(victim):
            return ReconcileResult(failed=True)

    del victim.annotations[KUBEADM_HOOK]
    world.touch(victim)
    return retry_later  # the Machine still has to finish deleting


def _expects_quorum_without(world: ClusterState, victim: MachineRecord) -> bool:
    """Return whether the controller expects etcd to keep its quorum without the victim (targetEtcdClusterHealthy).

    It goes by EtcdMemberHealthy, which stays True for a member that is down. Only etcd itself then refuses.
    """
    remaining_members = [member for member in world.etcd.members if member.machine is not victim]
    unhealthy_count = 0
    for member in remaining_members:
        if member.is_learner:
            return False
        if world.exists(member.machine) and not member.machine.has_condition(ETCD_MEMBER_HEALTHY):
            unhealthy_count += 1
    return len(remaining_members) - unhealthy_count >= quorum_size(len(remaining_members))


def _has_healthy_pods(machine: MachineRecord) -> bool:
    return all(machine.has_condition(condition_type) for condition_type in STATIC_POD_CONDITIONS)


# The status


def _write_status(
    world: ClusterState, pool: PoolRecord, machines: list[MachineRecord], waits_for: tuple[str, ...], *, failed: bool
) -> None:
    """Write the status at the end of a reconcile. `waits_for` is what its preflight checks have found unhealthy.

    If the reconcile has `failed`, `observedGeneration` is not updated. A DELETE that the gate rejects fails the
    reconcile, so the field lags for as long as the gate holds a rollout.
    """
    progress = {
        "RollingOut": _rolling_out_condition(machines),
        "ScalingUp": _scaling_up_condition(pool, machines, waits_for),
    }
    _set_conditions(world, pool, progress)

    status = {**replica_counters(machines), "version": lowest_version(pool, machines)}
    observed_generation = pool.observed_generation if failed else pool.generation
    if (status, observed_generation) != (pool.status, pool.observed_generation):
        pool.status = status
        pool.observed_generation = observed_generation
        world.touch(pool)
    copy_counters_to_cluster(world, pool, machines)


def _rolling_out_condition(machines: list[MachineRecord]) -> ConditionValue:
    """Return the RollingOut condition, which lists why machines are outdated, with version changes first."""
    outdated = [machine for machine in machines if machine.has_condition("UpToDate", "False")]
    if not outdated:
        return ConditionValue("False", "NotRollingOut")

    reasons = set()
    for machine in outdated:
        reasons.update(machine.conditions["UpToDate"].message.splitlines())
    ordered = sorted(reasons, key=lambda line: (not line.startswith("* Version"), line))
    heading = f"Rolling out {len(outdated)} not up-to-date replicas"
    return ConditionValue("True", "RollingOut", "\n".join((heading, *ordered)))


def _scaling_up_condition(
    pool: PoolRecord, machines: list[MachineRecord], waits_for: tuple[str, ...]
) -> ConditionValue:
    """Return the ScalingUp condition, which names the unhealthy components that block a new Machine."""
    if len(machines) >= pool.replicas:
        return ConditionValue("False", "NotScalingUp")

    message = f"Scaling up from {len(machines)} to {pool.replicas} replicas"
    if waits_for:
        message += " is blocked because:"
        for component in waits_for:
            message += f"\n* waiting for {component} to become healthy"
    return ConditionValue("True", "ScalingUp", message)


# The health conditions


def _inspect_machines(world: ClusterState, pool: PoolRecord, machines: list[MachineRecord]) -> None:
    """Write the conditions of the Machines, and summarize them (reconcileControlPlaneAndMachinesConditions).

    Without a connection to the workload cluster, the health conditions keep their values for a grace period.
    """
    for machine in machines:
        if machine.conditions:  # the Machine controller writes the first status
            values = {"UpToDate": up_to_date_condition(machine)} | _health_conditions(world, machine)
            write_machine_conditions(world, machine, values)

    if world.workload_reachable:
        member_errors = _members_without_machine(world, machines)
        summaries = {
            _ETCD_HEALTHY: _summarize(machines, (ETCD_MEMBER_HEALTHY,), errors=member_errors),
            _COMPONENTS_HEALTHY: _summarize(machines, STATIC_POD_CONDITIONS, errors=[]),
        }
    else:
        summaries = _conditions_while_unreachable(world, (_ETCD_HEALTHY, _COMPONENTS_HEALTHY))
    _set_conditions(world, pool, summaries)


def _set_conditions(world: ClusterState, pool: PoolRecord, values: dict[str, ConditionValue]) -> None:
    """Write these conditions of the KubeadmControlPlane for its current generation, and keep the others."""
    conditions = pool.conditions | apply_transitions(pool.conditions, values, world.wall_clock())
    generations = pool.condition_generations | dict.fromkeys(values, pool.generation)
    if (conditions, generations) != (pool.conditions, pool.condition_generations):
        pool.conditions = conditions
        pool.condition_generations = generations
        world.touch(pool)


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
    errors = []
    for member in world.etcd.members:
        if member.name not in node_names:
            errors.append(f"* Etcd member {member.name} does not have a corresponding Machine")
    return errors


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
