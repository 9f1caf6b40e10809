"""Decide which run ends a stop, and for which pools. Nothing else ends one: no commit, no revert and no time.

The run must be a person's ordinary one, and pass preflight. Preflight has already refused it if it was asked for before
the stop (`runs`).
"""

from dataclasses import replace
from functools import reduce

from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.request_record import (
    RequestRecord,
    Stop,
    request_of_run,
)
from guards.core.stops.pools import is_at_rest, stopped_pools
from guards.parameters import Scope


def record_passed_preflight(poll: Poll, record: RequestRecord) -> RequestRecord:
    """End the stop in the scope of a person's ordinary run, unless the rollout was stopped again during preflight.

    The pools that it covers also no longer count as left out (`requests.left_pools`).
    """
    request = request_of_run(record, poll.parameters.workflow_uid)
    if request is None or record.run_ending or not request.is_persons_rollout:
        return record
    poll = replace(poll, parameters=poll.parameters.with_scope(request.scope, request.pool_names))
    covered_names = {pool.name for pool in poll.pools if pool.scope is Scope.WORKERS}
    left_names = tuple(name for name in record.left_pool_names if name not in covered_names)
    return replace(without_stop_of_run(poll, record), left_pool_names=left_names)


def without_stop_of_run(poll: Poll, record: RequestRecord) -> RequestRecord:
    """End the stop of the pools that a person's ordinary run covers.

    No commit would end the stop of the other scope, so a run with `--scope` does if nothing waits there. A run with
    `--pool` keeps it, because the commit that it tries may reach the other pools later.
    """
    if poll.parameters.pools:
        record = reduce(without_stop_of, poll.pools, record)
        is_kept = any(not pool.is_exempt for pool in stopped_pools(record, poll.snapshot))
        return record if is_kept else without_stop(record, Scope.ALL)
    if all(is_at_rest(poll, pool) for pool in poll.snapshot.pools if not poll.covers(pool)):
        return without_stop(record, Scope.ALL)
    return without_stop(record, poll.parameters.scope)


def without_stop(record: RequestRecord, scope: Scope) -> RequestRecord:
    """End the stop of the pools in `scope`."""
    kept = tuple(stopped for stopped in record.stop.scopes if scope not in (Scope.ALL, stopped))
    ended_pool_uids = record.stop.ended_pool_uids if Scope.WORKERS in kept else ()
    return replace(record, stop=replace(record.stop, scopes=kept, ended_pool_uids=ended_pool_uids) if kept else Stop())


def without_stop_of(record: RequestRecord, pool: Pool) -> RequestRecord:
    """End the stop of one pool."""
    if pool.scope is Scope.CONTROL_PLANE:
        return without_stop(record, Scope.CONTROL_PLANE)
    if not record.stop.holds(pool):
        return record
    return replace(record, stop=replace(record.stop, ended_pool_uids=(*record.stop.ended_pool_uids, pool.uid)))
