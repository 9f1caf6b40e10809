"""Describe the scale-down of a MachineSet as a `Removal`: the machines that go, their loss, and the permit.

For example, a set has four Machines, but an earlier write has already lowered it to 3 replicas. Lowering it to 2 then
removes the second Machine in deletion order, because the first goes anyway.
"""

from guards.core.gate.machines.accounting import machines_in_set
from guards.core.gate.machines.order import (
    count_deleted_first,
    exclude_deleting,
    sort_by_deletion_order,
)
from guards.core.gate.machines.removals import Loss, Removal, classify_loss
from guards.core.model import Machine, MachineSet, Pool, Ready
from guards.core.permits import MACHINE_SET, Permit
from guards.core.poll import Poll


def build_removal(poll: Poll, pool: Pool, machine_set: MachineSet, min_replicas: int, loss: Loss) -> Removal:
    """Return the removal that lowers the MachineSet to `min_replicas` replicas, with its permit."""
    set_machines = exclude_deleting(machines_in_set(poll.snapshot, pool, machine_set))
    machines = sort_by_deletion_order(poll.snapshot, pool, set_machines)
    already_removed = max(0, len(machines) - machine_set.replicas)  # an earlier write has lowered the replicas
    total_removed = max(0, len(machines) - min_replicas)
    to_remove = machines[already_removed:total_removed]

    permit = Permit(
        MACHINE_SET,
        machine_set.name,
        machine_set.uid,
        generation=machine_set.generation,
        min_replicas=min_replicas,
        required_ready_replicas=_ready_replicas(machine_set, machines),
    )
    return Removal(permit, to_remove, loss)


def _ready_replicas(machine_set: MachineSet, machines: tuple[Machine, ...]) -> int | None:
    """Return the Ready count at which the permit is valid.

    The MachineSet's status can lag, and still include a machine that has just left or failed.
    """
    if machine_set.ready_replicas is None:
        return None
    ready_now = sum(machine.ready_status is Ready.TRUE for machine in machines)
    return min(machine_set.ready_replicas, ready_now)


def build_spare_removal(poll: Poll, pool: Pool, machine_set: MachineSet, min_replicas: int) -> Removal:
    """Return a removal of machines that the pool can spare, because they are unavailable or surplus.

    Its loss is the highest among the machines that the MachineSet might pick.
    """
    machines = exclude_deleting(machines_in_set(poll.snapshot, pool, machine_set))
    count = len(machines) - min_replicas
    if count <= 0:  # it only drops replicas that have no Machine
        return build_removal(poll, pool, machine_set, min_replicas, Loss.NOTHING)

    at_risk = _machines_at_risk(poll, pool, machines, count)
    worst = max(classify_loss(poll, machine) for machine in at_risk)
    loss = Loss.SURPLUS if worst is Loss.HEALTHY else worst
    return build_removal(poll, pool, machine_set, min_replicas, loss)


def _machines_at_risk(poll: Poll, pool: Pool, machines: list[Machine], count: int) -> tuple[Machine, ...]:
    """Return the machines that a MachineSet might pick when it deletes `count` of them."""
    ranked = sort_by_deletion_order(poll.snapshot, pool, machines)
    # Unavailable machines can tie in the deletion order, so any of them may be the one that goes.
    down_count = count_down_deleted_first(poll, pool, machines)
    at_risk = ranked[: max(count, down_count)]
    if all(machine.has_delete_annotation for machine in ranked[:count]):  # but none ties with an annotated one
        return tuple(machine for machine in at_risk if machine.has_delete_annotation)
    return at_risk


def count_down_deleted_first(poll: Poll, pool: Pool, machines: list[Machine]) -> int:
    """Count the machines that are unavailable for good, and that the MachineSet is certain to remove first."""
    down = {machine.uid for machine in machines if classify_loss(poll, machine) is not Loss.HEALTHY}
    return count_deleted_first(poll.snapshot, pool, machines, down)
