"""Count the replacements that would be open if a machine were removed from a pool.

A replacement stays open until its soak time, checks and hooks have passed. These safeguards protect data, so a removal
competes with a replacement only if at least one of their two pools has them.

A replacement has *started* once its machine has begun to leave, and is *upcoming* while it has only a permit or a
record. `records` are the replacements stored in the RolloutPermit, and `usable` the permits that may still be used.
"""

from collections.abc import Sequence

from guards.core.invariants.removals import (
    count_removed_machines,
    is_available,
    names_at_risk,
)
from guards.core.model import Pool, Snapshot
from guards.core.permits import Permit
from guards.core.replacements import Replacement
from guards.parameters import Parameters, Scope
from guards.shared.argo.hooks import Phase, select_hook_names
from guards.shared.canary import pool_key
from guards.shared.naming import STABLE_CONTROL_PLANE

_EVERY_POOL = ""
"""The pool key of a setting that applies to all pools."""


def count_open_replacements(
    snapshot: Snapshot, parameters: Parameters, pool: Pool, usable: Sequence[Permit], records: Sequence[Replacement]
) -> int:
    """Count the started and upcoming replacements that share the budget with a removal from `pool`."""
    has_safeguards = _has_data_safeguards(parameters, pool_key(pool.scope, pool.name))

    started_count = 0
    for record in records:
        if not _counts_as_open(snapshot, pool, record):
            continue
        if has_safeguards or _has_data_safeguards(parameters, record.pool_key):
            started_count += 1

    upcoming_count = _count_upcoming_in_own_pool(snapshot, pool, usable, records)
    if not has_safeguards:  # a scale-down may then remove several machines in one write
        upcoming_count = min(upcoming_count, 1)

    other_pools = [other for other in snapshot.pools if other is not pool]
    for other in other_pools:
        if has_safeguards or _has_data_safeguards(parameters, pool_key(other.scope, other.name)):
            upcoming_count += _count_upcoming_in_other_pool(snapshot, other, usable, records)
    return started_count + upcoming_count


def _has_data_safeguards(parameters: Parameters, key: str) -> bool:
    """Return whether the pool has a soak time, a check, or a hook for each machine."""
    canaries = parameters.canary
    canary = canaries.get(key) or canaries.get(_EVERY_POOL)
    if canary and canary.soak:
        return True
    if any(check.pool in (_EVERY_POOL, key) for check in parameters.checks):
        return True
    if key in parameters.exempt:
        return False  # hooks do not apply to an exempt pool
    phases = (Phase.BEFORE_MACHINE, Phase.AFTER_MACHINE)
    return any(select_hook_names(parameters.hooks, phase, [key]) for phase in phases)


def _counts_as_open(snapshot: Snapshot, pool: Pool, record: Replacement) -> bool:
    """Return whether the record is an open replacement that a removal from `pool` may have to wait for."""
    if record.removal_started_at is None:
        return False  # `_count_recorded_removals` counts its machine
    if record.has_passed_checks and record.available_at:
        return False  # its data is safe, and it waits only for workloads
    if pool.scope is Scope.CONTROL_PLANE and _lacks_worker(record):
        # The control plane cannot wait for a worker that is created only after its own upgrade.
        return not _awaits_upgrade(snapshot, pool, record)
    return True


def _lacks_worker(record: Replacement) -> bool:
    """Return whether the record's worker is gone, and still needs a successor to become Ready."""
    if record.scope is not Scope.WORKERS or record.gone_at is None or record.is_scale_down:
        return False
    return not record.successor_name or not record.successor_was_ready


def _awaits_upgrade(snapshot: Snapshot, control_plane: Pool, record: Replacement) -> bool:
    """Return whether Cluster API creates the record's new worker only after the control plane's upgrade."""
    for pool in snapshot.pools:
        skips_preflight = (
            STABLE_CONTROL_PLANE in pool.skipped_preflight_checks or "All" in pool.skipped_preflight_checks
        )
        if pool_key(pool.scope, pool.name) == record.pool_key and skips_preflight:
            return False
    return any(machine.version != control_plane.version for machine in snapshot.machines_in_pool(control_plane))


def _count_upcoming_in_own_pool(
    snapshot: Snapshot, pool: Pool, usable: Sequence[Permit], records: Sequence[Replacement]
) -> int:
    # A removal can show as a permit, as a record or as both, so the counts are not added up.
    return max(count_removed_machines(snapshot, pool, usable), _count_recorded_removals(snapshot, pool, records))


def _count_upcoming_in_other_pool(
    snapshot: Snapshot, pool: Pool, usable: Sequence[Permit], records: Sequence[Replacement]
) -> int:
    """Count as for the removal's own pool, but leave out successors, whose replacements are open already."""
    successor_names = {record.successor_name for record in records}
    permitted_count = _count_new_replacements(snapshot, pool, usable, successor_names)
    return max(permitted_count, _count_recorded_removals(snapshot, pool, records))


def _count_recorded_removals(snapshot: Snapshot, pool: Pool, records: Sequence[Replacement]) -> int:
    """Count the available machines whose upcoming removal has a record.

    After the controller has used a permit, and until the Machine is deleted, the record is the only sign of it.
    """
    names = {record.name for record in records if record.removal_started_at is None}
    return sum(is_available(machine) and machine.name in names for machine in snapshot.machines_in_pool(pool))


def _count_new_replacements(snapshot: Snapshot, pool: Pool, usable: Sequence[Permit], successor_names: set[str]) -> int:
    """Count the replacements that these permits would open. A successor's replacement is open already."""
    successors_at_risk: set[str] = set()
    unrelated_permits = []  # those that cannot take a successor
    for permit in usable:
        names = successor_names.intersection(names_at_risk(snapshot, pool, permit))
        if names:
            successors_at_risk.update(names)
        else:
            unrelated_permits.append(permit)

    opened_count = count_removed_machines(snapshot, pool, usable) - len(successors_at_risk)
    # A permit can put more successors at risk than it takes. They must not offset the machines of another permit.
    minimum_count = count_removed_machines(snapshot, pool, unrelated_permits)
    return max(opened_count, minimum_count)
