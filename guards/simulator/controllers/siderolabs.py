"""A simulation of the Talos control-plane provider of siderolabs (v0.5.13) in a rollout, normally with maxSurge 0.

It deletes the oldest outdated machine, waits until the object is gone and creates a new one. It then waits for the
Node, etcd and the end of the boot sequence, but not for Ready. Like the real provider, it may therefore delete the next
machine while the new one is still starting. A run tolerates that overlap for `handoverGrace`.

Source: cluster-api-control-plane-provider-talos v0.5.12, controllers/{upgrade,scale,taloscontrolplane_controller}.go.
"""

from guards.simulator.admission import ETCD_LEAVING_ANNOTATION
from guards.simulator.controllers.control_plane import (
    PROVIDER_RETRY_SECONDS,
    SIDEROLABS_FINALIZER,
    add_finalizer,
    adopt_template,
    find_outdated,
    is_etcd_healthy,
    max_surge_of,
    remove_leftover_members,
    select_for_deletion,
    write_status,
)
from guards.simulator.controllers.lifecycle import create_machine, delete_machine, provision, remove_node
from guards.simulator.records import MachineRecord, PoolRecord
from guards.simulator.state import ClusterState


def reconcile_control_plane(world: ClusterState, pool: PoolRecord) -> None:
    """Reconcile a TalosControlPlane once: write its status, then create or delete at most one machine."""
    if world.is_paused(pool):
        return
    add_finalizer(world, pool, SIDEROLABS_FINALIZER)
    if not adopt_template(world, pool):
        return

    machines = world.machines(pool)
    remove_leftover_members(world, machines)
    write_status(world, pool, machines)

    outdated = find_outdated(pool, machines)
    surge = max_surge_of(pool) if outdated else 0
    if len(machines) < pool.replicas + surge:
        machine = create_machine(world, pool, pool.template, owner=pool)
        provision(world, machine)
    elif outdated or len(machines) > pool.replicas:
        _scale_down(world, machines, outdated)


def _scale_down(world: ClusterState, machines: list[MachineRecord], outdated: list[MachineRecord]) -> None:
    """Remove the next machine from etcd and delete it, once all machines have booted and the gate admits that."""
    if len(machines) == 1 or not world.workload_reachable:
        return
    for machine in machines:
        has_started = machine.has_finished_boot and machine.has_node_ref
        if machine.deleted or not has_started:
            return
    if not is_etcd_healthy(world, machines):
        return

    leaving = select_for_deletion(machines, outdated)
    if ETCD_LEAVING_ANNOTATION not in leaving.annotations:
        if not world.admission.admits_leaving(leaving):
            world.requeue(leaving.pool, PROVIDER_RETRY_SECONDS)
            return
        leaving.annotations[ETCD_LEAVING_ANNOTATION] = "true"
        world.touch(leaving)

    world.etcd.leave(leaving)  # the provider ignores the result
    if leaving.delete_fails:
        world.requeue(leaving.pool, PROVIDER_RETRY_SECONDS)
        return
    delete_machine(world, leaving)
    remove_node(world, leaving)
