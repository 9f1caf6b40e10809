"""Estimate how long a rollout will still take.

A pool's time left is the sum over its machines. Suppose that a replacement takes 10 minutes, of which the new machine
needs 6 to start. A pool with two outdated machines, and a new one that has been booting for 2 minutes, has 10 + 10 + 4
minutes left.

The pools' times are then combined: in the gate's order in enforce mode, and in parallel in watch mode. Throughout,
`estimates` has an entry for each unfinished pool, which is None if that pool's time is unknown.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import timedelta

from guards.core.gate.conditions.replacement_times import estimate_total_time
from guards.core.gate.machines.order import pools_in_order
from guards.core.gate.machines.versions import waits_for_control_plane
from guards.core.model import Machine, Pool, Snapshot
from guards.core.poll import Poll
from guards.core.rollout.tracking.attention import overdue_waits
from guards.parameters import Scope
from workflows.live.gate import are_all_pools_gated
from workflows.live.progress import Delay, Phase, Source, TimingsByPool, classify_delay, machine_phase, phase_started_at


@dataclass(frozen=True, slots=True)
class TimeEstimate:
    """An estimate of a rollout's remaining time, and the data that it is based on."""

    remaining: timedelta
    sample_size: int
    """The number of replacements from which the timings were measured."""
    source: Source


def estimate_time_left(poll: Poll, timings_by_pool: TimingsByPool) -> TimeEstimate | None:
    """Estimate the rollout's remaining time, or return None if nothing is left or the time is unknown.

    Pools roll out in parallel, unless the gate puts them in order. The time is unknown once a wait needs an operator.
    """
    if overdue_waits(poll):
        return None

    # Pools outside the run's scope (`poll.pools`) are included, because workers may wait for the control plane.
    unfinished_pools = [pool for pool in poll.snapshot.pools if _is_unfinished(poll.snapshot, pool)]
    estimates = {pool: _pool_time_left(poll, timings_by_pool, pool) for pool in unfinished_pools}
    if are_all_pools_gated(poll.snapshot):
        return _sequential_time_left(poll, estimates)
    return _parallel_time_left(poll, estimates)


def _parallel_time_left(poll: Poll, estimates: Mapping[Pool, TimeEstimate | None]) -> TimeEstimate | None:
    """Estimate the time left in watch mode, which is that of the pool that finishes last."""
    totals = []
    for pool in poll.pools:
        if pool not in estimates:
            continue
        estimate = _add_control_plane_time(poll.snapshot, pool, estimates)
        if estimate is None:
            return None
        totals.append(estimate)
    return max(totals, key=lambda total: total.remaining, default=None)


def _sequential_time_left(poll: Poll, estimates: Mapping[Pool, TimeEstimate | None]) -> TimeEstimate | None:
    """Estimate the time left in enforce mode. The source and sample size are those of the last pool."""
    unfinished_pools = [pool for pool in pools_in_order(poll) if pool in estimates and pool in poll.pools]
    known_estimates: dict[Pool, TimeEstimate] = {}
    for pool in unfinished_pools:
        estimate = estimates[pool]
        if estimate is None:
            return None
        known_estimates[pool] = estimate
    if not known_estimates:
        return None

    total = estimate_total_time(poll, {pool: known_estimates[pool].remaining for pool in unfinished_pools})
    last_pool = unfinished_pools[-1]
    return replace(known_estimates[last_pool], remaining=total)


def _is_unfinished(snapshot: Snapshot, pool: Pool) -> bool:
    machines = snapshot.machines_in_pool(pool)
    if len(machines) < pool.replicas:
        return True
    return any(machine_phase(machine) is not Phase.DONE for machine in machines)


def _add_control_plane_time(
    snapshot: Snapshot, pool: Pool, estimates: Mapping[Pool, TimeEstimate | None]
) -> TimeEstimate | None:
    """Return a pool's remaining time, plus the control plane's if the pool must wait for it."""
    estimate = estimates[pool]
    if estimate is None or not waits_for_control_plane(snapshot, pool):
        return estimate
    for other_pool, control_plane_estimate in estimates.items():
        if other_pool.scope is Scope.CONTROL_PLANE:
            if control_plane_estimate is None:
                return None
            estimate = replace(estimate, remaining=estimate.remaining + control_plane_estimate.remaining)
    return estimate


def _pool_time_left(poll: Poll, timings_by_pool: TimingsByPool, pool: Pool) -> TimeEstimate | None:
    """Estimate one pool's remaining rollout time.

    Return None if its typical replacement time is unknown, or while a machine is stalled.
    """
    timings = timings_by_pool[pool.scope, pool.name]
    machines = poll.snapshot.machines_in_pool(pool)
    replacement_time = timings.typical_durations.replacement_duration
    startup_time = timings.typical_durations.startup_duration
    if replacement_time is None or startup_time is None:
        return None
    for machine in machines:
        typical_duration = timings.phase_duration(machine_phase(machine))
        if classify_delay(machine, poll, typical_duration) is Delay.STALLED:
            return None

    missing_count = max(0, pool.replicas - len(machines))
    remaining = missing_count * startup_time
    for machine in machines:
        remaining += _machine_time_left(machine, poll.snapshot, replacement_time, startup_time)
    return TimeEstimate(remaining, sample_size=timings.typical_durations.sample_size, source=timings.source)


def _machine_time_left(
    machine: Machine, snapshot: Snapshot, replacement_time: timedelta, startup_time: timedelta
) -> timedelta:
    """Estimate the time left until one machine's replacement is complete."""
    phase = machine_phase(machine)
    if phase is Phase.DONE:
        return timedelta(0)
    if phase is Phase.OUTDATED:
        return replacement_time

    started_at = phase_started_at(machine)
    elapsed = snapshot.server_time - started_at if started_at else timedelta(0)
    expected_duration = replacement_time if phase is Phase.DELETING else startup_time
    return max(timedelta(0), expected_duration - elapsed)
