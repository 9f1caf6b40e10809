"""Track the machines that may hold a last copy, and those that a repair run found down when it began.

Replicated storage survives the loss of one machine. But if a machine is down while a second one is down or wiped, some
data may exist only on its disks. `RunState.last_copy_names` lists such a machine until it recovers, and a run removes it
only if an operator names it with `--machine`.

The "damage" of a repair run is the set of machines that were unavailable at its first poll. The run may replace these
machines. If another machine with data fails later, the run waits for it.

For example, w-1 and w-2 are down when a repair run begins. Both are its damage (`damaged_uids`), and each may hold a
last copy (`last_copy_names`). If w-3 fails later, it may hold a last copy too, but it does not join the damage, which
only shrinks. `record_damage` carries both sets over to the next poll.

A machine becomes a possible last copy in one of three ways:

1. It is down together with another machine that has data.
2. It is down while the copies of a wiped machine may still be rebuilding (`_is_down_during_rebuild`).
3. It was down during such a rebuild, and returned just before this run began (`_came_back_unseen`).

A worker that has never been Ready normally has no data, and does not count. `may_hold_data_reason` has the
exceptions. From the damage follows what a repair run may remove (`repair_candidates`), and what it waits for
(`machines_in_transition`).
"""

from dataclasses import replace

from guards.core.gate.machines.accounting import find_excess_machines
from guards.core.gate.machines.emptiness import empty_workers_for_repair, never_ready_workers
from guards.core.gate.machines.order import exclude_deleting, sort_by_deletion_order
from guards.core.gate.machines.recovery import has_recovered, is_recovery_confirmed
from guards.core.gate.machines.removals import Removal, holds_no_data
from guards.core.gate.machines.roster import is_departing, is_in_service
from guards.core.gate.machines.tracking import tracked_records
from guards.core.heartbeats import Heartbeats
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, find_unavailable_machines, is_available, is_ready, is_state_unknown
from guards.core.replacements import Replacement
from guards.core.run_state import RunState
from guards.parameters import Scope
from guards.shared.storage import Disks, parse_storage


def record_damage(poll: Poll) -> RunState:
    """Record the possible last copies, and the damage of a repair run. A machine that recovers is forgotten."""
    still_down = None
    if poll.parameters.repair:
        still_down = damaged_uids(poll) & poll.memoize(_unrecovered_uids)

    return replace(poll.run_state, repair_target_uids=still_down, last_copy_names=_last_copies_to_keep(poll))


def _last_copies_to_keep(poll: Poll) -> frozenset[str]:
    protected_names = last_copy_names(poll)
    still_protected = set(_unlisted_last_copies(poll))
    for machine in poll.snapshot.machines:
        if machine.name in protected_names and not is_recovery_confirmed(poll, machine):
            still_protected.add(machine.name)
    return frozenset(still_protected)


def _unlisted_last_copies(poll: Poll) -> frozenset[str]:
    """Return the recorded last copies that are missing from the snapshot, unless the operator has named them.

    Such a machine need not be gone: its pool may be exempt for a while. If it is gone, its entry has no effect.
    """
    names = [machine.name for machine in poll.snapshot.machines]
    uids = [machine.uid for machine in poll.snapshot.machines]
    return poll.run_state.last_copy_names.difference(names, uids, poll.parameters.repair_machines)


def recorded_last_copies(poll: Poll) -> list[Machine]:
    """Return the machines that `RunState.last_copy_names` lists. A stored state may list them by UID."""
    stored = poll.run_state.last_copy_names
    if not stored:
        return []
    return [machine for machine in poll.snapshot.machines if machine.name in stored or machine.uid in stored]


def damaged_uids(poll: Poll) -> frozenset[str]:
    """Return the UIDs of the machines that the repair run found down, or that one would find if it began now."""
    if poll.run_state.repair_target_uids is None:
        return poll.memoize(_unrecovered_uids)
    return poll.run_state.repair_target_uids


def _unrecovered_uids(poll: Poll) -> frozenset[str]:
    """Return the unavailable machines, and the recorded ones that have only just become Ready again."""
    uids = {machine.uid for machine in recorded_last_copies(poll)}
    uids.update(machine.uid for machine in find_unavailable_machines(poll.snapshot))
    uids.update(poll.run_state.repair_target_uids or ())
    suspects = [machine for machine in poll.snapshot.machines if machine.uid in uids]
    return frozenset(machine.uid for machine in suspects if not is_in_service(machine, poll))


# Which machines may hold a last copy


def last_copy_names(poll: Poll) -> frozenset[str]:
    """Return the names of the machines that have been down while another machine was down or wiped."""
    return poll.memoize(_compute_last_copies)


def _compute_last_copies(poll: Poll) -> frozenset[str]:
    """Return the recorded names, plus the machines that are down together or were down during a storage rebuild."""
    names = {machine.name for machine in recorded_last_copies(poll)}
    if not poll.parameters.enforce:
        return frozenset(names)

    down = [machine for machine in down_machines_with_data(poll) if _counts_as_down(poll, machine)]
    for machine in exclude_deleting(down):
        if len(down) > 1 or _is_down_during_rebuild(poll, machine):
            names.add(machine.name)

    for record in _unconfirmed_records(poll):
        for machine in poll.snapshot.machines:
            if _came_back_unseen(poll, machine, record):
                names.add(machine.name)
    return frozenset(names)


def _counts_as_down(poll: Poll, machine: Machine) -> bool:
    """Return whether an unavailable machine is to be treated as a failure that endangers data."""
    if poll.parameters.repair:
        return machine.uid in damaged_uids(poll) or not is_ready(machine)
    if is_state_unknown(machine):
        return False  # a lost connection hides every machine, and the run then grants no permit at all
    return machine.name not in never_ready_workers(poll)


def _came_back_unseen(poll: Poll, machine: Machine, record: Replacement) -> bool:
    """Return whether the machine's Node was down during this replacement, and returned just before the run began."""
    ready_at = machine.node_ready_since
    wiped_at = record.removal_started_at
    if ready_at is None or wiped_at is None:
        return False
    if not is_available(machine) or machine.name == record.successor_name:
        return False
    run_started_at = poll.run_state.started_at + poll.snapshot.server_clock_offset
    existed_at_wipe = machine.created_at < wiped_at
    returned_before_run = wiped_at < ready_at < run_started_at
    return existed_at_wipe and returned_before_run and not has_recovered(poll, machine)


def _is_down_during_rebuild(poll: Poll, machine: Machine) -> bool:
    """Return whether another machine was wiped, and no run has confirmed that its copies were rebuilt.

    The time of this machine's failure is ignored. A rebuild can go on long after the successor has booted, and
    the Ready condition gets a new timestamp when a failed host is turned off.
    """
    for record in _unconfirmed_records(poll):
        if record.removal_started_at and machine.name not in (record.removed_machine_name, record.successor_name):
            return True
    return False


def _unconfirmed_records(poll: Poll) -> list[Replacement]:
    """Return the replacements after which copies may still be missing."""
    return [record for record in tracked_records(poll).replacements if not record.awaits_only_workloads]


# Which machines may hold data


def down_machines_with_data(poll: Poll) -> list[Machine]:
    """Return the unavailable machines that may hold data, including those that are being deleted."""
    down = [machine for machine in find_unavailable_machines(poll.snapshot) if not is_in_service(machine, poll)]
    return [machine for machine in down if not holds_no_data(poll, machine) or may_hold_data_reason(poll, machine)]


def hosts_keep_disks(poll: Poll) -> bool:
    """Return whether a host brings its data disks along to its next machine, even one that never becomes Ready."""
    return any(entry.disks is Disks.KEPT for entry in parse_storage(poll.parameters.storage))


def may_hold_data_reason(poll: Poll, machine: Machine) -> str:
    """Return why a worker that has never been Ready may hold data after all, or "" if it cannot."""
    if hosts_keep_disks(poll) and _pool_has_surplus(poll, machine):
        return f"scaling {machine.name} away gives up the data disks that its host has kept"

    # A host can run a Node that Cluster API has not linked to its Machine, so that the Machine only looks empty. The
    # kubelet still renews its Node Lease (a heartbeat), so look for a Lease whose Node belongs to no Machine.
    heartbeats = poll.snapshot.heartbeats
    has_host_without_node = machine.has_host and not machine.node_name
    if heartbeats and has_host_without_node and machine.name in empty_workers_for_repair(poll):
        if heartbeats.error:
            return f"the Node Leases cannot be read, so a Node may be running on the host of {machine.name}"
        claimed = {other.node_name for other in poll.snapshot.machines}
        unclaimed = _nodes_possibly_on_host(poll, machine, heartbeats) - claimed
        if unclaimed:
            return f"Node {min(unclaimed)} belongs to no Machine, and may run on the host of {machine.name}"
    return ""


def _pool_has_surplus(poll: Poll, machine: Machine) -> bool:
    for pool in poll.snapshot.pools:
        machines = poll.snapshot.machines_in_pool(pool)
        if machine in machines and len(exclude_deleting(machines)) > pool.replicas:
            return True
    return False


def _nodes_possibly_on_host(poll: Poll, machine: Machine, heartbeats: Heartbeats) -> set[str]:
    """Return the names of the Nodes that could be running on the host of a Machine that has no Node.

    A Node is ruled out only if this run saw its last heartbeat before the Machine was created.
    """
    if machine.uid in damaged_uids(poll):  # it is older than the run
        return set(heartbeats.beats)
    clock_jumped_at = poll.run_state.last_clock_jump_at
    if clock_jumped_at is not None and clock_jumped_at > poll.run_state.started_at:
        return set(heartbeats.beats)  # the clock has been stepped, so the Machine may look newer than it is
    created = machine.created_at - poll.snapshot.server_clock_offset
    return {node for node, beat in heartbeats.beats.items() if beat.seen_at >= created}


# What a repair run removes and waits for


def repair_candidates(poll: Poll, pool: Pool, removal: Removal) -> list[Machine]:
    """Return the unavailable machines that a repair run could remove with this permit, in deletion order.

    Some of them may need the `delete-machine` annotation before the controller would pick them.
    """
    machines = []
    for machine in poll.snapshot.machines_in_pool(pool):
        if is_available(machine) or is_departing(machine):
            continue
        if pool.scope is Scope.WORKERS and machine.machine_set_uid != removal.permit.uid:
            continue
        if machine.uid in damaged_uids(poll) or holds_no_data(poll, machine):
            machines.append(machine)
    return list(sort_by_deletion_order(poll.snapshot, pool, machines))


def machines_in_transition(poll: Poll) -> list[Machine]:
    """Return the machines that are leaving or starting, or that have become unavailable during the repair run."""
    snapshot = poll.snapshot
    in_shrinking_pool: set[str] = set()
    scaled_away: set[str] = set()
    for pool in snapshot.pools:
        if len(snapshot.machines_in_pool(pool)) > pool.replicas:
            in_shrinking_pool.update(machine.uid for machine in snapshot.machines_in_pool(pool))
        # A MachineSet deletes a Machine only some time after its replicas were lowered.
        for machine_set in pool.machine_sets:
            excess = find_excess_machines(snapshot, pool, machine_set, machine_set.replicas)
            scaled_away.update(machine.uid for machine in excess)

    down_at_start = damaged_uids(poll)
    awaited = []
    for machine in snapshot.machines:
        if is_departing(machine) or machine.in_place_update_message or machine.uid in scaled_away:
            awaited.append(machine)
        elif holds_no_data(poll, machine) and (machine.outdated_reasons or machine.uid in in_shrinking_pool):
            continue  # it is to be removed, so its start is not worth waiting for
        elif machine.uid not in down_at_start and not is_in_service(machine, poll):
            awaited.append(machine)
    return awaited
