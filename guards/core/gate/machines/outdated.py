"""Say whether a pool has a rollout ahead of it."""

from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Machine, Pool, Snapshot


def outdated_machines_in(snapshot: Snapshot, pool: Pool) -> tuple[Machine, ...]:
    """Return the pool's outdated machines that are not deleting yet."""
    return snapshot.memoize_for(pool, _find_outdated_machines)


def _find_outdated_machines(snapshot: Snapshot, pool: Pool) -> tuple[Machine, ...]:
    return tuple(machine for machine in exclude_deleting(snapshot.machines_in_pool(pool)) if machine.outdated_reasons)


def is_outdated(snapshot: Snapshot, pool: Pool) -> bool:
    """Return whether the pool has a pending rollout or in-place update. An unknown state counts as outdated."""
    if pool.unfinished_reasons or pool.unknown_state_reasons or outdated_machines_in(snapshot, pool):
        return True
    return any(machine.in_place_update_message for machine in snapshot.machines_in_pool(pool))


def pending_topology_change(snapshot: Snapshot, pool: Pool) -> str:
    """Return why the topology controller may still change the pool; empty if it will not."""
    topology = snapshot.cluster.topology
    if pool.pending_upgrade_message:
        return pool.pending_upgrade_message
    if topology and pool.is_topology_managed:
        return topology.unapplied_reason
    return ""
