"""Simulated etcd faults: members that stop, leave, never start or disagree with the others.

Each function takes the name of the Machine to affect. Where the provider would notice the fault, the function also
schedules a reconcile of the control plane.
"""

from dataclasses import replace

from guards.simulator.etcd import EtcdMember
from guards.simulator.faults import get_machine
from guards.simulator.world import World


def stop_etcd(world: World, name: str) -> None:
    """Stop the machine's etcd until the machine is rebooted."""
    get_machine(world, name).etcd_stopped = True
    world.schedule_reconcile(world.control_plane)


def leave_etcd(world: World, name: str) -> None:
    """Remove the machine's etcd member but keep the Machine.

    This happens in reality if the Talos control-plane provider removes the member and then fails to delete the Machine
    (CACPPT #237).
    """
    left = world.etcd.leave(get_machine(world, name))
    assert left, f"{name} cannot leave etcd now: {world.etcd.members}"
    world.schedule_reconcile(world.control_plane)


def demote_to_learner(world: World, name: str) -> None:
    """Make the machine's etcd member a learner until the machine is rebooted."""
    member_of(world, name).is_learner = True
    world.schedule_reconcile(world.control_plane)


def add_stale_member(world: World, name: str, address: str = "10.90.250.1") -> None:
    """Add a leftover etcd voter from a deleted machine that had the same hostname as the machine `name`."""
    machine = get_machine(world, name)
    deleted_machine = replace(
        machine, uid=world.make_uid("gone", name), address=address, server_address="", booted_at=None
    )
    world.etcd.add_initial_voter(deleted_machine)
    world.schedule_reconcile(world.control_plane)


def raise_alarm(world: World, name: str, alarm: str = "NOSPACE") -> None:
    """Raise an etcd alarm on this machine's member. All members report it."""
    world.etcd.alarms.append(f"{alarm} of member {member_of(world, name).id:x}")


def report_no_leader(world: World, name: str, *, value: bool = True) -> None:
    get_machine(world, name).talos_api_faults.reports_no_leader = value


def omit_from_member_list(world: World, name: str, unlisted: str) -> None:
    """Omit the member `unlisted` from this machine's etcd member list. An empty string clears the fault."""
    get_machine(world, name).talos_api_faults.omitted_member_name = unlisted


def member_of(world: World, name: str) -> EtcdMember:
    member = world.etcd.member_of(get_machine(world, name))
    assert member is not None, f"{name} has no etcd member"
    return member
