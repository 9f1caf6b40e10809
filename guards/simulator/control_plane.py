"""A simulation of the Talos control-plane provider (CACPPT v0.5.13) during a rollout, normally with maxSurge 0.

It deletes the oldest outdated machine, waits until the object is gone and creates a new one. It then waits for the
Node, etcd and the end of the boot sequence, but not for Ready. Like the real provider, it may therefore delete the next
machine while the new one is still starting. Rule G3 tolerates that overlap.

Source: cluster-api-control-plane-provider-talos v0.5.12, controllers/{upgrade,scale,taloscontrolplane_controller}.go.
"""

from guards.shared.naming import DELETE_MACHINE
from guards.simulator.admission import ETCD_LEAVING
from guards.simulator.conditions import ETCD_MEMBER, HELD, STATIC_PODS
from guards.simulator.deletion import delete, remove_node
from guards.simulator.lifecycle import provision, stamp
from guards.simulator.records import MachineRecord, Pool
from guards.simulator.state import State

RETRY = 5.0
"""Seconds until the simulated control-plane provider retries a rejected write.

The real provider was measured at 1 to 6 seconds, no matter how long its writes had been rejected.
"""


def reconcile_control_plane(world: State, pool: Pool) -> None:
    """Reconcile a TalosControlPlane once: write its status, then create or delete at most one machine."""
    if world.is_paused(pool):
        return
    machines = world.machines(pool)
    if all(m.node_seen for m in machines):
        world.etcd.audit({m.hostname for m in machines})
    write_status(world, pool, machines)
    outdated = outdated_in(pool, machines)
    surge = surge_of(pool) if outdated else 0
    if len(machines) < pool.replicas + surge:
        provision(world, stamp(world, pool, pool.template, pool))
    elif outdated or len(machines) > pool.replicas:
        _scale_down(world, machines, outdated)


def outdated_in(pool: Pool, machines: list[MachineRecord]) -> list[MachineRecord]:
    """Return the outdated machines that the provider will replace."""
    return [m for m in machines if m.deleted is None and not m.up_to_date and pool.strategy != "OnDelete"]


def next_to_go(machines: list[MachineRecord], outdated: list[MachineRecord]) -> MachineRecord:
    """Return the machine that the provider deletes next.

    Only a KubeadmControlPlane reports failing components, and it prefers such machines: see
    selectMachineForInPlaceUpdateOrScaleDown in Cluster API v1.14.2.
    """
    eligible = _marked(outdated) or _marked(machines) or _failing(outdated) or outdated or machines
    return min(eligible, key=lambda m: m.created)


def add_hooks(world: State, machines: list[MachineRecord], hook: str) -> None:
    """Add a provider's pre-terminate hook to every Machine that is not deleting yet."""
    for machine in machines:
        if machine.deleted is None and hook not in machine.annotations:
            machine.annotations[hook] = ""
            world.touch(machine)


def waiting_for_hook(machines: list[MachineRecord], hook: str) -> MachineRecord | None:
    """Return the oldest deleting Machine, if it has been drained and waits for the provider's pre-terminate hook.

    None if any deleting Machine lacks the hook, because only one at a time leaves etcd.
    """
    deleting = sorted((m for m in machines if m.deleted), key=lambda m: (m.deleted, m.name))
    if not deleting or any(hook not in m.annotations for m in deleting) or deleting[0].deleting != HELD:
        return None
    return deleting[0]


def surge_of(pool: Pool) -> int:
    """Return maxSurge as IntOrString.IntValue() does: 0 for a non-numeric string. It defaults to 1 if unset."""
    max_surge = pool.max_surge
    if max_surge is None:
        return 1
    return int(max_surge) if isinstance(max_surge, int) or max_surge.isdecimal() else 0


def _scale_down(world: State, machines: list[MachineRecord], outdated: list[MachineRecord]) -> None:
    if len(machines) == 1 or not world.workload_reachable:
        return
    booted = all(m.booted for m in machines)
    joined = all(m.node_seen for m in machines)
    if not (booted and joined and etcd_healthy(world, machines)) or any(m.deleted for m in machines):
        return
    victim = next_to_go(machines, outdated)
    if ETCD_LEAVING not in victim.annotations:
        if not world.admission.admits_leaving(victim):
            world.requeue(victim.pool, RETRY)
            return
        victim.annotations[ETCD_LEAVING] = "true"
        world.touch(victim)
    world.etcd.leave(victim)  # the provider ignores the result
    if victim.delete_fails:
        world.requeue(victim.pool, RETRY)
        return
    delete(world, victim)
    remove_node(world, victim)


def _marked(machines: list[MachineRecord]) -> list[MachineRecord]:
    return [m for m in machines if DELETE_MACHINE in m.annotations]


def _failing(machines: list[MachineRecord]) -> list[MachineRecord]:
    """Return the machines with a component whose condition is False. Unknown, as after a power loss, does not count."""
    components = (*STATIC_PODS, ETCD_MEMBER)
    return [m for m in machines if any(c in m.conditions and m.conditions[c].status == "False" for c in components)]


def etcd_healthy(world: State, machines: list[MachineRecord]) -> bool:
    """Return whether etcd has exactly one member for each machine that is not being removed, and all are running
    voters.

    A NotReady Node does not matter. If another client deletes a Machine, etcd is unhealthy until the provider finds and
    removes the leftover member.
    """
    staying = {m.hostname for m in machines if m.deleted is None and ETCD_LEAVING not in m.annotations}
    return {m.name for m in world.etcd.voters if m.up} == staying and len(world.etcd.members) == len(staying)


def write_status(world: State, pool: Pool, machines: list[MachineRecord], **more: object) -> None:
    """Write the provider's status, with its quirks: `ready` counts Nodes, and `version` is the lowest Machine's."""
    ready = sum(m.node is not None and m.node.serving for m in machines) if world.workload_reachable else 0
    ready = min(ready, pool.replicas)
    outdated = any(m.deleted is None and not m.up_to_date for m in machines)
    rolled = "rolling" in pool.status or outdated
    fresh: dict[str, object] = {
        "replicas": len(machines),
        "ready": ready,
        "unavailable": max(pool.replicas - ready, 0),
        "version": lowest_version(pool, machines),
        "etcd": etcd_healthy(world, machines) and world.workload_reachable,
        **more,
    }
    if rolled:
        fresh["rolling"] = outdated
    if fresh != pool.status or pool.observed != pool.generation:
        pool.status, pool.observed = fresh, pool.generation
        world.touch(pool)
    copy_to_cluster(world, pool, machines)


def lowest_version(pool: Pool, machines: list[MachineRecord]) -> str:
    """Return a control plane's `status.version`."""
    return min((m.template.version for m in machines), default=pool.template.version, key=_parts)


def copy_to_cluster(world: State, pool: Pool, machines: list[MachineRecord]) -> None:
    """Update the counters that the Cluster copies from its control plane."""
    copied = {"desiredReplicas": pool.replicas, "upToDateReplicas": sum(m.up_to_date for m in machines)}
    if copied != world.cluster.control_plane_status:
        world.cluster.control_plane_status = copied
        world.touch(world.cluster)


def _parts(version: str) -> list[int]:
    return [int(part) for part in version.removeprefix("v").split(".")]
