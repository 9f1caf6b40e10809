"""Decide which machines a repair run may remove, and which it waits for.

The damage of a repair run is the set of machines that were unavailable at its first poll. It only ever shrinks.
For example, w-1 and w-2 are down when the run begins, so it may replace them. If w-3 fails later, the run waits for it.
The run state stores the damage as `repair_target_uids`, which is None until a repair run has polled once.
"""

from dataclasses import replace

from guards.core.gate.machines.accounting import find_excess_machines
from guards.core.gate.machines.emptiness import has_never_served
from guards.core.gate.machines.order import exclude_deleting, sort_by_deletion_order
from guards.core.gate.machines.removals import Removal, holds_no_data
from guards.core.gate.machines.roster import is_departing, is_in_service
from guards.core.model import Machine, Pool, Snapshot
from guards.core.poll import Poll, find_unavailable_machines, is_available
from guards.core.run_state import RunState
from guards.parameters import Scope


def damaged_uids(poll: Poll) -> frozenset[str]:
    """Return the UIDs of the machines that the repair run found down, or that one would find if it began now."""
    if poll.run_state.damage.repair_target_uids is None:
        return poll.memoize(_unrecovered_uids)
    return poll.run_state.damage.repair_target_uids


def remaining_damaged_uids(poll: Poll) -> frozenset[str]:
    """Return the damage to store for the next poll, without the machines that are back in service or gone."""
    return damaged_uids(poll) & poll.memoize(_unrecovered_uids)


def _unrecovered_uids(poll: Poll) -> frozenset[str]:
    """Return the unavailable machines, and those that were down earlier and have only just become Ready again."""
    uids = {machine.uid for machine in recorded_last_copies(poll)}
    uids.update(machine.uid for machine in find_unavailable_machines(poll.snapshot))
    uids.update(poll.run_state.damage.repair_target_uids or ())
    once_down = [machine for machine in poll.snapshot.machines if machine.uid in uids]
    return frozenset(machine.uid for machine in once_down if not is_in_service(machine, poll))


def recorded_last_copies(poll: Poll) -> list[Machine]:
    """Return the machines noted as possibly holding the last copy of some data. An entry is a name or a UID."""
    stored = poll.run_state.damage.last_copy_names | _found_down_names(poll)
    if not stored:
        return []
    return [machine for machine in poll.snapshot.machines if machine.name in stored or machine.uid in stored]


def record_found_down(poll: Poll) -> RunState:
    """Begin the record of last copies if there is none. From then on, the ordinary rules keep it."""
    run_state = poll.run_state
    if not run_state.damage.lacks_last_copies:
        return run_state
    names = run_state.damage.last_copy_names | _found_down_names(poll)
    return replace(run_state, damage=replace(run_state.damage, last_copy_names=names, lacks_last_copies=False))


def _found_down_names(poll: Poll) -> frozenset[str]:
    """Without a record, return the machines that are down or hidden. Another may have been wiped meanwhile."""
    if not (poll.run_state.damage.lacks_last_copies and poll.parameters.enforce):
        return frozenset()
    down = exclude_deleting(find_unavailable_machines(poll.snapshot))
    return frozenset(machine.name for machine in down if not has_never_served(poll, machine))


def repair_candidates(poll: Poll, pool: Pool, removal: Removal) -> list[Machine]:
    """Return the unavailable machines that a repair run could remove with this permit, in deletion order.

    Some of them may need the `delete-machine` annotation before the controller would pick them.
    """
    machines = []
    for machine in poll.snapshot.machines_in_pool(pool):
        if is_available(machine) or is_departing(machine):
            continue
        if pool.scope is Scope.WORKERS and machine.machine_set_uid != removal.permit.uid:
            continue  # a permit for workers covers only one MachineSet
        if machine.uid in damaged_uids(poll) or holds_no_data(poll, machine):
            machines.append(machine)
    return list(sort_by_deletion_order(poll.snapshot, pool, machines))


def machines_in_transition(poll: Poll) -> list[Machine]:
    """Return the machines that are leaving or starting, or that have become unavailable during the repair run."""
    snapshot = poll.snapshot
    in_shrinking_pool = _uids_in_shrinking_pools(snapshot)
    scaled_away = _scaled_away_uids(snapshot)
    damaged = damaged_uids(poll)
    awaited = []
    for machine in snapshot.machines:
        if is_departing(machine) or machine.in_place_update_message or machine.uid in scaled_away:
            awaited.append(machine)
        elif holds_no_data(poll, machine) and (machine.outdated_reasons or machine.uid in in_shrinking_pool):
            continue  # it is to be removed, so its start is not worth waiting for
        elif machine.uid not in damaged and not is_in_service(machine, poll):
            awaited.append(machine)
    return awaited


def _uids_in_shrinking_pools(snapshot: Snapshot) -> set[str]:
    shrinking_pools = [pool for pool in snapshot.pools if len(snapshot.machines_in_pool(pool)) > pool.replicas]
    return {machine.uid for pool in shrinking_pools for machine in snapshot.machines_in_pool(pool)}


def _scaled_away_uids(snapshot: Snapshot) -> set[str]:
    """Return the Machines that their MachineSet has yet to delete after its replicas were lowered."""
    uids: set[str] = set()
    for pool in snapshot.pools:
        for machine_set in pool.machine_sets:
            excess = find_excess_machines(snapshot, pool, machine_set, machine_set.replicas)
            uids.update(machine.uid for machine in excess)
    return uids
