"""Decide which new Machine replaces which removed one, because Cluster API does not say.

Suppose that a pool has three replicas, and w-1 has been removed. At each poll, its record falls into one of four cases:

1. It names the successor w-4, which is on the stored roster (the list of the machines that may hold data). That match
   is final.
2. Some Machines are not on that roster yet. The record takes the likeliest of them, and may change it at a later poll.
3. There is no such Machine, and only w-2 and w-3 stay. One replica is vacant, so the record waits for a successor.
4. There is no such Machine, and the pool now wants only two replicas. The record is marked as a scale-down.

If a pool has several records, the one with the latest removal chooses first.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime

from guards.core.gate.machines.health import never_had_a_node
from guards.core.gate.machines.roster import PoolMachines
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.replacements import Replacement


def match_successors(
    poll: Poll, group: PoolMachines, records: list[Replacement], roster_names: set[str]
) -> Iterator[Replacement]:
    """Yield the replacement records, each with the new Machine that takes the removed one's place.

    `roster_names` are the Machines that the pool already had, which cannot be newly chosen. The successor can change at
    later polls, until it has a physical host.
    """
    now = poll.snapshot.server_time
    existing_names = {machine.name for machine in poll.snapshot.machines}
    candidates = _candidate_successors(group, roster_names)
    vacancies = group.replicas - len(group.staying_machines)
    is_pool_full = vacancies <= 0

    newest_first = sorted(records, key=lambda record: (record.removal_started_at, record.name), reverse=True)
    for record in newest_first:
        is_gone = record.removed_machine_name not in existing_names
        gone_at = (record.gone_at or now) if is_gone else None
        if record.successor_name in roster_names:
            yield _keep_successor(record, gone_at)
            continue

        # While the old Machine still exists, look for a successor only if the pool is complete without it.
        successor = _likeliest_successor(record, candidates, is_gone=is_gone) if is_gone or is_pool_full else None
        if successor:
            candidates.remove(successor)
            yield replace(record, gone_at=gone_at, successor_name=successor.name, is_scale_down=False)
        elif vacancies > 0:
            vacancies -= 1
            yield replace(record, gone_at=gone_at, successor_name="", is_scale_down=False)
        else:
            yield replace(record, gone_at=gone_at, successor_name="", is_scale_down=True)


def _candidate_successors(group: PoolMachines, roster_names: set[str]) -> list[Machine]:
    staying = group.staying_machines
    new_machines = [machine for machine in staying if machine.name not in roster_names]

    # If a host was lost and the pool was scaled down, a new Machine that still waits for a host replaces nothing.
    if sum(machine.name in roster_names for machine in staying) >= group.replicas:
        return [machine for machine in new_machines if not never_had_a_node(machine)]
    return new_machines


def _keep_successor(record: Replacement, gone_at: datetime | None) -> Replacement:
    """Update a record whose match is final. `gone_at` is when a poll first found its old Machine gone."""
    has_just_gone = gone_at is not None and record.gone_at is None
    if has_just_gone and record.removed_machine_name:
        # The successor came first, but its soak time and checks still start at the old host's wipe.
        return replace(record, gone_at=gone_at, available_at=gone_at)
    return replace(record, gone_at=gone_at)


def _likeliest_successor(record: Replacement, candidates: list[Machine], *, is_gone: bool) -> Machine | None:
    """Return the new Machine that most likely replaces the record's old machine, or None."""
    plausible = []
    for machine in candidates:
        if is_gone or _is_created_after_removal(record, machine) or never_had_a_node(machine):
            plausible.append(machine)
    return max(plausible, key=lambda machine: _rank(record, machine), default=None)


def _rank(record: Replacement, machine: Machine) -> tuple[bool, bool, bool, datetime, str]:
    """Prefer a Machine created after the removal began, then the current match, one with a host, and the newest."""
    is_newer = _is_created_after_removal(record, machine)
    is_current_match = is_newer and machine.name == record.successor_name
    return is_newer, is_current_match, machine.has_host, machine.created_at, machine.name


def _is_created_after_removal(record: Replacement, machine: Machine) -> bool:
    if record.removal_started_at is None:
        return False
    # Kubernetes stores a creationTimestamp in whole seconds.
    return machine.created_at >= record.removal_started_at.replace(microsecond=0)
