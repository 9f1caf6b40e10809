"""Tell whether a pool takes part in the rollout, and how far its scale-up has come.

The answers rely on the `PinnedPool`: the record that a run keeps of each pool from the moment it first sees it.
"""

from guards.core.model import Pool, Snapshot
from guards.core.observations import PinnedPool
from guards.core.poll import Poll
from guards.core.rollout.tracking.completion import is_outdated
from guards.parameters import Scope


def is_replacing(poll: Poll, pool: Pool) -> bool:
    """Return whether the pool has machines to replace, or had some earlier in this run."""
    pool_pin = poll.run_state.pinned_pools.get(pool.uid)
    was_replacing = pool_pin is not None and not pool_pin.is_idle
    return _has_old_machines(poll.snapshot, pool) or was_replacing


def is_pool_outside_rollout(poll: Poll, pool_pin: PinnedPool) -> bool:
    """Return whether the pool takes no part in the rollout, and so may change its replicas or strategy during the run.

    A pool takes no part if it has had no machines to replace. For the control plane, this holds only once a worker pool
    has had machines to replace.
    """
    if not pool_pin.is_idle:
        return False
    if pool_pin.scope is Scope.WORKERS:
        return True
    return any(not other.is_idle for other in poll.run_state.pinned_pools.values())


def count_filled_replicas(pool_pin: PinnedPool) -> int:
    """Return the pool's replicas, without those of a scale-up that have not had a Ready machine yet.

    For example, right after scaling from 3 to 5 the result is 3. It becomes 4 when the first added machine is Ready.
    """
    return pool_pin.replicas - pool_pin.unfilled_replicas


def _has_old_machines(snapshot: Snapshot, pool: Pool) -> bool:
    machines = snapshot.machines_in_pool(pool)
    if not machines:
        return False
    # `is_outdated` ignores outdated machines that are already being deleted.
    return is_outdated(snapshot, pool) or any(machine.outdated_reasons for machine in machines)
