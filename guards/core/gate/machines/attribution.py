"""Work out which permit a removal has used, and which removals have had none. This module grants nothing.

A control-plane permit names its Machine. A worker's permit names only a MachineSet and the lowest replica count that it
allows (`min_replicas`). It explains a worker's removal if the MachineSet has since been lowered within that limit, and
still has more Machines than replicas.
"""

from guards.core.gate.machines.accounting import (
    gate_of,
    is_gate_open,
    is_permit_for,
    is_spent_by_update,
    machines_in_set,
    scale_down_needs_permit,
    usable_permits,
)
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.roster import is_departing
from guards.core.model import Machine, Pool, Snapshot
from guards.core.permits import Gate, Permit
from guards.core.poll import Poll
from guards.parameters import Scope


def explains_removal(permit: Permit, machine: Machine, snapshot: Snapshot) -> bool:
    """Return whether the permit explains the machine's removal."""
    has_finished_update = is_spent_by_update(permit, machine) and not machine.in_place_update_message
    if machine.scope is Scope.CONTROL_PLANE and has_finished_update:
        return False  # it explains only the update, which has ended
    if is_permit_for(permit, machine):
        return True

    for pool in snapshot.pools:
        for machine_set in pool.machine_sets:
            if machine_set.uid != machine.machine_set_uid or not is_permit_for(permit, machine_set):
                continue
            # A scale-down changes the generation, so a different one means that the permit is used up.
            is_used = machine_set.generation != permit.generation
            is_within_limit = machine_set.replicas >= (permit.min_replicas or 0)
            is_still_shrinking = len(machines_in_set(snapshot, pool, machine_set)) > machine_set.replicas
            if is_used and is_within_limit and is_still_shrinking:
                return True
    return False


def has_permit(poll: Poll, machine: Machine) -> bool:
    """Return whether a run has permitted the machine's removal, whether or not the permit has been used."""
    for permit in gate_of(poll.snapshot).permits:
        if explains_removal(permit, machine, poll.snapshot):
            return True
        if permit.uid == machine.machine_set_uid and permit in usable_permits(poll):
            return True
    return False


def find_unpermitted_removals(snapshot: Snapshot) -> list[Machine]:
    """Return the machines that are being removed although no permit or override allowed it."""
    machines = []
    for pool in snapshot.pools:
        if _needs_permits(snapshot, pool):
            in_pool = snapshot.machines_in_pool(pool)
            machines += [machine for machine in in_pool if _lacks_permit(snapshot, pool, machine)]
    return machines


def _lacks_permit(snapshot: Snapshot, pool: Pool, machine: Machine) -> bool:
    if not is_departing(machine):
        return False
    if machine.name in pool.remediating_machine_names:
        return False  # the gate admits a provider's own remediation
    return not any(explains_removal(permit, machine, snapshot) for permit in _permits_and_overrides(snapshot))


def _needs_permits(snapshot: Snapshot, pool: Pool) -> bool:
    """Return whether the gate requires a permit for the removals that are under way in this pool."""
    if is_gate_open(snapshot, pool) or pool.deleting:
        return False
    if pool.scope is Scope.CONTROL_PLANE or scale_down_needs_permit(snapshot, pool):
        return True
    remaining = exclude_deleting(snapshot.machines_in_pool(pool))
    return len(remaining) < pool.replicas  # otherwise this is a plain scale-down


def find_unpermitted_updates(snapshot: Snapshot) -> list[Machine]:
    """Return the control-plane machines that are being updated in place without a permit or an override."""
    machines = []
    for pool in snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        if is_gate_open(snapshot, pool):
            continue  # its updates need no permit
        for machine in snapshot.machines_in_pool(pool):
            if not machine.in_place_update_message:
                continue
            if not any(is_permit_for(permit, machine) for permit in _permits_and_overrides(snapshot)):
                machines.append(machine)
    return machines


def _permits_and_overrides(snapshot: Snapshot) -> tuple[Permit, ...]:
    """Return all permits and overrides. Unlike `gate_of`, keep expired ones: they explain earlier removals."""
    return (snapshot.gate or Gate()).permits_and_overrides
