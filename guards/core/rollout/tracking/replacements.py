"""Measure a run's replacements: their number for `runs`, `report` and the metrics, and their pace for later estimates.

Machines are replaced one at a time. So the time from creating one Machine to creating the next covers a whole
replacement: removing an old machine and starting a new one.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import timedelta
from itertools import pairwise

from guards.core.gate.conditions.replacement_times import median_seconds
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.order import exclude_deleting
from guards.core.lease_state import ReplacementDurations
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_ready, may_be_starting
from guards.core.rollout.tracking.completion import describe_unfinished
from guards.core.run_state import RunState, Tally
from guards.shared.values import Ready

MAX_STORED_POOLS = 50  # in the Lease; the most recently rolled out are kept


def note_replacements(poll: Poll) -> RunState:
    """Update the run's count of replaced machines, which never decreases.

    At the first poll, also record each pool's size and the machines that are already starting.
    """
    if not poll.run_state.tally.initial_replicas_by_pool:
        poll = poll.with_run_state(tally=_initial_tally(poll))

    replaced = sum(_count_replaced(pool, poll) for pool in poll.pools)
    if replaced <= poll.run_state.tally.replaced_count:
        return poll.run_state
    return replace(poll.run_state, tally=replace(poll.run_state.tally, replaced_count=replaced))


def _initial_tally(poll: Poll) -> Tally:
    replicas_by_pool = {pool.uid: pool.replicas for pool in poll.pools}
    starting_uids = set()
    for machine in poll.machines:
        if machine.node_name and machine.is_status_stale:
            continue  # it may have become Ready long ago
        if machine.ready_status is not Ready.TRUE and may_be_starting(machine, poll):
            starting_uids.add(machine.uid)
    records = gate_of(poll.snapshot).records
    return replace(
        poll.run_state.tally,
        initial_replicas_by_pool=replicas_by_pool,
        initially_starting_uids=frozenset(starting_uids),
        has_inherited_work=bool(records.replacements or records.cluster_baseline),
    )


def is_new_in_run(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine was created during the run, or was still starting when the run began."""
    if machine.orphan_reason:
        return False
    return machine.created_at >= poll.run_started_at or machine.uid in poll.run_state.tally.initially_starting_uids


def _count_replaced(pool: Pool, poll: Poll) -> int:
    """Count the pool's new Ready machines that take the place of an old one. Those of a scale-up do not."""
    living = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    new_machines = [machine for machine in living if is_new_in_run(machine, poll)]
    old_count = len(living) - len(new_machines)
    vacated_count = poll.run_state.tally.initial_replicas_by_pool.get(pool.uid, 0) - old_count
    ready_count = sum(map(is_ready, new_machines))
    return max(0, min(vacated_count, ready_count))


def measure_pace(machines: Iterable[Machine]) -> ReplacementDurations:
    """Return the median time per replacement and the median time from creation to Ready.

    `machines` are the machines that one rollout created in one pool.
    """
    oldest_first = sorted(machines, key=lambda machine: machine.created_at)
    startup_times = []
    for machine in oldest_first:
        if machine.ready_status is Ready.TRUE and machine.ready_since is not None:
            startup_times.append(machine.ready_since - machine.created_at)
    startup_duration = _median(startup_times)

    # Machines that were created almost together, as in a new pool, did not replace anything, so ignore such gaps.
    shortest_gap = startup_duration / 2 if startup_duration else timedelta(0)
    gaps = [later.created_at - earlier.created_at for earlier, later in pairwise(oldest_first)]
    replacement_duration = _median(gap for gap in gaps if gap > shortest_gap)
    return ReplacementDurations(
        replacement_duration=replacement_duration, startup_duration=startup_duration, sample_size=len(startup_times)
    )


def _median(durations: Iterable[timedelta]) -> timedelta | None:
    seconds = median_seconds(durations)
    return timedelta(seconds=round(seconds)) if seconds else None


def updated_paces(stored: Mapping[str, ReplacementDurations], poll: Poll) -> dict[str, ReplacementDurations]:
    """Return each pool's typical time to replace a machine: `stored`, updated with this run's measurements.

    A pool is updated only if its rollout has finished, because the timings of an aborted rollout are not
    representative.
    """
    paces = dict(stored)
    for reference, measured_pace in poll.memoize(_measure_finished_pools):
        paces.pop(reference, None)  # move the most recent pool to the end
        paces[reference] = measured_pace
    return dict(list(paces.items())[-MAX_STORED_POOLS:])


def _measure_finished_pools(poll: Poll) -> tuple[tuple[str, ReplacementDurations], ...]:
    began_at = poll.run_started_at
    finished_scopes = [scope for scope in poll.scopes if not describe_unfinished(poll.snapshot, (scope,), poll.pools)]
    paces = []
    for pool in poll.pools:
        if pool.scope in finished_scopes:
            machines = poll.snapshot.machines_in_pool(pool)
            paces.append((pool.reference, measure_pace(each for each in machines if each.created_at >= began_at)))
    return tuple((reference, pace) for reference, pace in paces if pace.replacement_duration is not None)
