"""Tell whether the pools are at rest: no machine is being created, started or removed.

A broken machine that only waits for its repair is not work in progress, so its pool can still be at rest.
"""

from guards.core.gate.conditions.priority import queued_repairs
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.machines.accounting import count_stable_machines
from guards.core.gate.machines.damage import damaged_uids
from guards.core.gate.machines.health import is_stable
from guards.core.gate.machines.roster import is_departing
from guards.core.gate.plan import plan
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.rollout.rules.spare_workers import spare_worker_uids
from guards.core.rollout.tracking.stall import scopes_to_await
from guards.parameters import Scope


def are_pools_at_rest(poll: Poll, step: Scope, staying_down_uids: set[str]) -> bool:
    """Return whether nothing is in progress in any pool that the step waits for."""
    scopes = scopes_to_await(poll, step)
    pools = [pool for pool in poll.snapshot.pools if pool.scope in scopes]
    return all(_is_at_rest(poll, pool, staying_down_uids) for pool in pools)


def _is_at_rest(poll: Poll, pool: Pool, staying_down_uids: set[str]) -> bool:
    """Return whether the pool has all its machines, and each has been available long enough to count as stable.

    This ignores the machines in `staying_down_uids`, which wait for a permit or for the end of their maintenance. It
    also ignores surplus workers that have not come up, and workers that cannot be created until the control plane is
    upgraded.
    """
    machines = poll.snapshot.machines_in_pool(pool)
    unstable_uids = {machine.uid for machine in machines if not is_stable(machine, poll)}
    staying_down_count = len(unstable_uids & staying_down_uids)
    expected_count = pool.replicas - count_blocked_replicas(poll, pool) - staying_down_count
    if count_stable_machines(poll, pool) < expected_count:
        return False

    ignored_uids = staying_down_uids | spare_worker_uids(poll)
    return unstable_uids.issubset(ignored_uids)


def uids_awaiting_repair(poll: Poll) -> set[str]:
    """Return the machines that are down until they get a permit, so that waiting for them is pointless."""
    departing = {machine.uid for machine in poll.snapshot.machines if is_departing(machine)}
    uids = set(uids_down_before_repair(poll) - departing)
    for pool_plan in plan(poll):
        for removal in pool_plan.removals:
            if pool_plan.waits and removal.takes_only_unavailable:
                uids.update(machine.uid for machine in removal.machines)
    for pool in poll.snapshot.pools:
        uids.update(machine.uid for machine in queued_repairs(poll, pool))
    return uids


def uids_down_before_repair(poll: Poll) -> frozenset[str]:
    """Return the UIDs of the machines that are down, but for which the run does not wait."""
    return damaged_uids(poll) if poll.parameters.repair else frozenset()
