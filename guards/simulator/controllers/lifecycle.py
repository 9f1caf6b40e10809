"""The life cycle of a simulated machine: creation, boot, reboot, in-place update and deletion.

A new machine gets its bootstrap data and a server, starts its kernel and registers its Node. It then finishes the Talos
boot sequence and, independently of that, becomes Ready.

In an in-place update, the Talos extension reports success as soon as Talos has accepted the configuration, before the
reboot that this causes.

A deleted machine is drained, wiped and removed. `machine.deleted` is the deletionTimestamp, and
`machine.deleting_reason` is the current stage.

Each stage schedules the next. `machine.plan` holds the seconds that each takes, where NEVER makes the machine hang.
"""

from collections.abc import Callable

from guards.shared.naming import PENDING_HOOKS, UPDATE_IN_PROGRESS, UPDATE_MACHINE
from guards.simulator.conditions import WAITING_FOR_HOOK, WAITING_FOR_WIPE, pre_terminate_hooks
from guards.simulator.controllers.machine_status import DELETION_OVERDUE, update_machine_status
from guards.simulator.records import MachineRecord, Node, ObjectRecord, PoolRecord, Template
from guards.simulator.state import ClusterState
from guards.simulator.timing import NEVER

_NODE_GRACE_SECONDS = 50.0
"""Seconds without a heartbeat until Kubernetes marks a Node Unknown (--node-monitor-grace-period)."""

RETRY_SECONDS = 10.0  # until a controller or a starting etcd member retries a failed operation

_APPLY_SECONDS = 15.0  # for an in-place update to render the Talos configuration and have the machine accept it
_REBOOT_DELAY_SECONDS = 5.0


# Creation and boot


def create_machine(world: ClusterState, pool: PoolRecord, template: Template, owner: ObjectRecord) -> MachineRecord:
    """Create a Machine with its bootstrap configuration and infrastructure machine. No server is assigned yet."""
    name = world.next_machine_name(pool)
    labels = {"cluster.x-k8s.io/cluster-name": world.cluster.name}
    if pool.scope == "control-plane":
        labels["cluster.x-k8s.io/control-plane"] = ""
    else:
        labels["cluster.x-k8s.io/deployment-name"] = pool.name
        labels["cluster.x-k8s.io/set-name"] = owner.name
    # Cluster API gives all three objects one name. The Talos control-plane provider does not.
    config_name = infrastructure_name = name
    if pool.kind == "TalosControlPlane":
        config_name = f"{name}-config"
        infrastructure_name = f"{name}-metal"
    config = world.new_record(pool.bootstrap_kind, config_name, labels)
    infrastructure = world.new_record("MetalMachine", infrastructure_name, labels)

    machine = MachineRecord(
        kind="Machine",
        name=name,
        uid=world.make_uid("Machine", name),
        created_at=world.wall_clock(),
        labels=labels,
        owner=owner,
        pool=pool,
        template=template,
        plan=world.timings_by_machine.get(name) or world.default_machine_timings(name),
        bootstrap_config=config,
        infrastructure=infrastructure,
        observed_generation=0,
        hostname=name,
    )
    config.owner = infrastructure.owner = machine
    for record in (config, infrastructure, machine):
        world.add(record)
    return machine


def provision(world: ClusterState, machine: MachineRecord) -> None:
    """Start provisioning a new Machine as soon as its pool has a free server."""
    _schedule_stage(world, machine, machine.plan.notice, _start_bootstrap)
    world.servers.claim(machine)


def power_on(world: ClusterState, machine: MachineRecord) -> None:
    """Install and boot a machine that has been assigned a server."""
    plan = machine.plan
    _schedule_stage(world, machine, plan.notice + plan.bootstrap + plan.provision, _start_kernel)


def _schedule_stage(
    world: ClusterState, machine: MachineRecord, seconds: float, stage: Callable[[ClusterState, MachineRecord], None]
) -> None:
    """Schedule the next startup stage, which is skipped if the machine is deleted or rebooted first."""
    reboots_when_scheduled = machine.reboot_count

    def run_stage() -> None:
        if not machine.deleted and machine.reboot_count == reboots_when_scheduled:
            stage(world, machine)

    world.engine.after(seconds, run_stage)


def _start_bootstrap(world: ClusterState, machine: MachineRecord) -> None:
    update_machine_status(world, machine)
    _schedule_stage(world, machine, machine.plan.bootstrap, _finish_bootstrap)


def _finish_bootstrap(world: ClusterState, machine: MachineRecord) -> None:
    machine.bootstrap_ready = True
    world.touch(machine.bootstrap_config)
    update_machine_status(world, machine)


def _start_kernel(world: ClusterState, machine: MachineRecord) -> None:
    machine.infrastructure_ready = True
    machine.booted_at = world.now()
    world.touch(machine.infrastructure)
    update_machine_status(world, machine)
    _schedule_stage(world, machine, machine.plan.boot, _register_node)


def _register_node(world: ClusterState, machine: MachineRecord) -> None:
    machine.node = Node(name=machine.hostname, boot_id=_boot_id(world, machine))
    update_machine_status(world, machine)
    if machine.pool.scope == "control-plane":
        world.etcd.join(machine)
    _schedule_stage(world, machine, machine.plan.settle, _finish_boot)
    _schedule_stage(world, machine, machine.plan.ready, _become_ready)


def _boot_id(world: ClusterState, machine: MachineRecord) -> str:
    if machine.reboot_count == 0:
        return world.make_uid("boot", machine.name)
    return world.make_uid("boot", f"{machine.name}/{machine.reboot_count}")


def _finish_boot(world: ClusterState, machine: MachineRecord) -> None:
    """End the Talos boot sequence. A control-plane machine retries until its etcd member is promoted to a voter."""
    if machine.pool.scope == "control-plane" and not world.etcd.promote(machine):
        _schedule_stage(world, machine, RETRY_SECONDS, _finish_boot)
        return
    machine.has_finished_boot = True
    world.schedule_reconcile(machine.pool)


def _become_ready(world: ClusterState, machine: MachineRecord) -> None:
    if machine.node is not None and not machine.node.is_offline and machine.plan.ready != NEVER:
        machine.node.status = "True"
        machine.node.message = ""
    update_machine_status(world, machine)


def put_into_service(world: ClusterState, machine: MachineRecord) -> None:
    """Put a new Machine into service immediately, as is done for the cluster's initial machines."""
    machine.server_address = machine.address = world.servers.allocate_address()
    machine.bootstrap_ready = machine.infrastructure_ready = machine.has_finished_boot = True
    machine.booted_at = world.now()
    machine.node = Node(name=machine.hostname, boot_id=_boot_id(world, machine), status="True", message="")
    if machine.pool.scope == "control-plane":
        world.etcd.add_initial_voter(machine)
    update_machine_status(world, machine)


# Reboot


def reboot(world: ClusterState, machine: MachineRecord) -> None:
    """Take the machine offline and boot it again. This fixes it unless it is in `world.broken_machine_names`."""
    machine.reboot_count += 1
    machine.is_rebooting = True
    machine.has_finished_boot = False
    world.reboot_times_by_uid.setdefault(machine.uid, []).append(world.now())
    stop_heartbeat(world, machine)
    _schedule_stage(world, machine, machine.plan.reboot, _return_from_reboot)


def stop_heartbeat(world: ClusterState, machine: MachineRecord) -> None:
    """Stop the Node's heartbeat. It is down at once, and turns Unknown after the grace period."""
    world.schedule_reconcile(machine.pool)
    if machine.node is not None:
        machine.node.is_offline = True
        world.engine.after(_NODE_GRACE_SECONDS, lambda: _mark_node_unknown(world, machine))


def _mark_node_unknown(world: ClusterState, machine: MachineRecord) -> None:
    if machine.node is not None and machine.node.is_offline:
        machine.node.status = "Unknown"
        machine.node.message = "Kubelet stopped posting node status."
        update_machine_status(world, machine)


def _return_from_reboot(world: ClusterState, machine: MachineRecord) -> None:
    """Start the kernel again, and schedule the rest of the boot. A machine that stays broken does not become Ready."""
    if not machine.is_rebooting:
        return  # the machine lost power during the reboot

    machine.is_rebooting = False
    machine.etcd_stopped = False
    machine.booted_at = world.now()
    world.etcd.record_reboot_finished(machine)

    is_fixed = machine.name not in world.broken_machine_names
    if is_fixed:
        machine.plan = machine.plan.without_boot_hangs(world.default_machine_timings(machine.name))
    if machine.node is None:
        _schedule_stage(world, machine, machine.plan.boot, _register_node)
        return

    machine.node = Node(name=machine.hostname, boot_id=_boot_id(world, machine), removed=machine.node.removed)
    world.touch(machine)  # at least the boot ID has changed
    update_machine_status(world, machine)
    _schedule_stage(world, machine, machine.plan.settle, _finish_boot)
    if is_fixed:
        _schedule_stage(world, machine, machine.plan.ready, _become_ready)


# In-place update


def start_update(world: ClusterState, machine: MachineRecord, template: Template) -> None:
    """Start an in-place update as the Machine's owning controller does: annotate the Machine and write its new spec.

    The Machine counts as up to date from this moment.
    """
    machine.annotations |= {UPDATE_IN_PROGRESS: "", PENDING_HOOKS: UPDATE_MACHINE}
    machine.old_kubelet_version = machine.old_kubelet_version or machine.template.version
    machine.template = template
    machine.generation += 1

    for record in (machine, machine.bootstrap_config, machine.infrastructure):
        world.touch(record)
    world.schedule_reconcile(machine.pool)
    world.engine.after(machine.plan.notice, lambda: _report_update(world, machine))


def _report_update(world: ClusterState, machine: MachineRecord) -> None:
    machine.updating_reason = "InPlaceUpdating"
    update_machine_status(world, machine)
    world.engine.after(_APPLY_SECONDS, lambda: _finish_update(world, machine))


def _finish_update(world: ClusterState, machine: MachineRecord) -> None:
    """Mark the update as done and schedule the reboot. Retry later if the Machine is paused or the update fails."""
    if machine.deleted:
        return
    if world.is_paused(machine) or machine.update_fails:
        if machine.update_fails:
            machine.updating_reason = "InPlaceUpdateFailed"
        update_machine_status(world, machine)
        world.engine.after(RETRY_SECONDS, lambda: _finish_update(world, machine))
        return

    del machine.annotations[UPDATE_IN_PROGRESS], machine.annotations[PENDING_HOOKS]
    machine.updating_reason = machine.old_kubelet_version = ""
    update_machine_status(world, machine)
    world.touch(machine)
    world.engine.after(_REBOOT_DELAY_SECONDS, lambda: _reboot_unless_deleted(world, machine))


def _reboot_unless_deleted(world: ClusterState, machine: MachineRecord) -> None:
    if not machine.deleted:
        reboot(world, machine)


# Deletion


def delete_machine(world: ClusterState, machine: MachineRecord) -> None:
    """Set the Machine's deletionTimestamp, if unset. The finalizer keeps the object until the server is wiped."""
    if machine.deleted is not None:
        return
    machine.deleted = world.wall_clock()
    machine.generation += 1
    world.touch(machine)
    world.schedule_reconcile(machine.pool)
    world.engine.after(machine.plan.notice, lambda: _start_drain(world, machine))


def remove_node(world: ClusterState, machine: MachineRecord) -> None:
    """Delete the Node, so that no drain happens. The Talos provider does this right after it deletes the Machine."""
    if machine.node is not None:
        machine.node.removed = True


def remove_finalizer(world: ClusterState, machine: MachineRecord) -> None:
    """Remove the finalizer of the Machine's infrastructure object, as an operator would.

    The deletion continues without a wipe, and the server does not return to its pool. If the object is not being
    deleted, its provider restores the finalizer and nothing changes.
    """
    if machine.deleting_reason == WAITING_FOR_WIPE:
        machine.server_address = ""  # leaves no server to release
        _remove_infrastructure(world, machine)


def _start_drain(world: ClusterState, machine: MachineRecord) -> None:
    """Begin to drain the Node, or go straight to the wipe if there is no Node. A paused Machine is retried."""
    if world.is_paused(machine):
        world.engine.after(RETRY_SECONDS, lambda: _start_drain(world, machine))
        return
    if machine.node is None or machine.node.removed:
        _start_wipe(world, machine)
        return

    machine.deleting_reason = "DrainingNode"
    machine.drain_started_at = world.wall_clock()
    update_machine_status(world, machine)

    drain_seconds = min(machine.plan.drain, machine.pool.drain_timeout)
    world.engine.after(drain_seconds, lambda: _start_wipe(world, machine))
    # The message of the Ready condition changes when the deletion becomes overdue.
    seconds_until_overdue = DELETION_OVERDUE.total_seconds() + 1
    world.engine.after(seconds_until_overdue, lambda: update_machine_status(world, machine))


def _start_wipe(world: ClusterState, machine: MachineRecord) -> None:
    """Delete the infrastructure object, once the drain has ended and no pre-terminate hook is left."""
    is_drain_blocked = machine.deleting_reason == "DrainingNode" and not world.workload_reachable
    if world.is_paused(machine) or is_drain_blocked:
        world.engine.after(RETRY_SECONDS, lambda: _start_wipe(world, machine))
        return

    if pre_terminate_hooks(machine):
        machine.deleting_reason = WAITING_FOR_HOOK
        if machine.hook_wait_started_at is None:
            machine.hook_wait_started_at = world.wall_clock()
        update_machine_status(world, machine)
        world.engine.after(RETRY_SECONDS, lambda: _start_wipe(world, machine))
        return

    machine.deleting_reason = WAITING_FOR_WIPE
    machine.infrastructure.deleted = world.wall_clock()
    machine.infrastructure.generation += 1
    world.touch(machine.infrastructure)
    machine.booted_at = None
    if machine.node is not None:
        machine.node.is_offline = True
    update_machine_status(world, machine)
    world.engine.after(machine.plan.shutdown, lambda: _finish_wipe(world, machine))


def _finish_wipe(world: ClusterState, machine: MachineRecord) -> None:
    """End the wipe, unless the finalizer was removed meanwhile, or a fault has made the wipe hang."""
    if machine.deleting_reason == WAITING_FOR_WIPE and machine.plan.shutdown != NEVER:
        _remove_infrastructure(world, machine)


def _remove_infrastructure(world: ClusterState, machine: MachineRecord) -> None:
    """Remove the infrastructure and bootstrap objects, free the server, and schedule the Machine's removal."""
    machine.infrastructure_gone = True
    machine.deleting_reason = "DeletingNode"
    world.remove(machine.infrastructure)
    world.remove(machine.bootstrap_config)
    world.servers.release(machine)
    update_machine_status(world, machine)
    world.engine.after(machine.plan.finalize, lambda: _remove_machine(world, machine))


def _remove_machine(world: ClusterState, machine: MachineRecord) -> None:
    world.remove(machine)
    world.schedule_reconcile(machine.pool)
