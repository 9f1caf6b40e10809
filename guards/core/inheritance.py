"""Carry what earlier runs have stored in the Cluster's Lease over to the state of a new run."""

from dataclasses import replace
from datetime import timedelta

from guards.core.lease_state import LeaseState
from guards.core.run_state import RunState


def with_history(run_state: RunState, lease_state: LeaseState) -> RunState:
    """Return the run state, extended with data that earlier runs stored in the Lease.

    A new run inherits:

    - how long each pool's replacements took, or else the typical duration from watch mode;
    - the pools whose soak time or health checks an older release left unfinished;
    - the hooks that are suspected of making a check fail, because their effect outlasts the run;
    - the workloads that did not work, because a second failure can prevent another comparison;
    - what is known about the API server's clock, and how long machines were seen down;
    - the machines that may hold a last copy, and the hosts that are yet to be wiped.
    """
    if lease_state.run_state:
        run_state = _inherit_from_earlier_run(run_state, lease_state.run_state)
    return replace(
        run_state,
        replacement_durations={**_typical_durations(lease_state), **run_state.replacement_durations},
        last_copy_names=run_state.last_copy_names.union(lease_state.last_copy_names),
    )


def _inherit_from_earlier_run(run_state: RunState, earlier: RunState) -> RunState:
    """Return the run state with the fields that a new run takes over from the `earlier` one."""
    has_polled = run_state.last_polled_at is not None
    if not has_polled:
        run_state = replace(run_state, clock_record=earlier.clock_record, downtimes=earlier.downtimes)
    if not run_state.freed_hosts:
        run_state = replace(run_state, freed_hosts=earlier.freed_hosts, host_awaited_at=earlier.host_awaited_at)
    return replace(
        run_state,
        replacement_durations={**earlier.replacement_durations, **run_state.replacement_durations},
        # Pools with an unfinished soak time or health checks.
        unconfirmed_pool_uids=run_state.unconfirmed_pool_uids.union(earlier.unconfirmed_pool_uids),
        suspected_hooks_by_wait={**earlier.suspected_hooks_by_wait, **run_state.suspected_hooks_by_wait},
        broken_workloads={**earlier.broken_workloads, **run_state.broken_workloads},
        last_copy_names=run_state.last_copy_names.union(earlier.last_copy_names),
    )


def _typical_durations(lease_state: LeaseState) -> dict[str, tuple[timedelta, ...]]:
    """Return each pool's typical replacement duration, as a history with a single sample."""
    samples_by_pool: dict[str, tuple[timedelta, ...]] = {}
    for pool, typical in lease_state.durations_by_pool.items():
        if not typical.replacement_duration:
            continue
        duration = typical.replacement_duration
        if typical.startup_duration:
            duration = max(duration, typical.startup_duration)
        samples_by_pool[pool] = (duration,)
    return samples_by_pool
