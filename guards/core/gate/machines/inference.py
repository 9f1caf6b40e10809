"""Infer which replacements are in progress in a pool that no run has seen before.

A run normally notices a removal by comparing the pool's machines with a stored list (the roster). The first run has no
such list, but may begin in the middle of a rollout. It creates records from what the Machines show now, so that the
latest successor still gets its soak time and checks.

`infer_replacements` creates a record in three cases:

1. A machine is departing, so its replacement has begun.
2. A machine looks like a successor, and is either the newest one or not in service yet. Its predecessor is unknown,
   so the record gets the successor's name.
3. The pool is rolling out, and a replica has no machine with a host. The record gets a name such as `web-replica-1`.

For example, a healthy pool of three with one outdated and two up-to-date machines gets one record, for the newest.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.health import SAME_AGE_TOLERANCE, never_had_a_node, spec_applied_at
from guards.core.gate.machines.order import pools_in_order
from guards.core.gate.machines.roster import PoolMachines, is_departing, is_in_service, update_marker
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_in_update
from guards.core.replacements import Cause, Replacement


def infer_replacements(poll: Poll, group: PoolMachines) -> Iterator[Replacement]:
    """Guess which replacements are in progress in a pool whose machines have not been recorded before.

    A new or missing machine counts as a replacement only if there is evidence of a rollout, such as outdated machines.
    Without such evidence, the pool may simply be new or scaling up.
    """
    departing = [machine for machine in group.machines if is_departing(machine) and group.is_tracked(machine)]
    for machine in departing:
        yield replace(_inferred_record(poll, group, machine.name), removed_machine_name=machine.name)

    provisioned = [machine for machine in group.staying_machines if not never_had_a_node(machine)]
    yield from _successor_records(poll, group, provisioned)

    if _is_rolling_out(poll, group):
        pool_name = group.pool_key.rpartition("/")[2]
        missing_count = group.replicas - len(provisioned) - len(departing)
        for number in range(1, missing_count + 1):
            yield _inferred_record(poll, group, f"{pool_name}-replica-{number}")


def _successor_records(poll: Poll, group: PoolMachines, provisioned: list[Machine]) -> Iterator[Replacement]:
    """Yield a record for each likely successor whose replacement may be unfinished."""
    successors = _likely_successors(poll, group, provisioned)
    for machine in successors:
        # The newest one may still need its soak time and checks, even if it is stable.
        if machine is successors[-1] or not is_in_service(machine, poll):
            yield _record_for_successor(poll, group, machine)


def _is_rolling_out(poll: Poll, group: PoolMachines) -> bool:
    """Return whether the pool has outdated machines, or unfinished checks that no replacement record covers."""
    if group.pool is not None and group.pool.uid in poll.run_state.checks.unconfirmed_pool_uids:
        return True
    return any(machine.outdated_reasons for machine in group.machines)


def _likely_successors(poll: Poll, group: PoolMachines, provisioned: list[Machine]) -> list[Machine]:
    """Return the machines that the current rollout seems to have created or updated, oldest first."""
    is_rolling_out = _is_rolling_out(poll, group)
    oldest_outdated_at = _oldest_outdated_time(poll, group.pool)
    successors = []
    for machine in sorted(provisioned, key=spec_applied_at):
        is_newer = _is_clearly_newer(machine, oldest_outdated_at)
        # In a pool that has outdated machines, age is no evidence: `clusterctl move` gives all Machines the same age.
        is_result_of_rollout = not machine.outdated_reasons and (is_rolling_out or is_newer)
        if is_result_of_rollout or is_in_update(machine, poll) or _is_newer_than_last_permit(poll, machine):
            successors.append(machine)
    return successors


def _is_clearly_newer(machine: Machine, oldest_outdated_at: datetime | None) -> bool:
    return oldest_outdated_at is not None and spec_applied_at(machine) > oldest_outdated_at + SAME_AGE_TOLERANCE


def _inferred_record(poll: Poll, group: PoolMachines, name: str) -> Replacement:
    now = poll.snapshot.server_time
    return Replacement(name=name, pool_key=group.pool_key, cause=Cause.INFERRED, opened_at=now, removal_started_at=now)


def _record_for_successor(poll: Poll, group: PoolMachines, successor: Machine) -> Replacement:
    """Return a record for a machine that seems to have replaced an unknown machine."""
    is_in_place = bool(update_marker(successor))
    # A stored permit without a record proves that a newer machine is a successor.
    # Any other machine may have served, and so counts as having been Ready.
    was_ready = is_in_place or not _is_newer_than_last_permit(poll, successor)
    record = _inferred_record(poll, group, successor.name)
    return replace(record, successor_name=successor.name, is_in_place=is_in_place, successor_was_ready=was_ready)


def _is_newer_than_last_permit(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine was created or updated after the latest stored permit was granted."""
    permits = gate_of(poll.snapshot).permits
    last_granted_at = max((permit.granted_at for permit in permits if permit.granted_at), default=None)
    if last_granted_at is None or spec_applied_at(machine) < last_granted_at:
        return False
    # A restore recreates every Machine, so the comparison is meaningful only if some Machine is older than the permit.
    return any(other.created_at < last_granted_at for other in poll.snapshot.machines)


def _oldest_outdated_time(poll: Poll, pool: Pool | None) -> datetime | None:
    """Return when the oldest outdated machine was created or last updated in place. None if no machine is outdated.

    Only `pool` and the pools that roll out after it are searched. Machines in earlier pools are always older. Compared
    with them, the machines of `pool` would wrongly appear to be new.
    """
    pools = pools_in_order(poll)
    if pool:
        pools = pools[pools.index(pool) :]
    times = []
    for later_pool in pools:
        machines = poll.snapshot.machines_in_pool(later_pool)
        times += [spec_applied_at(machine) for machine in machines if machine.outdated_reasons]
    return min(times, default=None)
