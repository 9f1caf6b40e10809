"""Count the machines that would be unavailable in the worst case, in which every usable permit is used.

A controller may use a permit at any moment, even shortly after its revocation. For example, a pool with three Ready
workers and one unused permit counts as having one worker down.

Only stable machines count as up: those that have been available for long enough to be relied on.
"""

from collections.abc import Iterable

from guards.core.gate.machines.accounting import (
    gate_of,
    is_permit_for,
    machines_in_set,
    scale_down_needs_permit,
    usable_permits,
)
from guards.core.gate.machines.health import is_stable
from guards.core.gate.machines.order import count_deleted_first, exclude_deleting, sort_by_deletion_order
from guards.core.model import Machine, MachineSet, Pool, Snapshot
from guards.core.permits import Permit
from guards.core.poll import Poll
from guards.parameters import Scope


def count_worst_case_down(poll: Poll, pool: Pool, proposed: Iterable[Permit] = ()) -> int:
    """Count the pool's replicas that would be unavailable if all usable and `proposed` permits were used."""
    return max(0, pool.replicas - count_stable_machines(poll, pool, (*usable_permits(poll), *proposed)))


def count_stable_machines(poll: Poll, pool: Pool, permits: Iterable[Permit] = ()) -> int:
    """Count the pool's stable machines that would remain if all `permits` were used."""
    permits = tuple(permits)
    if pool.scope is Scope.WORKERS:
        return sum(_count_stable_in_set(poll, pool, machine_set, permits) for machine_set in pool.machine_sets)

    count = 0
    for machine in poll.snapshot.machines_in_pool(pool):
        if is_stable(machine, poll) and not _is_named_in(permits, machine):
            count += 1
    return count


def _count_stable_in_set(poll: Poll, pool: Pool, machine_set: MachineSet, permits: tuple[Permit, ...]) -> int:
    """Count the MachineSet's stable machines that are certain to remain if all `permits` are used.

    Suppose that one of three workers is down, and a permit lets one go. If the MachineSet is certain to delete the
    broken worker first, two stable machines remain. Otherwise it might delete a healthy one, so only one counts.
    """
    machines = exclude_deleting(machines_in_set(poll.snapshot, pool, machine_set))
    unstable = {machine.uid for machine in machines if not is_stable(machine, poll)}
    removed_count = len(machines) - _lowest_replicas(machine_set, permits)
    # The MachineSet chooses the machines. Unless it is certain to choose an unstable one, assume a stable one.
    unstable_removed = count_deleted_first(poll.snapshot, pool, machines, unstable)
    stable_removed = max(0, removed_count - unstable_removed)
    return max(0, len(machines) - len(unstable) - stable_removed)


def machines_pending_removal(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the machines that are about to be removed: they have a permit, or their MachineSet has been lowered."""
    snapshot = poll.snapshot
    permits = usable_permits(poll)
    if pool.scope is Scope.CONTROL_PLANE:
        return [machine for machine in snapshot.machines_in_pool(pool) if _is_named_in(permits, machine)]

    machines: list[Machine] = []
    run_permits = gate_of(snapshot).permits
    without_overrides = [permit for permit in permits if permit in run_permits]
    for machine_set in pool.machine_sets:
        # After a revert, the MachineSet is current again, and no controller uses an override for it. A run's permit
        # still counts, because a write may have been admitted just before the revert.
        can_use_overrides = machine_set.is_outdated or scale_down_needs_permit(snapshot, pool)
        set_permits = permits if can_use_overrides else without_overrides
        min_replicas = _lowest_replicas(machine_set, set_permits)
        machines += find_excess_machines(snapshot, pool, machine_set, min_replicas)
    return machines


def find_excess_machines(snapshot: Snapshot, pool: Pool, machine_set: MachineSet, replicas: int) -> tuple[Machine, ...]:
    """Return the machines that the MachineSet would delete if it had this number of replicas."""
    machines = exclude_deleting(machines_in_set(snapshot, pool, machine_set))
    excess = len(machines) - replicas
    if excess <= 0:
        return ()
    return sort_by_deletion_order(snapshot, pool, machines)[:excess]


def _lowest_replicas(machine_set: MachineSet, permits: Iterable[Permit]) -> int:
    """Return the fewest replicas that the MachineSet can have after these permits."""
    min_replicas = machine_set.replicas
    for permit in permits:
        if is_permit_for(permit, machine_set):
            min_replicas = min(min_replicas, permit.min_replicas or 0)
    return min_replicas


def _is_named_in(permits: Iterable[Permit], machine: Machine) -> bool:
    return any(is_permit_for(permit, machine) for permit in permits)
