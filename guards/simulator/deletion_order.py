"""The order in which a simulated MachineSet deletes its Machines when it is scaled down."""

from enum import IntEnum, auto

from guards.shared.naming import DELETE_MACHINE
from guards.simulator.records import MachineRecord


class _DeletionPriority(IntEnum):
    """The groups of a MachineSet's machines, in the order in which they are deleted."""

    DELETING = auto()
    ANNOTATED = auto()
    UNHEALTHY = auto()
    HEALTHY = auto()


def deletion_order(machines: list[MachineRecord]) -> list[MachineRecord]:
    """Return the machines in the deletion order of Cluster API's machineset_deletion_order.go.

    Deleting machines come first, then those annotated for deletion, then unhealthy ones, and then the rest by the
    pool's policy. A Node that is Unknown, as after a power loss, counts as healthy.
    """
    return sorted(machines, key=_deletion_sort_key)


def _deletion_sort_key(machine: MachineRecord) -> tuple[_DeletionPriority, int, str]:
    priority = _deletion_priority(machine)
    age_rank = 0  # unless the pool's policy applies, the name decides
    if priority is _DeletionPriority.HEALTHY:
        created_at = int(machine.created_at.timestamp())
        if machine.pool.deletion_order == "Oldest":
            age_rank = created_at
        elif machine.pool.deletion_order == "Newest":
            age_rank = -created_at
    return priority, age_rank, machine.name


def _deletion_priority(machine: MachineRecord) -> _DeletionPriority:
    if machine.deleted is not None:
        return _DeletionPriority.DELETING
    if DELETE_MACHINE in machine.annotations:
        return _DeletionPriority.ANNOTATED
    if not machine.has_node_ref or machine.conditions["NodeHealthy"].status == "False":
        return _DeletionPriority.UNHEALTHY
    return _DeletionPriority.HEALTHY
