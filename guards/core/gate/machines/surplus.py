"""Predict how Cluster API removes the surplus workers after a user has lowered a MachineDeployment's `replicas`.

With `protect: strict`, such a scale-down is gated: it needs a permit, just as a step of a rollout does.
"""

from guards.core.gate.machines.accounting import machines_in_set, scale_down_needs_permit
from guards.core.gate.machines.health import is_stable
from guards.core.gate.machines.order import (
    exclude_deleting,
)
from guards.core.gate.machines.worst_case import count_stable_machines
from guards.core.model import MachineSet, Pool
from guards.core.poll import Poll


def find_gated_scale_down(poll: Poll, pool: Pool) -> tuple[MachineSet, int] | None:
    """Return the first MachineSet that is lowered only because `replicas` fell, and its new size.

    None if there is none, or if such a write needs no permit. For the current MachineSet, this follows Cluster
    API's `reconcileNewMachineSet`.
    """
    if not scale_down_needs_permit(poll.snapshot, pool):
        return None

    # With OnDelete, several MachineSets are current.
    current = [machine_set for machine_set in pool.machine_sets if machine_set.replicas and not machine_set.is_outdated]
    excess = sum(machine_set.replicas for machine_set in current) - pool.replicas
    if excess > 0:
        # With current sets of 1 and 4 replicas in a pool of 3, the newest alone is too large, and is lowered to 3. With
        # sets of 2 and 2, the excess comes off the oldest, which is lowered to 1.
        oldest = current[0]
        newest = current[-1]
        if newest is not oldest and newest.replicas > pool.replicas:
            return newest, pool.replicas
        return oldest, max(0, oldest.replicas - excess)
    return _find_surplus_in_old_set(poll, pool)


def _find_surplus_in_old_set(poll: Poll, pool: Pool) -> tuple[MachineSet, int] | None:
    """Return the first old MachineSet whose next write removes only surplus replicas, and its new size.

    Suppose that a pool of 3 has one old MachineSet of 5. If all 5 machines are stable, the controller takes the surplus
    and the rollout's first machine in one write, down to 2. That is a step of the rollout, so the result is None. If
    only 4 are stable, the write ends at 3, and the pool keeps all its replicas.
    """
    for machine_set in pool.machine_sets:
        if not machine_set.is_outdated or machine_set.replicas <= pool.replicas:
            continue
        machines = exclude_deleting(machines_in_set(poll.snapshot, pool, machine_set))
        # An unavailable machine keeps the controller from adding the rollout's machine to the write.
        min_replicas = len(machines) - max(1, count_available_to_take(poll, pool))
        takes_only_surplus = pool.replicas <= min_replicas < machine_set.replicas
        if takes_only_surplus and any(is_stable(machine, poll) for machine in machines):
            return machine_set, min_replicas
    return None


def count_available_to_take(poll: Poll, pool: Pool) -> int:
    """Count the available machines that the controller removes in one write: any surplus, and one for the rollout."""
    return max(0, count_stable_machines(poll, pool) - pool.replicas + 1)
