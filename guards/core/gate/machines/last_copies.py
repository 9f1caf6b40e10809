"""Track the machines that may hold the last copy of some data.

Replicated storage survives the loss of one machine. But some data may exist only on a machine's disks if:

1. It is down together with another machine that has data.
2. It is down while the copies of a wiped machine may still be rebuilding.
3. It was down during such a rebuild, and returned just before this run began.

Until such a machine recovers, a run removes it only if an operator names it with `--machine`.
"""

from dataclasses import replace

from guards.core.gate.machines.damage import (
    damaged_uids,
    recorded_last_copies,
    remaining_damaged_uids,
)
from guards.core.gate.machines.data_holders import down_machines_with_data
from guards.core.gate.machines.emptiness import never_ready_workers
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.recovery import has_recovered, is_recovery_confirmed
from guards.core.gate.machines.tracking import tracked_records
from guards.core.model import Machine
from guards.core.poll import Poll, is_available, is_ready, is_state_unknown
from guards.core.replacements import Replacement
from guards.core.run_state import RunState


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
        if len(down) > 1 or _is_down_during_rebuild(poll, machine):
            names.add(machine.name)

    for record in _unconfirmed_records(poll):
        for machine in poll.snapshot.machines:
            if _returned_just_before_run(poll, machine, record):
                names.add(machine.name)
    return frozenset(names)


def _endangers_data(poll: Poll, machine: Machine) -> bool:
    """Return whether an unavailable machine is to be treated as a failure that endangers data."""
    if poll.parameters.repair:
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


def _returned_just_before_run(poll: Poll, machine: Machine, record: Replacement) -> bool:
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


def _unconfirmed_records(poll: Poll) -> list[Replacement]:
    """Return the replacements after which copies may still be missing."""
    return [record for record in tracked_records(poll).replacements if not record.awaits_only_workloads]


def record_damage(poll: Poll) -> RunState:
    """Record the possible last copies, and the damage of a repair run. A machine that recovers is forgotten."""
    repair_target_uids = remaining_damaged_uids(poll) if poll.parameters.repair else None
    return replace(poll.run_state, repair_target_uids=repair_target_uids, last_copy_names=_last_copies_to_keep(poll))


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
    return poll.run_state.last_copy_names.difference(names, uids, poll.parameters.repair_machines)
