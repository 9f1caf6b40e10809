"""Decide whether machines are missing because of a scale-up or because a rollout failed.

Preflight asks this when it finds no outdated machine. With evidence of scaling, it succeeds at once. Without it,
preflight waits for the missing machines, because one poll often cannot tell the two cases apart.

The main evidence is each pool's generation and replicas as the last run stored them in the Lease (`PinnedPool`).

A replica is "unfilled" if a scale-up has added it, and it has not had a Ready machine yet. For example, the last run
stored 3 filled replicas, and the only edit since then asks for 5. With 3 machines available, the scale-up explains the
shortfall. With only 2, it does not.
"""

from guards.core.gate.machines.order import exclude_deleting
from guards.core.lease_state import LeaseState
from guards.core.model import Pool
from guards.core.observations import PinnedPool
from guards.core.poll import Poll, is_available, is_recently_created, max_unavailable_in
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.rollout.tracking.pools import count_filled_replicas
from guards.parameters import Scope


def is_scaling(poll: Poll, lease_state: LeaseState) -> bool:
    """Return whether a change of replicas explains every machine that is missing, starting or surplus."""
    short_pools = [pool for pool in poll.pools if _count_shortfall(poll, pool)]
    if not all(_has_scaled_up(poll, pool, lease_state) for pool in short_pools):
        return False

    has_wrong_size = any(len(poll.snapshot.machines_in_pool(pool)) != pool.replicas for pool in poll.pools)
    is_changing = bool(short_pools) or has_wrong_size
    return is_changing and not is_cluster_unreachable(poll.snapshot)


def may_be_scaling(poll: Poll, lease_state: LeaseState) -> bool:
    """Return whether preflight should keep waiting for pools that have fewer machines than replicas.

    It waits as long as a scale-up could explain the missing machines, but no longer than the run's progress timeout.
    """
    for scope in poll.scopes:
        short_pools = [pool for pool in poll.snapshot.pools_in_scope(scope) if _count_shortfall(poll, pool)]
        unexplained_shortfall = 0
        for pool in short_pools:
            if _is_scale_up_ruled_out(poll, pool, lease_state):
                unexplained_shortfall += _count_shortfall(poll, pool)
        has_timed_out = poll.now - poll.run_state.started_at >= poll.progress_timeout(scope)
        if short_pools and (has_timed_out or unexplained_shortfall > max_unavailable_in(poll, scope)):
            return False
    return True


def _has_scaled_up(poll: Poll, pool: Pool, lease_state: LeaseState) -> bool:
    """Return whether there is evidence that a scale-up explains the pool's missing machines.

    The best evidence is the replica count that the last run stored. Without it, the answer is a guess.
    """
    if _is_scale_up_ruled_out(poll, pool, lease_state):
        return False

    shortfall = _count_shortfall(poll, pool)
    previous = _pool_in_last_run(pool, lease_state)
    available_count = pool.replicas - shortfall
    # If the only change since the last run raised `replicas`, all the earlier machines must still be available.
    if previous is not None:
        has_changed_once = pool.generation == previous.generation + 1
        if has_changed_once and pool.replicas > previous.replicas:
            return available_count >= count_filled_replicas(previous)
    if _is_scale_up_pending(poll, pool):
        return True

    if previous is not None and count_filled_replicas(previous) >= pool.replicas:
        return False  # the pool already had this many machines in the last run
    for machine_set in pool.machine_sets:
        if machine_set.replicas == pool.replicas and machine_set.generation == 1:
            return False  # the MachineSet was created at this size, and has never been resized

    # Otherwise guess from the numbers. A healthy rollout lacks only one machine, and a failed rollout tends to leave
    # few available. Several missing machines in a mostly available pool therefore suggest a scale-up.
    return 1 < shortfall < available_count


def _is_scale_up_ruled_out(poll: Poll, pool: Pool, lease_state: LeaseState) -> bool:
    """Return whether the pool's state rules out a scale-up as the reason for its missing machines."""
    machines = poll.snapshot.machines_in_pool(pool)
    previous = _pool_in_last_run(pool, lease_state)
    non_deleting = exclude_deleting(machines)
    if len(non_deleting) < min(len(machines), pool.replicas):
        return True  # a machine that the pool needs is being deleted
    if not all(is_available(machine) or is_recently_created(machine, poll) for machine in non_deleting):
        return True  # an old machine is down
    is_edited_control_plane = pool.scope is Scope.CONTROL_PLANE and pool.generation > 1
    if is_edited_control_plane and not any(map(is_available, machines)):
        return True  # only a new cluster's control plane grows from zero

    if previous is None:
        return False
    # An unchanged spec rules out a scale-up, unless the last run already saw one in progress.
    return previous.generation == pool.generation and not previous.unfilled_replicas


def _is_scale_up_pending(poll: Poll, pool: Pool) -> bool:
    """Return whether a scale-up has not begun yet: the pool's machines are healthy, and no new one has been created.

    The `plan` command sees a pool in this state when it previews a scale-up.
    """
    machines = poll.snapshot.machines_in_pool(pool)
    if pool.paused_object_names or not all(map(is_available, machines)):
        return False
    if pool.scope is Scope.CONTROL_PLANE:
        return pool.etcd_healthy
    # The MachineSets still ask for the old number of machines if the new `replicas` has not reached them.
    requested_count = sum(machine_set.replicas for machine_set in pool.machine_sets)
    return bool(pool.machine_sets) and requested_count == len(machines)


def _pool_in_last_run(pool: Pool, lease_state: LeaseState) -> PinnedPool | None:
    if lease_state.run_state is None:
        return None
    return lease_state.run_state.pinned_pools.get(pool.uid)


def _count_shortfall(poll: Poll, pool: Pool) -> int:
    """Count the pool's replicas that have no available machine."""
    available_count = sum(is_available(machine) for machine in poll.snapshot.machines_in_pool(pool))
    return max(0, pool.replicas - available_count)
