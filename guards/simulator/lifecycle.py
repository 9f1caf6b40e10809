"""The simulated Machine lifecycle up to deletion: creation, provisioning, boot, join, Ready and reboot.

Each stage schedules the next. A machine's `plan` has the seconds that each stage takes, and a test makes a machine hang
by setting one of them to NEVER. After `create_machine`, the stages are, with the plan's fields in brackets:

    provision        [notice] _start_bootstrap [bootstrap] _finish_bootstrap
    power_on         [notice + bootstrap + provision] _start_kernel [boot] _register_node
    _register_node   [settle] _finish_boot, and in parallel [ready] _become_ready
    reboot           [reboot] _return_from_reboot, which resumes at or after _register_node

`provision` also claims a server, and `power_on` is called once the machine has been given one.

The stages change what is true of the machine, such as `machine.node`. A run sees only what Cluster API reports, such as
`machine.conditions` and `machine.node_seen`. `update_machine_status` derives the report from the truth, as the Machine
controller does. The two differ while that controller is paused, lags, or cannot reach the workload cluster.
`world.touch` gives an object a new resourceVersion, and queues a watch event.
"""

from collections.abc import Callable
from datetime import timedelta

from guards.simulator.conditions import (
    WAITING_FOR_MIN_READY,
    ConditionValue,
    NodeConditions,
    apply_transitions,
    connection_down_conditions,
    last_node_conditions,
    machine_conditions,
    node_conditions,
)
from guards.simulator.records import MachineRecord, Node, ObjectRecord, PoolRecord, Template
from guards.simulator.state import ClusterState
from guards.simulator.timing import NEVER

CONDITIONS_GRACE = timedelta(minutes=5)
"""How long Cluster API keeps the last node conditions without contact (--remote-conditions-grace-period)."""

NODE_GRACE_SECONDS = 50.0
"""Seconds without a heartbeat until Kubernetes marks a Node Unknown (--node-monitor-grace-period)."""

RETRY_SECONDS = 10.0
"""Seconds until a controller or a starting etcd member retries a failed operation."""


def create_machine(world: ClusterState, pool: PoolRecord, template: Template, owner: ObjectRecord) -> MachineRecord:
    """Create a Machine with its bootstrap configuration and infrastructure machine. No server is assigned yet."""
    name = world.next_machine_name(pool)
    labels = {"cluster.x-k8s.io/cluster-name": world.cluster.name} | _role_labels(pool, owner)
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


def _role_labels(pool: PoolRecord, owner: ObjectRecord) -> dict[str, str]:
    if pool.scope == "control-plane":
        return {"cluster.x-k8s.io/control-plane": ""}
    return {"cluster.x-k8s.io/deployment-name": pool.name, "cluster.x-k8s.io/set-name": owner.name}


def provision(world: ClusterState, machine: MachineRecord) -> None:
    """Start provisioning a new Machine as soon as its pool has a free server."""
    _schedule(world, machine, machine.plan.notice, _start_bootstrap)
    world.servers.claim(machine)


def power_on(world: ClusterState, machine: MachineRecord) -> None:
    """Install and boot a machine that has been assigned a server."""
    plan = machine.plan
    _schedule(world, machine, plan.notice + plan.bootstrap + plan.provision, _start_kernel)


def _schedule(
    world: ClusterState, machine: MachineRecord, seconds: float, step: Callable[[ClusterState, MachineRecord], None]
) -> None:
    """Schedule the next startup step, which is skipped if the machine is deleted or rebooted first."""
    reboots_when_scheduled = machine.reboot_count

    def run_step() -> None:
        if not machine.deleted and machine.reboot_count == reboots_when_scheduled:
            step(world, machine)

    world.engine.after(seconds, run_step)


def _start_bootstrap(world: ClusterState, machine: MachineRecord) -> None:
    update_machine_status(world, machine)
    _schedule(world, machine, machine.plan.bootstrap, _finish_bootstrap)


def _finish_bootstrap(world: ClusterState, machine: MachineRecord) -> None:
    machine.bootstrap_ready = True
    world.touch(machine.bootstrap_config)
    update_machine_status(world, machine)


def _start_kernel(world: ClusterState, machine: MachineRecord) -> None:
    machine.infrastructure_ready = True
    machine.booted_at = world.now()
    world.touch(machine.infrastructure)
    update_machine_status(world, machine)
    _schedule(world, machine, machine.plan.boot, _register_node)


def _register_node(world: ClusterState, machine: MachineRecord) -> None:
    machine.node = Node(name=machine.hostname, boot_id=_boot_id(world, machine))
    update_machine_status(world, machine)
    if machine.pool.scope == "control-plane":
        world.etcd.join(machine)
    _schedule(world, machine, machine.plan.settle, _finish_boot)
    _schedule(world, machine, machine.plan.ready, _become_ready)


def _boot_id(world: ClusterState, machine: MachineRecord) -> str:
    if machine.reboot_count == 0:
        return world.make_uid("boot", machine.name)
    return world.make_uid("boot", f"{machine.name}/{machine.reboot_count}")


def _finish_boot(world: ClusterState, machine: MachineRecord) -> None:
    """End the Talos boot sequence. A control-plane machine retries until its etcd member is promoted to a voter."""
    if machine.pool.scope == "control-plane" and not world.etcd.promote(machine):
        _schedule(world, machine, RETRY_SECONDS, _finish_boot)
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
    """Reboot the machine: it is offline for a while, then boots again. This fixes it unless it is in `world.broken`."""
    machine.reboot_count += 1
    machine.is_rebooting = True
    machine.has_finished_boot = False
    world.reboot_times_by_uid.setdefault(machine.uid, []).append(world.now())
    stop_heartbeat(world, machine)
    _schedule(world, machine, machine.plan.reboot, _return_from_reboot)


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

    healed = machine.name not in world.broken_machine_names
    if healed:
        machine.plan = machine.plan.without_boot_hangs(world.default_machine_timings(machine.name))
    if machine.node is None:
        _schedule(world, machine, machine.plan.boot, _register_node)
        return

    machine.node = Node(name=machine.hostname, boot_id=_boot_id(world, machine), removed=machine.node.removed)
    world.touch(machine)  # at least the boot ID has changed
    update_machine_status(world, machine)
    _schedule(world, machine, machine.plan.settle, _finish_boot)
    if healed:
        _schedule(world, machine, machine.plan.ready, _become_ready)


def update_machine_status(world: ClusterState, machine: MachineRecord) -> None:
    """Update the Machine's status as the Machine controller does. If it is paused, write only the Paused condition."""
    if not world.exists(machine):
        return
    if world.is_paused(machine):
        _write_paused_condition(world, machine)
        return
    if world.engine.elapsed_seconds < machine.status_stale_until_second:
        return  # a test delays the controller, and has scheduled another update for when the delay ends

    values = machine_conditions(machine, world.wall_clock(), _observed_node_conditions(world, machine))
    conditions = apply_transitions(machine.conditions, values, world.wall_clock())
    node_name = machine.node_seen  # the name in status.nodeRef
    if machine.node and world.workload_reachable:
        node_name = machine.node.name

    is_unchanged = conditions == machine.conditions and node_name == machine.node_seen
    if is_unchanged and machine.generation == machine.observed_generation:
        return

    if node_name and not machine.node_seen:
        machine.node_seen_at = world.wall_clock()
    machine.conditions = conditions
    machine.node_seen = node_name
    machine.observed_generation = machine.generation
    if conditions["Available"].reason == WAITING_FOR_MIN_READY:
        # Look again just after minReadySeconds, when the Machine becomes Available.
        world.engine.after(machine.pool.min_ready + 1, lambda: update_machine_status(world, machine))
    world.touch(machine)
    world.schedule_reconcile(machine.pool)


def _write_paused_condition(world: ClusterState, machine: MachineRecord) -> None:
    """Set Paused to True, unless the Machine has no status yet."""
    values = {"Paused": ConditionValue("True", "Paused")}
    paused = apply_transitions(machine.conditions, values, world.wall_clock())
    if machine.conditions and machine.conditions.get("Paused") != paused["Paused"]:
        machine.conditions = machine.conditions | paused
        world.touch(machine)


def _observed_node_conditions(world: ClusterState, machine: MachineRecord) -> NodeConditions:
    """Return the simulated Machine's NodeReady and NodeHealthy conditions.

    If the workload cluster is unreachable, both keep their last values for a grace period and then report
    ConnectionDown.
    """
    lost_at = world.cluster.contact_lost_at
    if lost_at is None:
        return node_conditions(machine)
    last = last_node_conditions(machine)
    if last is not None and not has_lost_contact(world):
        return last
    return connection_down_conditions(lost_at)


def has_lost_contact(world: ClusterState) -> bool:
    """Return whether the workload cluster has been unreachable for so long that Cluster API reports ConnectionDown."""
    lost_at = world.cluster.contact_lost_at
    return lost_at is not None and world.now() - lost_at > CONDITIONS_GRACE
