"""Find the pools that lose machines to a scale-down or a deletion, in git or in the live cluster."""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Pool, Snapshot
from guards.core.rollout.rules.strategy import resolve_machine_count
from guards.core.rollout.tracking.completion import is_outdated
from workflows.plan.commit import PoolReduction


def find_pool_reductions(snapshot: Snapshot, in_git: list[PoolReduction]) -> Iterator[PoolReduction]:
    """Yield the pools that are scaled down or deleted, with their current machine counts from the live cluster.

    `in_git` lists the scale-downs and deletions found in git. If such a pool is not in the snapshot, for example
    because it is of another kind, the counts from its manifest are used.
    """
    unmatched = {(reduction.kind, reduction.name): reduction for reduction in in_git}
    for pool in snapshot.pools:
        machines = len(exclude_deleting(snapshot.machines_in_pool(pool)))
        if is_outdated(snapshot, pool) and _has_surge(pool):
            machines = min(machines, pool.replicas)  # the rest are replacements that were created first
        reduction = unmatched.pop((pool.kind, pool.name), None)
        if reduction is None:
            reduction = _live_reduction(pool, machines)
        if reduction.remaining_count is None or reduction.remaining_count < machines:
            yield replace(reduction, machine_count=machines)
    yield from unmatched.values()


def _has_surge(pool: Pool) -> bool:
    """Return whether the pool creates a new machine before it deletes an old one. `maxSurge` defaults to 1."""
    return bool(resolve_machine_count(pool.strategy.max_surge, pool.replicas, default=1, up=True))


def _live_reduction(pool: Pool, machines: int) -> PoolReduction:
    """Describe the size to which the live pool is heading. `machines` is its current number of machines."""
    if pool.deleting:
        remaining = 0
        reason = "it is being deleted"
    else:
        remaining = pool.replicas
        reason = f"replicas is {pool.replicas}"
    return PoolReduction(
        kind=pool.kind,
        name=pool.name,
        scope=pool.scope,
        machine_count=machines,
        remaining_count=remaining,
        reason=reason,
    )
