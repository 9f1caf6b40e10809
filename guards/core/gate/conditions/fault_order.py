"""Find the pool that goes first when machines are replaced again during a fault, as after a revert.

A commit can work in one pool and break a workload in another. If its revert followed `workerOrder`, it would wipe a
healthy machine while the workload is still broken. Inside a pool, the controller chooses the order.
"""

from enum import IntEnum

from guards.core.gate.conditions.faults import blamed_names, control_plane_removals, goes_again
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import Removal
from guards.core.gate.machines.versions import could_join_now
from guards.core.gate.replacements.baselines import build_comparison, latest_reading
from guards.core.gate.replacements.cluster_baseline import rollout_baseline
from guards.core.gate.replacements.rollout_machines import is_from_this_rollout
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.parameters import Scope


class FaultRank(IntEnum):
    """How soon the pool's rollout removes a machine on which a workload is broken. The lowest goes first."""

    NEXT = 0
    LATER = 1
    """The controller takes a healthy machine first."""
    NEVER = 2


def fault_rank(poll: Poll, pool: Pool) -> FaultRank:
    broken = broken_outdated_workers(poll, pool)
    if not broken:
        return FaultRank.NEVER
    next_machines = [machine for removal in predict_removals(poll, pool) for machine in removal.machines]
    return FaultRank.NEXT if any(machine in broken for machine in next_machines) else FaultRank.LATER


def broken_outdated_workers(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the pool's workers from this rollout that are outdated again, and on which a workload is broken."""
    if not blamed_names(poll):
        return []
    return [machine for machine in _outdated_again(poll, pool) if machine.name in blamed_names(poll)]


def may_change_order(poll: Poll, pool: Pool, record: Replacement) -> bool:
    """Return whether the record's first comparison is still to come, and may put another worker pool before this."""
    if pool.scope is not Scope.WORKERS or not build_comparison(poll, record) or latest_reading(poll, record):
        return False
    return any(_outdated_again(poll, other) for other in poll.snapshot.pools if other.uid != pool.uid)


def _outdated_again(poll: Poll, pool: Pool) -> list[Machine]:
    if pool.scope is not Scope.WORKERS:
        return []
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    return [machine for machine in machines if machine.outdated_reasons and is_from_this_rollout(poll, machine)]


def goes_before_held_control_plane(poll: Poll, pool: Pool, removal: Removal) -> bool:
    """Return whether a worker goes again while the same fault holds the control plane. Neither could go otherwise."""
    baseline = rollout_baseline(poll)
    if pool.scope is not Scope.WORKERS or not (baseline and baseline.released_names):
        return False
    pending = control_plane_removals(poll)
    if not pending or not goes_again(poll, pool, removal):
        return False
    if not could_join_now(poll.snapshot, pool):
        return False  # Cluster API compares the successor's version only with the control plane's spec
    if any(machine.name in blamed_names(poll) for machine in poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)):
        return False
    if broken_outdated_workers(poll, pool):
        return True
    return bool(baseline.owed_names) and not any(goes_again(poll, *each) for each in pending)
