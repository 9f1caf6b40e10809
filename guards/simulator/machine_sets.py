"""A minimal model of the MachineSet controller of Cluster API v1.14, which keeps a set's Machines at its replicas."""

from guards.simulator.deletion import delete_machine
from guards.simulator.deletion_order import deletion_order
from guards.simulator.lifecycle import provision
from guards.simulator.machine_creation import create_machine
from guards.simulator.machine_set_preflight import find_preflight_failure
from guards.simulator.records import MachineRecord, MachineSetRecord
from guards.simulator.rolling_update import ReplicaCounts
from guards.simulator.state import ClusterState

PREFLIGHT_RETRY_SECONDS = 15.0
"""Seconds until a MachineSet that failed its preflight checks is reconciled again."""


def reconcile_machine_set(world: ClusterState, machine_set: MachineSetRecord) -> None:
    """Delete the MachineSet's surplus Machines, or create the missing ones if its preflight checks pass."""
    machines = machines_of(world, machine_set)
    surplus = max(len(machines) - machine_set.replicas, 0)
    for machine in deletion_order(machines)[:surplus]:
        delete_machine(world, machine)

    missing = machine_set.replicas - len(machines)
    failure = find_preflight_failure(world, machine_set) if missing > 0 else None
    if failure:
        world.engine.after(PREFLIGHT_RETRY_SECONDS, lambda: world.schedule_reconcile(machine_set.deployment))
    else:
        for _ in range(missing):
            machine = create_machine(world, machine_set.deployment, machine_set.template, owner=machine_set)
            provision(world, machine)
    _update_status(world, machine_set, {"blocked": failure or ""})
    _update_status(world, machine_set, replica_counters(machines_of(world, machine_set)))


def machines_of(world: ClusterState, machine_set: MachineSetRecord) -> list[MachineRecord]:
    """Return the MachineSet's Machines, oldest first, including deleting ones."""
    return [machine for machine in world.machines() if machine.owner is machine_set]


def replica_counts_of(world: ClusterState, machine_set: MachineSetRecord) -> ReplicaCounts:
    machines = machines_of(world, machine_set)
    return ReplicaCounts(machine_set.replicas, len(machines), _count_available(machines))


def replica_counters(machines: list[MachineRecord]) -> dict[str, object]:
    """Return the replica counts of a pool or a MachineSet that has these machines."""
    up_to_date = sum(machine.has_condition("UpToDate") for machine in machines)
    return {
        "replicas": len(machines),
        "ready": count_ready(machines),
        "available": _count_available(machines),
        "upToDate": up_to_date,
    }


def count_ready(machines: list[MachineRecord]) -> int:
    return sum(machine.is_reported_ready() for machine in machines)


def _count_available(machines: list[MachineRecord]) -> int:
    return sum(machine.is_reported_available() for machine in machines)


def _update_status(world: ClusterState, machine_set: MachineSetRecord, fields: dict[str, object]) -> None:
    """Merge `fields` into the status, and publish a new resourceVersion if that changes it."""
    status = machine_set.status | fields
    if status != machine_set.status:
        machine_set.status = status
        world.touch(machine_set)
