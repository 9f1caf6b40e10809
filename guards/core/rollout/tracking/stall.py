"""Decide whether a rollout has stalled, as opposed to waiting for something that ends by itself."""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.gate.health import DOWN_AFTER, unchanged_for
from guards.core.gate.order import living
from guards.core.gate.records import open_replacements
from guards.core.gate.unused import may_still_retry
from guards.core.model import Pool, Ready
from guards.core.poll import AFTER_UPDATE, Poll, age, is_ready
from guards.core.run_state import Progress
from guards.parameters import SCOPES, BudgetScope, Scope


def stalled_since(poll: Poll, scope: Scope) -> Progress | None:
    """If the rollout has stalled, return the last progress that it made. Otherwise return None.

    A rollout has stalled if it has made no progress for the configured time `stuckAfter`. It has not stalled while it
    waits on purpose, or while a controller may still retry a removal after its back-off.
    """
    limit, last = poll.parameters.stuck_after, poll.memory.progress[scope]
    if poll.now - last.at < limit or may_still_retry(poll) or poll.memory.waiting_since:
        return None
    down = (m for m in poll.snapshot.machines_of(scope) if m.deleting_since is not None or not is_ready(m))
    if any(age(m.deleting_since or m.ready_since or m.created_at, poll) >= limit for m in down):
        return last
    last, settling = _last_progress(poll, scope), max(_settling(poll, awaited(poll, scope)), default=timedelta(0))
    return last if poll.now - last.at >= limit + settling else None


def timeout(poll: Poll, scope: Scope) -> tuple[Progress, timedelta]:
    """Return the rollout's most recent progress, and how long the step may go without further progress.

    `scope` is the control plane or the workers. Progress in the other one counts too if `scope` has to wait for it. For
    example, the workers wait for the control plane.
    """
    pools = (pool for each in awaited(poll, scope) for pool in poll.snapshot.pools_of(each))
    settles = max((_settle_time(poll, pool) for pool in pools), default=timedelta(0))
    return _last_progress(poll, scope), poll.progress_timeout(scope) + settles + _time_to_repair(poll)


def _time_to_repair(poll: Poll) -> timedelta:
    """Return the time to add to the rollout's timeout if an outdated machine has just failed, else zero.

    A failed machine gets its permit only after `repairAfter`, and the run must not time out before then.
    """
    limit = poll.parameters.repair_after
    failed = (m for m in poll.machines if m.outdated and m.node and m.node_ready is not Ready.TRUE)
    soon = poll.parameters.enforce and any(unchanged_for(m, poll) < limit + DOWN_AFTER for m in living(failed))
    return limit if soon else timedelta(0)


def _settle_time(poll: Poll, pool: Pool) -> timedelta:
    return max(pool.min_ready, AFTER_UPDATE) if pool.scope in poll.memory.updated else pool.min_ready


def _last_progress(poll: Poll, scope: Scope) -> Progress:
    return max((poll.memory.progress[each] for each in (scope, *awaited(poll, scope))), key=lambda each: each.at)


def awaited(poll: Poll, scope: Scope) -> tuple[Scope, ...]:
    """Return the parts of the cluster (control plane, workers) that the rollout of `scope` may have to wait for.

    The result always includes `scope` itself, and may include a part that this run does not roll out. Workers always
    wait for the control plane. In enforce mode, the control plane also waits for the workers if the two share an
    unavailability budget, or if a worker is still being replaced.
    """
    shared = poll.parameters.enforce and poll.parameters.budget_scope is BudgetScope.CLUSTER
    replacing = any(each.scope is Scope.WORKERS and each.departed_at for each in open_replacements(poll))
    return SCOPES if shared or replacing else SCOPES[: SCOPES.index(scope) + 1]


def _settling(poll: Poll, scopes: tuple[Scope, ...]) -> Iterator[timedelta]:
    """Yield each pool's delay between a machine being Ready and counting as available, such as `minReadySeconds`.

    The caller waits that much longer before it reports the rollout as stalled. A pool is included only if the delay is
    still running for one of its machines, or ended recently (within the `stuckAfter` duration).
    """
    for pool in (pool for scope in scopes for pool in poll.snapshot.pools_of(scope)):
        wait = _settle_time(poll, pool)
        ready = (m.ready_since for m in poll.snapshot.machines_in(pool) if is_ready(m) and m.ready_since)
        if wait and any(age(since, poll) < wait + poll.parameters.stuck_after for since in ready):
            yield wait
