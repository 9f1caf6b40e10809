"""Predict which available machines a pool would lose if some permits were used.

A permit for a rollout of workers names no Machine, but only a MachineSet and the replica count to which it may be
scaled down. So the prediction follows the order in which a MachineSet deletes its machines.

For example, a pool of 3 replicas has 3 old machines and 1 new one, all available. A permit to scale the old MachineSet
to 2 removes one machine, and leaves no replica missing.

The gate has similar functions. These are separate on purpose, so that the invariants check the gate independently.
"""

from collections.abc import Sequence, Set
from datetime import timedelta
from typing import NamedTuple

from guards.core.model import Machine, MachineSet, Pool, Snapshot
from guards.core.permits import MACHINE, MACHINE_SET, Permit
from guards.parameters import Scope
from guards.shared.values import Ready

_EQUAL_PRIORITY_AGE = timedelta(days=380)
"""The age from which Cluster API's deletion priorities are equal, because they approach a limit."""


class _DeletionRank(NamedTuple):
    """A sort key. A MachineSet deletes the machine with the highest rank first."""

    priority: int
    """2 if marked for deletion, 1 if unhealthy or updating, 0 if healthy, -1 if an in-place update skips it."""
    tie_breaker: float


def count_missing_replicas(snapshot: Snapshot, pool: Pool, permits: Sequence[Permit]) -> int:
    """Count the pool's replicas that would have no available machine after these permits were used."""
    return max(pool.replicas - _count_remaining_machines(snapshot, pool, permits), 0)


def count_removed_machines(snapshot: Snapshot, pool: Pool, permits: Sequence[Permit]) -> int:
    """Count the pool's available machines that these permits would remove."""
    return _count_remaining_machines(snapshot, pool, []) - _count_remaining_machines(snapshot, pool, permits)


def names_at_risk(snapshot: Snapshot, pool: Pool, permit: Permit) -> list[str]:
    """Return the names of the available machines that the controller could pick under this permit."""
    if pool.scope is Scope.CONTROL_PLANE or permit.kind == MACHINE:
        available = [machine for machine in snapshot.machines_in_pool(pool) if is_available(machine)]
        return [machine.name for machine in available if is_permit_for(permit, machine)]

    machine_set = next((candidate for candidate in pool.machine_sets if is_permit_for(permit, candidate)), None)
    if machine_set is None:
        return []

    members = _machines_in_set(snapshot, pool, machine_set.uid)
    ranks = sorted(_deletion_rank(snapshot, pool, machine) for machine in members)
    # A MachineSet with N replicas keeps `ranks[:N]`. So a permit to scale from 3 to 2 removes `ranks[2:3]`, and any
    # machine of that rank may be the one that goes.
    removed_ranks = set(ranks[permit.min_replicas : machine_set.replicas])
    available = [machine for machine in members if is_available(machine)]
    return [machine.name for machine in available if _deletion_rank(snapshot, pool, machine) in removed_ranks]


def names_to_wipe(snapshot: Snapshot, pool: Pool, permit: Permit) -> list[str]:
    """Return the names of the available machines that the controller picks under this permit, and may delete.

    Unlike `names_at_risk`, this breaks ties as a MachineSet does, by name. Otherwise a volume on the last of three
    equal workers would seem to be at risk when the first one goes.
    """
    machine_set = next((candidate for candidate in pool.machine_sets if is_permit_for(permit, candidate)), None)
    if machine_set is None:
        # A control-plane provider chooses between an update and a replacement only once it has the permit.
        return names_at_risk(snapshot, pool, permit)

    has_surplus = sum(not machine.deleting_since for machine in snapshot.machines_in_pool(pool)) > pool.replicas
    if machine_set.is_outdated and machine_set.updates_in_place and not has_surplus:
        return []  # its machines move to the current MachineSet, which has room for them all

    members = _machines_in_set(snapshot, pool, machine_set.uid)
    members.sort(key=lambda machine: machine.name, reverse=True)
    members.sort(key=lambda machine: _deletion_rank(snapshot, pool, machine))  # the first to go comes last
    picked = members[permit.min_replicas : machine_set.replicas]

    # The ranks are approximate: a healthy machine that is a year old can tie with an unhealthy one, for example. A
    # wrong guess would fail a sound rollout, so unless the set is at rest, only an annotation makes the pick certain.
    are_all_healthy = all(is_available(machine) and not machine.has_failed_health_condition for machine in members)
    if not are_all_healthy or len(members) > machine_set.replicas:
        picked = [machine for machine in picked if machine.has_delete_annotation]
    return [machine.name for machine in picked if is_available(machine)]


def find_only_target(snapshot: Snapshot, pool: Pool, permit: Permit) -> Machine | None:
    """Return the one machine that the permit removes, whichever machines fail meanwhile. None if there is no such."""
    if permit.kind == MACHINE:
        return next((machine for machine in snapshot.machines_in_pool(pool) if is_permit_for(permit, machine)), None)
    members = _machines_in_set(snapshot, pool, permit.uid)
    first = [machine for machine in members if machine.has_delete_annotation] or members
    return first[0] if len(first) == 1 and permit.min_replicas == len(members) - 1 else None


def takes_a_used_machine(snapshot: Snapshot, pool: Pool, permit: Permit, never_ready_names: Set[str]) -> bool:
    """Return whether the permit removes a machine that has been in service, whichever one the controller picks."""

    def was_used(machine: Machine) -> bool:
        return bool(machine.node_name) and not machine.was_never_available and machine.name not in never_ready_names

    if permit.kind == MACHINE:
        targets = [machine for machine in snapshot.machines_in_pool(pool) if is_permit_for(permit, machine)]
        return any(was_used(machine) and not (machine.deleting_since or machine.is_leaving_etcd) for machine in targets)
    members = _machines_in_set(snapshot, pool, permit.uid)
    return len(members) > (permit.min_replicas or 0) and all(map(was_used, members))


def is_available(machine: Machine) -> bool:
    is_leaving_or_updating = (
        machine.deleting_since is not None or machine.is_leaving_etcd or bool(machine.in_place_update_message)
    )
    return machine.ready_status is Ready.TRUE and not machine.unmet_condition_messages and not is_leaving_or_updating


def is_permit_for(permit: Permit, target: Machine | MachineSet) -> bool:
    kind = MACHINE if isinstance(target, Machine) else MACHINE_SET
    if permit.kind != kind or permit.name != target.name:
        return False
    return not permit.uid or permit.uid == target.uid  # an override may have no UID


def has_permit(machine: Machine, permits: Sequence[Permit]) -> bool:
    """Return whether one of the permits names this machine and is still unused."""
    for permit in permits:
        updated_at = machine.update_changed_at
        if updated_at and permit.granted_at and updated_at >= permit.granted_at:
            continue  # a Machine outlives its in-place update, which spends the permit
        if is_permit_for(permit, machine):
            return True
    return False


def _count_remaining_machines(snapshot: Snapshot, pool: Pool, permits: Sequence[Permit]) -> int:
    """Count the pool's available machines that would remain after these permits were used."""
    if pool.scope is Scope.CONTROL_PLANE:
        available = [machine for machine in snapshot.machines_in_pool(pool) if is_available(machine)]
        return sum(not has_permit(machine, permits) for machine in available)

    count = 0
    for machine_set in pool.machine_sets:
        replicas = machine_set.replicas  # it may have been lowered already, although no machine is deleting yet
        for permit in permits:
            # The permitted write raises the generation, so a permit for another generation is spent.
            if is_permit_for(permit, machine_set) and permit.generation == machine_set.generation:
                replicas = min(replicas, permit.min_replicas or 0)
        # Among machines of the same rank, assume that those that are available go first.
        machines = _machines_in_set(snapshot, pool, machine_set.uid)
        machines.sort(key=lambda machine: (_deletion_rank(snapshot, pool, machine), is_available(machine)))
        count += sum(is_available(machine) and not has_permit(machine, permits) for machine in machines[:replicas])
    return count


def _machines_in_set(snapshot: Snapshot, pool: Pool, set_uid: str) -> list[Machine]:
    """Return the MachineSet's machines that are not being deleted."""
    machines = snapshot.machines_in_pool(pool)
    return [machine for machine in machines if machine.machine_set_uid == set_uid and not machine.deleting_since]


def _deletion_rank(snapshot: Snapshot, pool: Pool, machine: Machine) -> _DeletionRank:
    """Return the machine's place in its MachineSet's deletion order.

    Source: machineset_deletion_order.go in Cluster API 1.14.
    """
    updates_in_place = any(
        machine_set.updates_in_place and machine_set.uid == machine.machine_set_uid for machine_set in pool.machine_sets
    )
    if updates_in_place and (machine.in_place_update_message or not machine.node_name):
        return _DeletionRank(priority=-1, tie_breaker=0)  # an in-place update passes it over
    if machine.has_delete_annotation:  # marked machines go in alphabetical order, whatever their health
        later_name_count = sum(other.name > machine.name for other in snapshot.machines_in_pool(pool))
        return _DeletionRank(priority=2, tie_breaker=later_name_count)
    if machine.has_failed_health_condition or machine.in_place_update_message or not machine.node_name:
        return _DeletionRank(priority=1, tie_breaker=0)

    age = min(snapshot.server_time - machine.created_at, _EQUAL_PRIORITY_AGE).total_seconds()
    tie_breakers = {"Oldest": age, "Newest": -age}
    return _DeletionRank(priority=0, tie_breaker=tie_breakers.get(pool.deletion_order, 0))
