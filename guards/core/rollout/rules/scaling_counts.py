"""Tell the effects of scaling from those of a rollout, so that scaling does not use up the budget.

Suppose that a pool is scaled from 3 to 5, and Cluster API has created one of the two new Machines so far. Two replicas
are unavailable, although nothing was taken down. `find_scaling_machines` returns the Machine that is starting, and
`count_uncreated_replicas` counts the other replica. counts.py excuses both from the budget.

One snapshot cannot tell an added machine from a successor, so this uses two things that the run remembers:

- A pool's *pin* has its *established size*: the replicas without those of a scale-up that have had no Ready machine
  yet. In the example that is 3, and becomes 4 when the first added machine is Ready. A pin is idle if the pool has
  had no machine to replace since the run began.
- A machine's *milestone* says whether it has been Ready.
"""

from guards.core.gate.machines.accounting import scale_down_needs_permit
from guards.core.gate.machines.health import never_had_a_node
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_recently_created
from guards.core.rollout.tracking.pools import count_filled_replicas


def _established_size(pool: Pool, poll: Poll) -> int:
    """Return the pool's size without the replicas that are still being added: 3 as a scale-up from 3 to 5 begins."""
    if pool.deleting:
        return 0
    pin = poll.run_state.pinned_pools.get(pool.uid)
    return count_filled_replicas(pin) if pin else pool.replicas


def find_scaling_machines(pool: Pool, poll: Poll) -> tuple[Machine, ...]:
    """Return the pool's machines that are deleting because of a scale-down, or not yet Ready because of a scale-up.

    The machines are attributed by number. If a pool has 4 Machines and is to keep 3, one deletion is put down to
    scaling, and a second one uses the budget. Likewise, only as many starting machines are returned as the pool has
    beyond its established size.
    """
    machines = poll.snapshot.machines_in_pool(pool)
    surplus = _count_surplus(pool, poll)
    deleting = tuple(machine for machine in machines if machine.deleting_since is not None)
    scaled_away = deleting[: max(0, surplus)]

    if _is_scale_down_held(pool, poll):
        # A pool may have been scaled up, found no host for the new Machine, and been scaled back. That Machine stays
        # until a run permits its removal, so it must not fail the run.
        hostless = [machine for machine in machines if never_had_a_node(machine) and machine not in scaled_away]
        if hostless:
            return (*scaled_away, *hostless)

    added_count = len(machines) - len(scaled_away) - _established_size(pool, poll)
    is_only_shrinking = surplus > 0 and not _may_scale_both_ways(pool, poll)
    if added_count <= 0 or is_only_shrinking:
        return scaled_away
    return (*scaled_away, *_starting_machines(pool, poll)[:added_count])


def _count_surplus(pool: Pool, poll: Poll) -> int:
    """Count the Machines beyond those that the pool is to keep. Negative if it has fewer."""
    size_to_keep = _established_size(pool, poll) if _may_scale_both_ways(pool, poll) else pool.replicas
    return len(poll.snapshot.machines_in_pool(pool)) - size_to_keep


def _may_scale_both_ways(pool: Pool, poll: Poll) -> bool:
    """Return whether the pool is not rolling out, so that scaling may explain deleting and starting machines at once.

    That happens when an autoscaler reverses a change before it is complete.
    """
    pin = poll.run_state.pinned_pools.get(pool.uid)
    return pool.deleting or (pin is not None and pin.is_idle)


def _is_scale_down_held(pool: Pool, poll: Poll) -> bool:
    """Return whether the pool has extra Machines whose removal needs a permit, as with `protect: strict`."""
    return len(poll.snapshot.machines_in_pool(pool)) > pool.replicas and scale_down_needs_permit(poll.snapshot, pool)


def _starting_machines(pool: Pool, poll: Poll) -> list[Machine]:
    machines = poll.snapshot.machines_in_pool(pool)
    starting = [machine for machine in machines if not poll.run_state.milestones[machine.uid].was_ready]
    if _is_scale_down_held(pool, poll):
        # An old machine that this run has never seen Ready is then down rather than starting.
        return [machine for machine in starting if is_recently_created(machine, poll)]
    return starting


def count_uncreated_replicas(pool: Pool, poll: Poll) -> int:
    """Count the replicas that have no Machine because the pool is scaling up or being deleted."""
    if pool.deleting:
        remaining = sum(machine.deleting_since is None for machine in poll.snapshot.machines_in_pool(pool))
        return max(0, pool.replicas - remaining)
    pin = poll.run_state.pinned_pools.get(pool.uid)
    starting = sum(machine.deleting_since is None for machine in find_scaling_machines(pool, poll))
    if pin is None:
        return 0
    added_replicas = pool.replicas - count_filled_replicas(pin)
    return max(0, added_replicas - starting)
