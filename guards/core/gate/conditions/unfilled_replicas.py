"""Keep the permit for a replica that has no Machine from being used on a machine with data."""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.gate.machines.accounting import find_permitted_set, machines_in_set
from guards.core.gate.machines.order import exclude_deleting, may_precede_a_new_machine
from guards.core.gate.machines.removals import Removal, holds_no_data
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.machines.tracking import tracked_records
from guards.core.model import Pool
from guards.core.poll import Poll, timestamp_age
from guards.core.verdict import Finding
from guards.core.wording.phrases import join_machine_names

_REFILL_PERIOD = timedelta(minutes=1)
"""How long after a deletion a MachineSet may still create the next Machine. It usually does so at once."""


def unfilled_replica_holds(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Withhold the permit for a replica without a Machine while its MachineSet may still create that Machine.

    The permit only lowers the replica count. If the Machine is created first, lowering the count deletes a machine, and
    the MachineSet may pick an older one that holds data.
    """
    machine_set = find_permitted_set(pool, removal.permit)
    if machine_set is None:
        return

    machines = machines_in_set(poll.snapshot, pool, machine_set)
    staying = exclude_deleting(machines)
    if len(staying) >= machine_set.replicas:
        return

    is_deleting = len(staying) < len(machines)
    if not is_deleting and not _has_recent_vacancy(poll, pool):
        return  # the MachineSet would have created the Machine by now if it could

    at_risk = []
    for machine in staying:
        if may_precede_a_new_machine(poll.snapshot, pool, machine) and not holds_no_data(poll, machine):
            at_risk.append(machine)
    if at_risk:
        text = f"waiting for a new Machine, because the same permit could then take {join_machine_names(at_risk)}"
        yield Finding("order", text)


def _has_recent_vacancy(poll: Poll, pool: Pool) -> bool:
    """Return whether a Machine of the pool has just disappeared, and has no successor yet."""
    for record in tracked_records(poll).replacements:
        if record.pool_key != pool_key_of(pool) or record.successor_name:
            continue
        if record.gone_at and timestamp_age(record.gone_at, poll) < _REFILL_PERIOD:
            return True
    return False
