"""Decide what the RolloutPermit tells the admission policy about the workers that a MachineHealthCheck may delete.

The policy holds such a deletion while a replacement is open, or a worker may hold a last copy: a second one that
fails is down together with it. The policy cannot read the Lease, so a run copies those workers' names to the
RolloutPermit, in the same write as the records.

Nor can it see that a hold has lost its purpose, because a pool is being deleted or the cluster has recovered since the
last run. A *release* says so. It leaves the records and the names as they are, and a run's next write replaces it.
"""

from guards.core.gate.machines.accounting import active_overrides, gate_of, usable_permits
from guards.core.gate.machines.damage import recorded_last_copies
from guards.core.gate.machines.health import never_had_a_node
from guards.core.gate.machines.last_copies import has_recovered
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.removals import holds_no_data
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available
from guards.core.replacements import ReplacementRecords
from guards.parameters import Scope


def last_copy_workers(poll: Poll) -> frozenset[str]:
    """Return the names of the workers that the run has recorded as possible last copies."""
    return frozenset(machine.name for machine in recorded_last_copies(poll) if machine.scope is Scope.WORKERS)


def cluster_target(poll: Poll) -> str:
    """Return the release of all of the cluster's workers."""
    return f"Cluster/{poll.snapshot.cluster.name}"


def _pool_target(pool: Pool) -> str:
    return f"{pool.kind}/{pool.name}"


def deleting_targets(poll: Poll) -> frozenset[str]:
    """Return the releases for a Cluster or pools that are being deleted, whose DELETEs look like a health check's."""
    if poll.snapshot.cluster.deleting:
        return frozenset({cluster_target(poll)})
    return frozenset(_pool_target(pool) for pool in poll.snapshot.pools_in_scope(Scope.WORKERS) if pool.deleting)


def holds_any_worker(records: ReplacementRecords) -> bool:
    """Return whether these records hold a MachineHealthCheck, unless there is a release."""
    return bool(records.last_copy_names) or not all(record.awaits_only_workloads for record in records.replacements)


def are_workers_at_rest(poll: Poll) -> bool:
    """Return whether no machine is about to go, and each worker that may have data has been available for a while."""
    workers = poll.snapshot.machines_in_scope(Scope.WORKERS)
    have_recovered = all(never_had_a_node(worker) or has_recovered(poll, worker) for worker in workers)
    return have_recovered and not usable_permits(poll)


def held_workers(poll: Poll) -> list[Machine]:
    """Return the unavailable workers that a MachineHealthCheck selects, and that the gate keeps it from deleting."""
    snapshot = poll.snapshot
    records = gate_of(snapshot).records
    if not poll.parameters.enforce or not holds_any_worker(records):
        return []

    selected_names = {name for check in snapshot.machine_health_checks for name in check.machine_names}
    open_targets = records.released_targets | {
        f"{override.kind}/{override.name}"
        for override in active_overrides(snapshot)
        if override.expires_at is None or override.lasts_until_removed  # no other admits a DELETE
    }
    held = []
    for pool in snapshot.pools_in_scope(Scope.WORKERS):
        if pool.is_exempt or open_targets & {cluster_target(poll), _pool_target(pool)}:
            continue
        for worker in exclude_deleting(snapshot.machines_in_pool(pool)):
            # Cluster API remediates no worker of an outdated MachineSet, and none that is under maintenance.
            if is_available(worker) or worker.outdated_reasons or worker.maintenance_annotations:
                continue
            is_checked = worker.is_remediation_due or worker.name in selected_names
            if is_checked and (worker.name in records.last_copy_names or not holds_no_data(poll, worker)):
                held.append(worker)
    return held
