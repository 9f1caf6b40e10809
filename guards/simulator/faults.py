"""Fault injection for the simulator: failing machines, lost connectivity and manual interventions.

Each function changes the simulated cluster at once. Unless stated otherwise, `name` is the name of a Machine.
"""

from typing import TYPE_CHECKING

from guards.core.evidence import NoAnswerReason
from guards.simulator.conditions import PRE_TERMINATE_HOOK
from guards.simulator.controllers import lifecycle, machine_status
from guards.simulator.records import Condition, MachineRecord, Node, RebootFault
from guards.simulator.state import PAUSED_ANNOTATION
from guards.simulator.stored import StoredObject
from guards.simulator.timing import NEVER
from guards.simulator.world import World

if TYPE_CHECKING:
    from guards.simulator.simulation import Simulation

PROBE_GRACE_SECONDS = 50.0
"""Seconds without contact until RemoteConnectionProbe turns False (--remote-connection-grace-period)."""


def get_machine_and_node(world: World, name: str) -> tuple[MachineRecord, Node]:
    machine = get_machine(world, name)
    assert machine.node is not None, f"Machine {name} has no Node yet"
    return machine, machine.node


def get_machine(world: World, name: str) -> MachineRecord:
    machine = world.machine(name)
    assert machine is not None, f"there is no Machine {name}"
    return machine


def cut_power(world: World, name: str) -> None:
    """Cut the machine's power. It is down at once, and its Node turns Unknown after the grace period."""
    machine, _ = get_machine_and_node(world, name)
    machine.is_rebooting = False  # a reboot that is in progress never completes
    lifecycle.stop_heartbeat(world, machine)


def not_ready(world: World, name: str, message: str = "container runtime is down") -> None:
    """Make the machine's kubelet report NotReady, which Cluster API sees immediately."""
    machine, node = get_machine_and_node(world, name)
    node.status = "False"
    node.message = message
    machine_status.update_machine_status(world, machine)


def fail_talos_api(world: World, name: str, why: NoAnswerReason | None) -> None:
    """Make the machine's Talos API fail for the given reason. None clears the fault."""
    get_machine(world, name).talos_api_faults.no_answer_reason = why


def misreport_hostname(world: World, name: str, hostname: str) -> None:
    get_machine(world, name).talos_api_faults.hostname_override = hostname


def set_talos_stage(world: World, name: str, stage: str) -> None:
    """Make Talos report this stage for the machine, such as `installing`. An empty string clears it."""
    get_machine(world, name).talos_api_faults.stage_override = stage


def set_reboot_fault(world: World, name: str, fault: RebootFault | None) -> None:
    """Make reboot requests to this machine fail in the given way. None clears the fault."""
    get_machine(world, name).talos_api_faults.reboot_fault = fault


def cut_workload_api(world: World) -> None:
    """Disconnect Cluster API from the workload cluster's API.

    The Cluster's RemoteConnectionProbe condition turns False after a delay, and the Machines' conditions go stale
    later.
    """
    cluster = world.cluster
    lost_at = world.now()
    cluster.contact_lost_at = lost_at

    def fail_probe() -> None:
        is_same_outage = cluster.contact_lost_at == lost_at
        if is_same_outage:
            text = f"Remote connection probe failed, probe last succeeded at {lost_at:%Y-%m-%dT%H:%M:%SZ}"
            cluster.remote_connection_probe = Condition("False", "ProbeFailed", text, world.wall_clock())
            world.touch(cluster)

    world.engine.after(PROBE_GRACE_SECONDS, fail_probe)
    seconds_until_stale = machine_status.CONDITIONS_GRACE.total_seconds() + 1  # just past the grace period
    world.engine.after(seconds_until_stale, world.refresh_all)


def restore_workload_api(world: World) -> None:
    cluster = world.cluster
    cluster.contact_lost_at = None
    if cluster.remote_connection_probe.status != "True":
        cluster.remote_connection_probe = Condition("True", "ProbeSucceeded", "", world.wall_clock())
        world.touch(cluster)
    world.refresh_all()


def delete(world: World, name: str) -> None:
    """Delete a Machine, as an operator would."""
    lifecycle.delete_machine(world, get_machine(world, name))


def make_deletion_hang(world: World, name: str) -> None:
    """Make the machine's host die in its wipe, so that its infrastructure object keeps its finalizer.

    This does not start the deletion. The machine need not exist yet, and its wipe may have begun.
    """
    world.plan(name, shutdown=NEVER)


def remove_finalizer(world: World, name: str) -> None:
    """Remove the finalizer of the named Machine's infrastructure object, which ends a stuck deletion."""
    lifecycle.remove_finalizer(world, get_machine(world, name))


def add_stuck_hook(world: World, name: str) -> None:
    """Add a pre-terminate hook to the Machine that is never removed."""
    annotate_machine(world, name, f"{PRE_TERMINATE_HOOK}/storage")


def annotate_machine(world: World, name: str, key: str, value: str = "") -> None:
    machine = get_machine(world, name)
    machine.annotations[key] = value
    world.touch(machine)


def annotate_cluster(world: World, key: str, value: str) -> None:
    world.cluster.annotations[key] = value
    world.touch(world.cluster)


def break_infrastructure(world: World, name: str) -> None:
    """Make the provider report the machine's infrastructure as no longer ready."""
    machine = get_machine(world, name)
    machine.infrastructure_error = "the server is not in the inventory"
    machine_status.update_machine_status(world, machine)


def add_orphan_machine(world: World) -> None:
    """Add a healthy orphaned Machine that has the control-plane label but no etcd member."""
    pool = world.control_plane
    orphan = lifecycle.create_machine(world, pool, pool.template, owner=pool)
    orphan.owner = None
    lifecycle.put_into_service(world, orphan)
    world.etcd.leave(orphan)


def pause(world: World, kind: str, name: str) -> None:
    """Pause the Cluster through its spec, or any other object through the paused annotation."""
    record = world.find(kind, name)
    assert record is not None, f"there is no {kind} {name}"
    if record is world.cluster:
        world.cluster.paused = True
        record.generation += 1
        record.observed_generation = record.generation
    else:
        record.annotations[PAUSED_ANNOTATION] = "true"
    world.touch(record)
    for machine in world.machines():
        if world.is_paused(machine):
            machine_status.update_machine_status(world, machine)


def resume(world: World, kind: str, name: str) -> None:
    record = world.find(kind, name)
    assert record is not None, f"there is no {kind} {name}"
    if record is world.cluster:
        world.cluster.paused = False
    record.annotations.pop(PAUSED_ANNOTATION, None)
    world.touch(record)
    world.refresh_all()


def edit_lease(world: World, name: str, **spec: object) -> None:
    """Overwrite fields of a Lease's spec, as another client would."""
    lease = get_lease(world, name)
    new_spec = lease.body.get("spec", {}) | spec
    lease.body = lease.body | {"spec": new_spec}
    world.touch(lease)


def get_lease(world: World, name: str) -> StoredObject:
    lease = world.find("Lease", name)
    assert isinstance(lease, StoredObject), f"there is no Lease {name}"
    return lease


def cut_management_api(simulation: Simulation, seconds: float) -> None:
    """Make the management API unreachable for `seconds`, while the controllers keep running."""
    simulation.reachable = False

    def reconnect() -> None:
        simulation.reachable = True
        simulation.resync()

    simulation.engine.after(seconds, reconnect)
