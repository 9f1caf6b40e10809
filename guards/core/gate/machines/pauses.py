"""Which pools have an unfinished rollout, and whether a pause in Cluster API has stopped it."""

from guards.core.gate.machines.outdated import is_outdated
from guards.core.model import Pool, Snapshot


def is_rolling(snapshot: Snapshot, pool: Pool) -> bool:
    """Return whether the pool has an unfinished rollout, paused or not."""
    is_deleting = any(machine.deleting_since is not None for machine in snapshot.machines_in_pool(pool))
    return is_deleting or is_outdated(snapshot, pool)


def unpaused_rolling_pools(snapshot: Snapshot) -> tuple[Pool, ...]:
    """Return the unpaused pools with an unfinished rollout, even those outside the run's scope."""
    return tuple(pool for pool in snapshot.pools if not pool.paused_object_names and is_rolling(snapshot, pool))


def pools_not_fully_paused(snapshot: Snapshot) -> tuple[Pool, ...]:
    """Return the pools whose rollout is not fully paused: a controller can still create, delete or update a machine.

    Pausing a MachineDeployment does not pause its MachineSets, so each MachineSet must be paused as well.
    """
    pools = []
    for pool in snapshot.pools:
        if is_rolling(snapshot, pool) and (has_unpaused_object(pool) or has_unpaused_update(snapshot, pool)):
            pools.append(pool)
    return tuple(pools)


def has_unpaused_object(pool: Pool) -> bool:
    """Return whether the pool or any of its MachineSets is not paused."""
    if not pool.is_paused:
        return True
    return any(f"MachineSet {machine_set.name}" not in pool.paused_object_names for machine_set in pool.machine_sets)


def has_unpaused_update(snapshot: Snapshot, pool: Pool) -> bool:
    """Return whether one of the pool's machines is being updated in place, and no pause stops that."""
    if snapshot.cluster.paused:
        return False
    return any(machine.in_place_update_message and not machine.paused for machine in snapshot.machines_in_pool(pool))
