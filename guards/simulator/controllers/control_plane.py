"""What the simulated control-plane providers share: the choice of the next Machine, its removal, and the status.

The status is that of a TalosControlPlane, of which a KubeadmControlPlane has some parts too.
"""

from guards.shared.naming import DELETE_MACHINE
from guards.simulator.admission import ETCD_LEAVING_ANNOTATION
from guards.simulator.conditions import (
    ETCD_MEMBER_HEALTHY,
    STATIC_POD_CONDITIONS,
    WAITING_FOR_HOOK,
    ConditionValue,
    apply_transitions,
)
from guards.simulator.controllers.back_off import back_off
from guards.simulator.controllers.machine_status import has_lost_contact, update_machine_status
from guards.simulator.records import MachineRecord, PoolRecord
from guards.simulator.state import ClusterState

PROVIDER_RETRY_SECONDS = 5.0
"""Until the provider retries a rejected write. The real one took 1 to 6 seconds, however long it had been rejected."""
SIDEROLABS_FINALIZER = "talos.controlplane.cluster.x-k8s.io"
COMMUNITY_FINALIZER = f"{SIDEROLABS_FINALIZER}/finalizer"


def add_finalizer(world: ClusterState, pool: PoolRecord, finalizer: str, *, replacing: str = "") -> None:
    """Put a Talos provider's finalizer on the control plane, as it does before anything else."""
    finalizers = tuple(dict.fromkeys(each for each in (*pool.finalizers, finalizer) if each != replacing))
    if finalizers != pool.finalizers:
        pool.finalizers = finalizers
        world.touch(pool)


def adopt_template(world: ClusterState, pool: PoolRecord) -> bool:
    """Own the infrastructure template, as a Talos provider does first in each reconcile.

    Return False if it is missing. The reconcile then ends: it reports the generation, and keeps its conditions.
    """
    if not own_template(world, pool):
        if pool.observed_generation != pool.generation:
            pool.observed_generation = pool.generation
            world.touch(pool)
        back_off(world, pool)
        return False

    pool.failed_reconcile_count = 0
    return True


def own_template(world: ClusterState, pool: PoolRecord) -> bool:
    """Make the Cluster the owner of the infrastructure template. Return whether that exists."""
    template = world.find("MetalMachineTemplate", pool.template.infrastructure)
    if template and template.owner is None:
        template.owner = world.cluster
        world.touch(template)
    return template is not None


def watched_state(world: ClusterState, pool: PoolRecord) -> dict[str, object]:
    """Return what triggers a reconcile when it changes. Pods and the RolloutPermit do not (SetupWithManager)."""
    return {
        "generation": pool.generation,
        "annotations": dict(pool.annotations),
        "machine_versions": [machine.resource_version for machine in world.machines(pool)],
        "workload_reachable": world.workload_reachable,
        "has_lost_contact": has_lost_contact(world),
    }


def write_machine_conditions(world: ClusterState, machine: MachineRecord, values: dict[str, ConditionValue]) -> None:
    """Write conditions of a Machine. Its Ready condition follows later, because another controller computes it."""
    conditions = machine.conditions | apply_transitions(machine.conditions, values, world.wall_clock())
    if conditions != machine.conditions:
        machine.conditions = conditions
        world.touch(machine)
        world.schedule_reconcile(machine.pool)
        # `plan.notice` is the Machine controller's delay in reacting to a change.
        world.engine.after(machine.plan.notice, lambda: update_machine_status(world, machine))


def find_outdated(pool: PoolRecord, machines: list[MachineRecord]) -> list[MachineRecord]:
    """Return the outdated machines that the provider will replace."""
    if pool.strategy == "OnDelete":
        return []
    return [machine for machine in machines if machine.deleted is None and not machine.up_to_date]


def max_surge_of(pool: PoolRecord) -> int:
    """Return maxSurge as IntOrString.IntValue() does: 0 for a non-numeric string. It defaults to 1 if unset."""
    max_surge = pool.max_surge
    if max_surge is None:
        return 1
    if isinstance(max_surge, int):
        return max_surge
    return int(max_surge) if max_surge.isdecimal() else 0


def select_for_deletion(machines: list[MachineRecord], outdated: list[MachineRecord]) -> MachineRecord:
    """Return the machine that the provider deletes next.

    Only a KubeadmControlPlane reports failing components, and it prefers such machines: see
    selectMachineForInPlaceUpdateOrScaleDown in Cluster API v1.14.2.
    """
    # The first group that is not empty wins.
    eligible = (
        _marked_for_deletion(outdated)
        or _marked_for_deletion(machines)
        or _with_failing_component(outdated)
        or outdated
        or machines
    )
    return min(eligible, key=lambda machine: machine.created_at)


def _marked_for_deletion(machines: list[MachineRecord]) -> list[MachineRecord]:
    return [machine for machine in machines if DELETE_MACHINE in machine.annotations]


def _with_failing_component(machines: list[MachineRecord]) -> list[MachineRecord]:
    """Return the machines with a component whose condition is False. Unknown, as after a power loss, does not count."""
    components = (*STATIC_POD_CONDITIONS, ETCD_MEMBER_HEALTHY)
    failing = []
    for machine in machines:
        if any(machine.has_condition(component, "False") for component in components):
            failing.append(machine)
    return failing


def add_pre_terminate_hooks(world: ClusterState, machines: list[MachineRecord], hook: str) -> None:
    """Add a provider's pre-terminate hook to every Machine that is not deleting yet."""
    for machine in machines:
        if machine.deleted is None and hook not in machine.annotations:
            machine.annotations[hook] = ""
            world.touch(machine)


def find_waiting_for_hook(machines: list[MachineRecord], hook: str) -> MachineRecord | None:
    """Return the oldest deleting Machine, if it has been drained and waits for the provider's pre-terminate hook.

    None if any deleting Machine lacks the hook, because only one at a time leaves etcd.
    """
    deleting = [machine for machine in machines if machine.deleted]
    if not deleting or any(hook not in machine.annotations for machine in deleting):
        return None
    oldest = min(deleting, key=lambda machine: (machine.deleted, machine.name))
    return oldest if oldest.deleting_reason == WAITING_FOR_HOOK else None


def remove_leftover_members(world: ClusterState, machines: list[MachineRecord]) -> None:
    """Remove the etcd members without a Machine, once every Machine has a Node by whose name to match them."""
    if all(machine.has_node_ref for machine in machines):
        world.etcd.remove_unknown_members({machine.hostname for machine in machines})


def is_etcd_healthy(world: ClusterState, machines: list[MachineRecord]) -> bool:
    """Return whether etcd consists of one running voter for each machine that is not being removed.

    A NotReady Node does not matter. If another client deletes a Machine, etcd is unhealthy until the provider finds and
    removes the leftover member.
    """
    staying = set()
    for machine in machines:
        if machine.deleted is None and ETCD_LEAVING_ANNOTATION not in machine.annotations:
            staying.add(machine.hostname)
    running = {member.name for member in world.etcd.voters if member.is_up}
    return running == staying and len(world.etcd.members) == len(staying)


def write_status(world: ClusterState, pool: PoolRecord, machines: list[MachineRecord], **extra_fields: object) -> None:
    """Write the provider's status, with its quirks: `ready` counts Nodes, and `version` is the lowest Machine's."""
    ready_nodes = sum(machine.node is not None and machine.node.is_serving for machine in machines)
    ready = min(ready_nodes, pool.replicas) if world.workload_reachable else 0
    has_outdated = any(machine.deleted is None and not machine.up_to_date for machine in machines)
    status: dict[str, object] = {
        "replicas": len(machines),
        "ready": ready,
        "unavailable": max(pool.replicas - ready, 0),
        "version": lowest_version(pool, machines),
        "etcd": is_etcd_healthy(world, machines) and world.workload_reachable,
        **extra_fields,
    }
    is_etcd_unchanged = pool.status.get("etcd") == status["etcd"]
    status["etcd_changed_at"] = pool.status["etcd_changed_at"] if is_etcd_unchanged else world.wall_clock()
    if has_outdated or "rolling" in pool.status:  # the condition is absent until the first rollout
        status["rolling"] = has_outdated
        is_unchanged = pool.status.get("rolling") == has_outdated
        status["rolling_changed_at"] = pool.status["rolling_changed_at"] if is_unchanged else world.wall_clock()

    if status != pool.status or pool.observed_generation != pool.generation:
        pool.status = status
        pool.observed_generation = pool.generation
        world.touch(pool)
    copy_counters_to_cluster(world, pool, machines)


def lowest_version(pool: PoolRecord, machines: list[MachineRecord]) -> str:
    """Return a control plane's `status.version`."""
    versions = [machine.template.version for machine in machines]
    return min(versions, default=pool.template.version, key=_version_numbers)


def copy_counters_to_cluster(world: ClusterState, pool: PoolRecord, machines: list[MachineRecord]) -> None:
    """Update the counters that the Cluster copies from its control plane."""
    up_to_date = sum(machine.up_to_date for machine in machines)
    counters = {"desiredReplicas": pool.replicas, "upToDateReplicas": up_to_date}
    if counters != world.cluster.control_plane_status:
        world.cluster.control_plane_status = counters
        world.touch(world.cluster)


def _version_numbers(version: str) -> list[int]:
    return [int(part) for part in version.removeprefix("v").split(".")]
