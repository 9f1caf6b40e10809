"""The boot and the reboot of a simulated machine.

A new machine gets its bootstrap data and a server, starts its kernel and registers its Node. It then finishes the Talos
boot sequence and, independently of that, becomes Ready.

Each stage schedules the next. `machine.plan` holds the seconds that each takes, where NEVER makes the machine hang.
"""

from collections.abc import Callable

from guards.simulator.machine_status import update_machine_status
from guards.simulator.records import MachineRecord, Node
from guards.simulator.state import ClusterState
from guards.simulator.timing import NEVER

NODE_GRACE_SECONDS = 50.0
"""Seconds without a heartbeat until Kubernetes marks a Node Unknown (--node-monitor-grace-period)."""

RETRY_SECONDS = 10.0
"""Seconds until a controller or a starting etcd member retries a failed operation."""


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
        world.engine.after(NODE_GRACE_SECONDS, lambda: _mark_node_unknown(world, machine))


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
