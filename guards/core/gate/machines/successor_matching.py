"""Decide which new Machine replaces which removed one, because Cluster API does not say.

Suppose that a pool has three replicas, and w-1 has been removed. At each poll, its record falls into one of four cases:

1. It names the successor w-4, which is on the stored roster (the list of the machines that may hold data). That match
   is final.
2. Some Machines are not on that roster yet. The record takes the likeliest of them, and may change it at a later poll.
3. There is no such Machine, and only w-2 and w-3 stay. One replica is vacant, so the record waits for a successor.
4. There is no such Machine, and the pool now wants only two replicas. The record is marked as a scale-down.

If a pool has several records, the one with the latest removal chooses first.

In a record, `departed` is the name of the removed Machine, `removal_started_at` is when its removal began, and `gone_at` is
when a poll first found that it no longer exists.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime

from guards.core.gate.machines.health import never_had_a_node
from guards.core.gate.machines.roster import (
    PoolMachines,
)
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.replacements import Replacement


def match_successors(
    poll: Poll, group: PoolMachines, records: list[Replacement], old_names: set[str]
) -> Iterator[Replacement]:
    """Yield the replacement records, each with `successor` set to the new Machine that takes the removed one's place.

    `old_names` are the Machines that the pool already had, which cannot be newly chosen. The successor can change at
    later polls, until it has a physical host.
    """
    now = poll.snapshot.server_time
    existing_names = {machine.name for machine in poll.snapshot.machines}
    staying = group.staying_machines
    new_machines = _candidate_successors(group, old_names)
    vacancies = group.replicas - len(staying)
    # A record keeps a successor that is already on the roster. Every other record takes one of the new Machines.
    newest_first = sorted(records, key=lambda record: (record.removal_started_at, record.name), reverse=True)
    for stored in newest_first:
        is_gone = stored.removed_machine_name not in existing_names
        has_just_gone = is_gone and stored.gone_at is None
        record = _with_gone_time(stored, now, is_gone=is_gone, has_just_gone=has_just_gone)
        if record.successor_name in old_names:
            # If the successor came before the old machine was gone, waits still start at the old host's wipe.
            if has_just_gone and stored.removed_machine_name:
                record = replace(record, available_at=now)
            yield record
            continue

        # While the old Machine still exists, look for a successor only if the pool is complete without it.
        successor = None
        if is_gone or len(staying) >= group.replicas:
            successor = _likeliest_successor(record, new_machines)
        if successor:
            new_machines.remove(successor)
            yield replace(record, successor_name=successor.name, is_scale_down=False)
        else:
            # Without a vacant replica, no successor will come, so the removal was a scale-down.
            yield replace(record, successor_name="", is_scale_down=vacancies <= 0)
            vacancies -= 1


def _candidate_successors(group: PoolMachines, old_names: set[str]) -> list[Machine]:
    staying = group.staying_machines
    new_machines = [machine for machine in staying if machine.name not in old_names]

    # If a host was lost and the pool was scaled down, a new Machine that still waits for a host replaces nothing.
    if sum(machine.name in old_names for machine in staying) >= group.replicas:
        new_machines = [machine for machine in new_machines if not never_had_a_node(machine)]
    return new_machines


def _with_gone_time(stored: Replacement, now: datetime, *, is_gone: bool, has_just_gone: bool) -> Replacement:
    """Return the record with the time at which its old Machine was first found to be gone."""
    record = stored
    if has_just_gone:
        record = replace(stored, gone_at=now)
    elif not is_gone:
        record = replace(stored, gone_at=None)
    return record


def _likeliest_successor(record: Replacement, new_machines: list[Machine]) -> Machine | None:
    """Return the new Machine that most likely replaces the record's old machine, or None.

    Prefer a Machine created after the removal began, and among those the record's current successor. Then prefer one
    with a host, and then the newest.
    """

    def is_created_after_removal(machine: Machine) -> bool:
        if record.removal_started_at is None:
            return False
        # Kubernetes stores a creationTimestamp in whole seconds.
        return machine.created_at >= record.removal_started_at.replace(microsecond=0)

    def is_plausible(machine: Machine) -> bool:
        return record.gone_at is not None or is_created_after_removal(machine) or never_had_a_node(machine)

    def rank(machine: Machine) -> tuple[object, ...]:
        is_newer = is_created_after_removal(machine)
        is_current_match = is_newer and machine.name == record.successor_name
        return is_current_match, is_newer, machine.has_host, machine.created_at, machine.name

    plausible = [machine for machine in new_machines if is_plausible(machine)]
    return max(plausible, key=rank, default=None)
