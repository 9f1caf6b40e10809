"""Faults of the simulated cluster that only tests inject, and their repairs."""

from guards.kube.access import LEASE
from guards.kube.lease.annotations import LAST_COPIES_KEY
from guards.shared.naming import lease_name
from guards.simulator import stored
from guards.simulator.controllers import machine_status
from guards.simulator.etcd_faults import member_of
from guards.simulator.faults import get_lease, get_machine, get_machine_and_node, not_ready
from guards.simulator.timing import NEVER
from guards.simulator.world import World


def pressure(world: World, name: str, on: bool = True) -> None:
    """Set or clear DiskPressure on the Node. It stays Ready and keeps serving."""
    machine, node = get_machine_and_node(world, name)
    node.has_disk_pressure = on
    machine_status.update_machine_status(world, machine)


def hang(world: World, name: str) -> None:
    """Keep the machine NotReady until it is rebooted. The machine need not exist yet."""
    world.plan(name, ready=NEVER)
    machine = world.machine(name)
    if machine is not None and machine.node is not None:
        not_ready(world, name)


def break_down(world: World, name: str) -> None:
    """Keep the machine NotReady even after a reboot, so that only a replacement helps."""
    world.broken_machine_names.add(name)
    hang(world, name)


def recover(world: World, name: str) -> None:
    """Restore the machine's power and make its Node Ready."""
    machine, node = get_machine_and_node(world, name)
    if node.is_offline:
        machine.booted_at = world.now()
    node.is_offline, node.status, node.message = False, "True", ""
    machine_status.update_machine_status(world, machine)


def virtual_address(world: World, address: str, listed_by: str, answered_by: str) -> None:
    """List a virtual address first on the Machine `listed_by`, and let `answered_by` respond at it."""
    machine = get_machine(world, listed_by)
    machine.virtual_ips.append(address)
    world.virtual_ip_holders[address] = answered_by
    world.touch(machine)


def add_lease(world: World) -> None:
    """Create the Lease as the backstop's first pass does, so that a machine which fails later was not already down."""
    metadata = {"name": lease_name(world.cluster.name), "annotations": {LAST_COPIES_KEY: "[]"}}
    body = {"apiVersion": f"{LEASE.group}/v1", "kind": LEASE.name, "metadata": metadata, "spec": {"holderIdentity": ""}}
    stored.create(world, LEASE, "v1", world.namespace, body)


def drop_lease(world: World, name: str) -> None:
    """Delete a Lease, as another client would."""
    world.remove(get_lease(world, name))


def unstart(world: World, name: str) -> None:
    """Clear the etcd member's name, as if it had been added but never started."""
    member_of(world, name).name = ""


def rename_member(world: World, name: str, other: str) -> None:
    """Rename the etcd member of machine `name` to `other`, so that the two names no longer match."""
    member_of(world, name).name = other


def report_errors(world: World, name: str, *errors: str) -> None:
    """Make the etcd member report these errors about itself. Pass none to clear them."""
    get_machine(world, name).talos_api_faults.etcd_errors = errors


def start_provider(world: World) -> None:
    """Restart the control-plane provider's pod."""
    world.is_provider_down = False
    world.schedule_reconcile(world.control_plane)
