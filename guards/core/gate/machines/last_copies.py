"""Track the machines that may hold the last copy of some data.

Replicated storage survives the loss of one machine. But some data may exist only on a machine's disks if:

1. It is down together with another machine that has data.
2. It is down while the copies of a wiped machine may still be rebuilding. For a worker, a stale heartbeat shows that
   too, because the replacement can close before Cluster API reports the failure.
3. It was down during such a rebuild, and returned just before this run began.
4. It was down while a Machine started that no run has recorded, and that may be the successor of a wiped one.
5. It was already down when the Lease began, so that nothing rules out the other cases (`damage.record_found_down`).

Until such a machine recovers, a run removes it only if an operator says that its data exists elsewhere.

Becoming Ready does not end this protection at once, because a failing host can come back briefly. The machine must stay
available for `RECOVERY_PERIOD`.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.damage import (
    damaged_uids,
    recorded_last_copies,
    remaining_damaged_uids,
)
from guards.core.gate.machines.emptiness import empty_workers_for_repair, never_ready_workers
from guards.core.gate.machines.health import SAME_AGE_TOLERANCE, ready_condition_age
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.removals import holds_no_data
from guards.core.gate.machines.roster import group_machines_by_pool, is_in_service
from guards.core.gate.machines.tracking import tracked_records
from guards.core.heartbeats import Heartbeats, HeartbeatStatus
from guards.core.model import Machine
from guards.core.poll import Poll, find_unavailable_machines, is_available, is_ready, is_state_unknown, timestamp_age
from guards.core.replacements import Replacement
from guards.core.run_state import RunState
from guards.core.wording.phrases import names_with_verb
from guards.parameters import Scope
from guards.shared.storage import Disks
from guards.shared.values import Ready

RECOVERY_PERIOD = timedelta(minutes=5)
"""How long a machine that may hold a last copy must stay available to count as recovered."""


def last_copy_names(poll: Poll) -> frozenset[str]:
    """Return the names of the machines that have been down while another machine was down or wiped."""
    return poll.memoize(_compute_last_copies)


def _compute_last_copies(poll: Poll) -> frozenset[str]:
    """Return the recorded names, plus the machines that are down together or were down during a storage rebuild."""
    names = {machine.name for machine in recorded_last_copies(poll)}
    if not poll.parameters.enforce:
        return frozenset(names)

    down = [machine for machine in down_machines_with_data(poll) if _endangers_data(poll, machine)]
    for machine in exclude_deleting(down):
        if len(down) > 1 or _is_down_during_rebuild(poll, machine) or _was_down_at_unseen_creation(poll, machine):
            names.add(machine.name)

    names.update(worker.name for worker in _silent_workers(poll) if _is_down_during_rebuild(poll, worker))

    for record in _unconfirmed_records(poll):
        for machine in poll.snapshot.machines:
            if _returned_just_before_run(poll, machine, record):
                names.add(machine.name)
    return frozenset(names)


def _silent_workers(poll: Poll) -> list[Machine]:
    """Return the workers that Cluster API reports as available, although their kubelets have stopped renewing."""
    heartbeats = poll.snapshot.heartbeats
    if heartbeats is None:
        return []
    workers = filter(is_available, poll.snapshot.machines_in_scope(Scope.WORKERS))
    return [worker for worker in workers if heartbeats.status_of(worker.node_name) is HeartbeatStatus.STALE]


def _endangers_data(poll: Poll, machine: Machine) -> bool:
    """Return whether an unavailable machine is to be treated as a failure that endangers data."""
    if poll.is_repairing:
        return machine.uid in damaged_uids(poll) or not is_ready(machine)
    if is_state_unknown(machine):
        return False  # after a lost connection every state is unknown, and the run grants no permit at all
    return machine.name not in never_ready_workers(poll)


def _is_down_during_rebuild(poll: Poll, machine: Machine) -> bool:
    """Return whether another machine was wiped, and no run has confirmed that its copies were rebuilt.

    The time of this machine's failure is ignored. A rebuild can go on long after the successor has booted, and
    the Ready condition gets a new timestamp when a failed host is turned off.
    """
    for record in _unconfirmed_records(poll):
        if record.removal_started_at and machine.name not in (record.removed_machine_name, record.successor_name):
            return True
    return False


def _was_down_at_unseen_creation(poll: Poll, machine: Machine) -> bool:
    """Return whether a pool without a stored roster got a Machine while this one was down, before the run began.

    Without a roster, a removal leaves no trace but its successor, which cannot be told from a scale-up. A pool in
    which no machine has ever been Ready is taken to be new. A failure counts until the successor is Ready, because
    Cluster API reports it late, and the copies may be missing for at least that long.
    """
    down_since = machine.ready_since
    if down_since is None or is_ready(machine):
        return False
    earliest = machine.created_at + SAME_AGE_TOLERANCE
    rosters = gate_of(poll.snapshot).records.roster_by_pool
    for group in group_machines_by_pool(poll):
        has_served = any(other.name not in never_ready_workers(poll) for other in group.machines)
        newer = [other for other in group.machines if earliest < other.created_at < poll.run_started_at]
        has_grown = any(down_since < _ready_or_created_at(other) for other in newer)
        if group.pool_key not in rosters and has_served and has_grown:
            return True
    return False


def _ready_or_created_at(machine: Machine) -> datetime:
    return machine.ready_since if machine.ready_since and is_ready(machine) else machine.created_at


def _returned_just_before_run(poll: Poll, machine: Machine, record: Replacement) -> bool:
    """Return whether the machine's Node was down during this replacement, and returned just before the run began."""
    ready_at = machine.node_ready_since
    wiped_at = record.removal_started_at
    if ready_at is None or wiped_at is None:
        return False
    returned_before_run = wiped_at < ready_at < poll.run_started_at
    if not returned_before_run or not is_available(machine) or machine.name == record.successor_name:
        return False
    existed_at_wipe = machine.created_at < wiped_at
    return existed_at_wipe and not has_recovered(poll, machine)


def _unconfirmed_records(poll: Poll) -> list[Replacement]:
    """Return the replacements after which copies may still be missing."""
    rebuilt_keys = gate_of(poll.snapshot).records.rebuilt_keys
    records = tracked_records(poll).replacements
    return [record for record in records if not (record.awaits_only_workloads or record.key in rebuilt_keys)]


def record_damage(poll: Poll) -> RunState:
    """Record the possible last copies, and the damage of a repair run. A machine that recovers is forgotten."""
    repair_target_uids = remaining_damaged_uids(poll) if poll.is_repairing else None
    kept_names = _last_copies_to_keep(poll)
    damage = replace(poll.run_state.damage, repair_target_uids=repair_target_uids, last_copy_names=kept_names)
    return replace(poll.run_state, damage=damage)


def _last_copies_to_keep(poll: Poll) -> frozenset[str]:
    """Return the last copies to store for the next poll: all whose recovery has not been confirmed."""
    current_names = last_copy_names(poll)
    kept_names = set(_absent_last_copies(poll))
    for machine in poll.snapshot.machines:
        if machine.name in current_names and not is_recovery_confirmed(poll, machine):
            kept_names.add(machine.name)
    return frozenset(kept_names)


def _absent_last_copies(poll: Poll) -> frozenset[str]:
    """Return the recorded last copies that are missing from the snapshot, unless the operator has named them.

    Such a machine need not be gone: its pool may be exempt for a while. If it is gone, its entry has no effect.
    """
    names = [machine.name for machine in poll.snapshot.machines]
    uids = [machine.uid for machine in poll.snapshot.machines]
    return poll.run_state.damage.last_copy_names.difference(names, uids, poll.parameters.repair_machines)


def down_machines_with_data(poll: Poll) -> list[Machine]:
    """Return the unavailable machines that may hold data, including those that are being deleted."""
    down = [machine for machine in find_unavailable_machines(poll.snapshot) if not is_in_service(machine, poll)]
    return [machine for machine in down if not holds_no_data(poll, machine) or may_hold_data_reason(poll, machine)]


def name_required_reason(poll: Poll, machine: Machine) -> str:
    """Return why the machine goes only if the operator names it, or "" if it needs no name."""
    if holds_no_data(poll, machine):
        # The machine seems never to have been in service, but other evidence can still point to data on its disks.
        if reason := may_hold_data_reason(poll, machine):
            return reason
        if machine in recorded_last_copies(poll):
            return describe_last_copy(machine)
        return ""

    down = down_machines_with_data(poll)
    if len(down) > 1:
        return f"{names_with_verb(down)} down together, so one of them may hold the last copy of some data"
    if machine.name in last_copy_names(poll):
        return describe_last_copy(machine)
    return ""


def describe_last_copy(machine: Machine) -> str:
    """Return the message that explains why this machine may hold a last copy."""
    return f"{machine.name} may hold the last copy of some data, because another may have been wiped or down with it"


def may_hold_data_reason(poll: Poll, machine: Machine) -> str:
    """Return why a worker that has never been Ready may hold data after all, or "" if it cannot.

    It may if its host has kept the data disks of an earlier machine, or runs a Node that Cluster API does not know of.
    """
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


def hosts_keep_disks(poll: Poll) -> bool:
    """Return whether a host brings its data disks along to its next machine, even one that never becomes Ready."""
    return any(entry.disks is Disks.KEPT for entry in poll.parameters.storage)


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
    clock_jumped_at = poll.run_state.clock.last_clock_jump_at
    if clock_jumped_at is not None and clock_jumped_at > poll.run_state.started_at:
        return set(heartbeats.beats)  # the clock has been stepped, so the Machine may look newer than it is
    created = machine.created_at - poll.snapshot.server_clock_offset
    return {node for node, beat in heartbeats.beats.items() if beat.seen_at >= created}


def is_recovery_confirmed(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine can be dropped from the record of last copies.

    A stalled controller keeps reporting Ready, so on a connected cluster the Node must also have a heartbeat.
    """
    if not has_recovered(poll, machine):
        return False

    heartbeats = poll.snapshot.heartbeats
    if heartbeats is None:
        # A run that has lost its connection cannot confirm the recovery.
        return not poll.run_state.nodes.was_cluster_connected
    if heartbeats.error or heartbeats.is_outdated(poll.now):
        return False
    return heartbeats.status_of(machine.node_name) is HeartbeatStatus.FRESH


def has_recovered(poll: Poll, machine: Machine) -> bool:
    """Return whether Cluster API has reported the machine as available for long enough."""
    return is_in_service(machine, poll) and not remaining_recovery_time(poll, machine)


def remaining_recovery_time(poll: Poll, machine: Machine) -> timedelta:
    """Return how much longer the machine must stay available.

    The result is zero for a machine created during this run, which was unavailable only because it was booting.
    """
    machine_age = poll.snapshot.server_time - machine.created_at
    run_age = poll.now - poll.run_state.started_at
    if machine_age < run_age:
        return timedelta(0)
    return max(RECOVERY_PERIOD - _observed_stable_time(poll, machine), timedelta(0))


def _observed_stable_time(poll: Poll, machine: Machine) -> timedelta:
    """Return for how long Cluster API has observed the machine without a change of its conditions.

    Count no time in which Cluster API was paused or disconnected: Ready then keeps its last value.
    """
    cluster = poll.snapshot.cluster
    is_paused = cluster.paused or machine.paused or machine.has_paused_condition
    if is_paused or cluster.remote_connection_status is Ready.FALSE:
        return timedelta(0)

    ages = [ready_condition_age(machine, poll)]
    for changed_at in (cluster.remote_connection_since, machine.conditions_changed_at):
        if changed_at:
            ages.append(timestamp_age(changed_at, poll))
    return min(ages)
