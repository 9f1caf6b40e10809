"""Find the last change to the cluster's machines, from which the `stableFor` period of a health check counts."""

from datetime import datetime

from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_recently_created
from guards.core.replacements import Replacement


def last_disturbance_time(poll: Poll, pool: Pool, started_replacements: list[Replacement]) -> datetime | None:
    """Return the last time that a machine joined, failed or recovered, or that an open replacement advanced.

    Health checks must pass for `stableFor` after that time, because they may be slow to notice the change.
    """
    times = []
    for record in started_replacements:
        latest_stage_at = record.available_at or record.gone_at or record.removal_started_at
        times.append(latest_stage_at)
    for machine in poll.snapshot.machines:
        if machine.node_name and not _is_scale_up(poll, machine):
            times.append(machine.ready_since)

    # In the pool itself, even a machine from a scale-up counts.
    times += [machine.ready_since for machine in poll.snapshot.machines_in_pool(pool) if machine.node_name]
    return max(filter(None, times), default=None)


def _is_scale_up(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine was recently added, during this run, to a pool that is not being rolled out.

    A machine that becomes Ready normally restarts the `stableFor` period of every pool's health checks. A machine from
    a scale-up does not restart it for other pools, because an autoscaler could then delay their rollout forever.
    """
    run_start_on_server = poll.run_state.started_at + poll.snapshot.server_clock_offset
    if machine.created_at < run_start_on_server or not is_recently_created(machine, poll):
        return False
    rolling_pools = [pool for pool in poll.run_state.pinned_pools.values() if not pool.is_idle]
    return not any(pool.scope == machine.scope and pool.name == machine.pool for pool in rolling_pools)
