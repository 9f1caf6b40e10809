"""Find the worker pool with which a revert must begin.

A commit can work in one pool and break a workload in another. If its revert followed `workerOrder`, it would wipe a
healthy machine while the workload is still broken. Inside a pool, the controller chooses the order.
"""

from enum import IntEnum

from guards.core.gate.machines.health import is_reverted
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.replacements.baselines import (
    build_comparison,
    latest_reading,
    needs_workload_comparison,
    watched_records,
)
from guards.core.gate.replacements.records import open_replacements
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.parameters import Scope


class RevertRank(IntEnum):
    """How soon a revert of the pool removes a machine on which a workload is broken. The lowest goes first."""

    NEXT = 0
    LATER = 1
    """The controller takes a healthy machine first."""
    NEVER = 2


def revert_rank(poll: Poll, pool: Pool) -> RevertRank:
    broken = broken_reverted_workers(poll, pool)
    if not broken:
        return RevertRank.NEVER
    next_machines = [machine for removal in predict_removals(poll, pool) for machine in removal.machines]
    return RevertRank.NEXT if any(machine in broken for machine in next_machines) else RevertRank.LATER


def broken_reverted_workers(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the pool's workers that a revert replaces, and on which a workload is broken."""
    broken_names = poll.memoize(_find_broken_machine_names)
    if not broken_names:
        return []
    return [machine for machine in _reverted_workers(poll, pool) if machine.name in broken_names]


def may_change_revert_order(poll: Poll, pool: Pool, record: Replacement) -> bool:
    """Return whether the record's first comparison is still to come, and may put another worker pool before this."""
    if pool.scope is not Scope.WORKERS or not build_comparison(poll, record) or latest_reading(poll, record):
        return False
    return any(_reverted_workers(poll, other) for other in poll.snapshot.pools if other.uid != pool.uid)


def _reverted_workers(poll: Poll, pool: Pool) -> list[Machine]:
    if pool.scope is not Scope.WORKERS:
        return []
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    return [machine for machine in machines if is_reverted(poll, pool, machine)]


def _find_broken_machine_names(poll: Poll) -> set[str]:
    """Return the machines that the latest comparisons blame.

    A StatefulSet that lacks a member fails the comparison of every Node that had one. So the blame goes to the outdated
    machine that has the broken pod, and only otherwise to the successor that was compared.
    """
    outdated = [machine for machine in poll.snapshot.machines if machine.outdated_reasons and machine.node_name]
    names_by_node = {machine.node_name: machine.name for machine in outdated}
    names: set[str] = set()
    for record in (*open_replacements(poll), *watched_records(poll)):
        if not needs_workload_comparison(poll, record):
            continue
        reading = latest_reading(poll, record)
        if reading and not reading.error:
            names.update(names_by_node.get(each.node_name, record.successor_name) for each in reading.regressions)
        elif record.successor_name in poll.run_state.broken_workloads:
            names.add(record.successor_name)  # it is not compared once it has its permit, and must keep its turn
    return names
