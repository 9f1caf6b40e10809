"""Update the replacement records of one pool, by comparing its machines with the stored list of them (the roster).

For example, the roster lists w-1, w-2 and w-3. When w-1 gets a permit, a record is opened for it. When its deletion
begins, the record has started. It is then matched to a new Machine, say w-4, and follows that successor's progress.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate.machines.attribution import has_permit
from guards.core.gate.machines.inference import infer_replacements
from guards.core.gate.machines.roster import (
    PoolMachines,
    find_departed_names,
    is_departing,
    parse_entry_name,
    update_marker,
)
from guards.core.gate.machines.successor_matching import match_successors
from guards.core.gate.machines.successor_progress import with_successor_progress
from guards.core.gate.machines.worst_case import machines_pending_removal
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.replacements import Cause, Replacement, ReplacementRecords


def track_pool(poll: Poll, group: PoolMachines, stored: ReplacementRecords) -> Iterator[Replacement]:
    """Yield the records of the pool's replacements that have started, and then of those that are about to."""
    stored_records = {record.name: record for record in stored.replacements if record.pool_key == group.pool_key}
    last_roster = _last_roster(group, stored)

    started = {name: record for name, record in stored_records.items() if record.removal_started_at}
    is_new_pool = group.pool_key not in stored.roster_by_pool
    if is_new_pool and not started:
        started.update({record.name: record for record in infer_replacements(poll, group)})

    machines_by_name = {machine.name: machine for machine in group.machines}
    for name in find_departed_names(last_roster, group.roster_entries):
        machine = machines_by_name.get(name)
        # If w-4 replaced w-1 and departs while that record is open, the record of w-1 starts again.
        continued = next((earlier for earlier in started.values() if earlier.successor_name == name), None)
        record = continued or open_record(poll, group.pool_key, name, machine, stored=stored_records.get(name))
        started[record.name] = _with_departure(poll, record, name, machine)

    matched = _match_started_records(poll, group, stored, list(started.values()))
    for record in matched:
        yield with_successor_progress(poll, group, record, machines_by_name.get(record.successor_name))
    yield from _upcoming_records(poll, group, stored_records, matched)


def _last_roster(group: PoolMachines, stored: ReplacementRecords) -> frozenset[str]:
    """Return the pool's stored roster, or its current one if no run has seen the pool before."""
    if group.pool_key not in stored.roster_by_pool:
        return group.roster_entries
    # A repair run does not track the workers that it knows to hold no data, but an earlier run may have listed them.
    return stored.roster_by_pool[group.pool_key] - group.empty_worker_names


def _match_started_records(
    poll: Poll, group: PoolMachines, stored: ReplacementRecords, started: list[Replacement]
) -> list[Replacement]:
    """Return the started records, each with its successor if it has one."""
    roster_names = {parse_entry_name(entry) for entry in _last_roster(group, stored)}
    matched = list(match_successors(poll, group, started, roster_names))
    # A Cluster that is restored from a backup gets a new UID.
    is_restored = bool(stored.cluster_uid) and stored.cluster_uid != poll.snapshot.cluster.uid
    if is_restored:  # a successor may have been Ready after the backup was taken
        return [replace(record, successor_was_ready=True) for record in matched]
    return matched


def _upcoming_records(
    poll: Poll, group: PoolMachines, stored_records: dict[str, Replacement], started: list[Replacement]
) -> Iterator[Replacement]:
    """Yield a record for each machine that is about to go, unless a started record names it."""
    if group.pool is None:
        return
    recorded_names = {name for record in started for name in (record.name, record.successor_name)}
    for machine in machines_pending_removal(poll, group.pool):
        if machine.name not in recorded_names and group.is_tracked(machine):
            yield open_record(poll, group.pool_key, machine.name, machine, stored_records.get(machine.name))


def open_record(
    poll: Poll, pool_key: str, name: str, machine: Machine | None, stored: Replacement | None = None
) -> Replacement:
    """Return a departing machine's record: `stored` if that was written with its permit, or else a new one."""
    if stored and not stored.removal_started_at:
        return stored
    if machine is None:
        cause = Cause.INFERRED
    elif has_permit(poll, machine):
        cause = Cause.PERMIT
    else:
        cause = Cause.UNPERMITTED
    return Replacement(name=name, pool_key=pool_key, cause=cause, opened_at=poll.snapshot.server_time)


def _with_departure(poll: Poll, record: Replacement, name: str, machine: Machine | None) -> Replacement:
    """Return the record, without its earlier progress, for a machine that is deleting, gone or updated in place."""
    deleting_since = machine.deleting_since if machine else None
    restarted = Replacement(
        name=record.name,
        pool_key=record.pool_key,
        cause=record.cause,
        opened_at=record.opened_at,
        workload_baseline=record.workload_baseline,  # the original machine's, because a successor may be broken
        removal_started_at=deleting_since or poll.snapshot.server_time,
    )
    if machine is None or is_departing(machine):
        return replace(restarted, removed_machine_name=name)

    # The Machine stays, but its roster entry has changed. It is its own successor, and may still hold its data.
    was_updated = bool(update_marker(machine))
    return replace(restarted, successor_name=name, is_in_place=was_updated, successor_was_ready=True)
