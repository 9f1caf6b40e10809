"""Keep the pools that a run with `--pool` has left out from every run that a person has not started for them.

For example, a commit outdates the pools a and b, and a person submits `--pool a`. The record then lists b. No run of
the trigger or the backstop takes it, whatever is committed later, and neither does a retry. A pool leaves the list when
a person's ordinary run covers it (`guards.core.stops.ending`), or when it is seen with nothing left to do.
"""

from dataclasses import replace

from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.request_record import RequestRecord
from guards.core.stops.pools import is_at_rest
from guards.parameters import Scope
from guards.shared.runs import RunKind


def with_left_pools(poll: Poll, record: RequestRecord, *, adds_unnamed: bool = False) -> RequestRecord:
    """Drop the pools that are at rest. `adds_unnamed` first adds those that this run does not name."""
    if not poll.snapshot.cluster.control_plane_initialized:
        return record  # a Cluster that is being restored shows no work yet
    pools = left_pools(poll, record)
    if adds_unnamed and poll.parameters.enforce:
        pools += poll.unnamed_pools
    return replace(record, left_pool_names=tuple(sorted({pool.name for pool in pools if not is_at_rest(poll, pool)})))


def left_pools(poll: Poll, record: RequestRecord) -> list[Pool]:
    """Return the listed pools. The list has names, because a restore from a backup changes every UID."""
    return [pool for pool in poll.snapshot.pools_in_scope(Scope.WORKERS) if pool.name in record.left_pool_names]


def pools_to_resume(poll: Poll, record: RequestRecord) -> tuple[str, ...]:
    """Return the names for the `--pool` of an advised run, which takes no left pool while another is unfinished."""
    if poll.parameters.pools:  # as in `plan --pool`
        return poll.parameters.pools
    left = [] if poll.parameters.kind is RunKind.REPLACE else left_pools(poll, record)
    others = [pool for pool in poll.snapshot.pools if left and pool not in left and not pool.is_exempt]
    return tuple(pool.selectors[0] for pool in others if not is_at_rest(poll, pool))


def has_only_left_work(poll: Poll, record: RequestRecord) -> bool:
    """Return whether an automatic run could do nothing, because all work is in pools that it may not take."""
    left = left_pools(poll, record)
    others = [pool for pool in poll.snapshot.pools if pool not in left]
    return bool(record.left_pool_names) and all(is_at_rest(poll, pool) or record.stop.holds(pool) for pool in others)
