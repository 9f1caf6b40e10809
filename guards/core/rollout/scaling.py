"""Preflight with nothing outdated: decide whether missing machines are a scale-up or the result of a failed rollout.

One poll is often inconclusive. Preflight succeeds immediately only with evidence of scaling, and otherwise waits for
the machines.
"""

from guards.core.ledger import Ledger
from guards.core.look import Look, allowed, is_available, is_young
from guards.core.memory import Pin
from guards.core.model import Machine, Pool
from guards.core.rollout.pins import filled
from guards.core.rollout.sight import is_unreachable
from guards.parameters import Scope


def is_scaling(look: Look, ledger: Ledger) -> bool:
    """Return whether a change of replicas explains every machine that is missing, starting or surplus."""
    uneven = [pool for pool in look.pools if _shortfall(look, pool) or len(_machines(look, pool)) != pool.replicas]
    explained = all(not _shortfall(look, pool) or _has_grown(look, pool, ledger) for pool in uneven)
    return bool(uneven) and explained and not is_unreachable(look.snapshot)


def may_be_scaling(look: Look, ledger: Ledger) -> bool:
    """Return whether to wait for the missing machines: a scale-up is not ruled out, and no timeout has passed."""
    for scope in look.scopes:
        short = [pool for pool in look.snapshot.pools_of(scope) if _shortfall(look, pool)]
        lost = sum(_shortfall(look, pool) for pool in short if _cannot_have_grown(look, pool, ledger))
        late = look.now - look.memory.started_at >= look.progress_timeout(scope)
        if short and (late or lost > allowed(look, scope)):
            return False
    return True


def _has_grown(look: Look, pool: Pool, ledger: Ledger) -> bool:
    if _cannot_have_grown(look, pool, ledger):
        return False
    shortfall, last = _shortfall(look, pool), _last_seen(pool, ledger)
    available = pool.replicas - shortfall
    if last and pool.generation == last.generation + 1 and pool.replicas > last.replicas:
        return available >= filled(last)
    if _has_yet_to_start(look, pool):
        return True
    was_complete = last is not None and filled(last) >= pool.replicas
    never_resized = any(each.generation == 1 and each.replicas == pool.replicas for each in pool.sets)
    # A rollout takes one machine of a pool at a time, and a failed one leaves few of them available.
    return 1 < shortfall < available and not (was_complete or never_resized)


def _cannot_have_grown(look: Look, pool: Pool, ledger: Ledger) -> bool:
    machines, last = _machines(look, pool), _last_seen(pool, ledger)
    living = [m for m in machines if m.deleting_since is None]
    if len(living) < min(len(machines), pool.replicas) or not all(is_available(m) or is_young(m, look) for m in living):
        return True
    if pool.scope is Scope.CONTROL_PLANE and pool.generation > 1 and not any(map(is_available, machines)):
        return True  # only a new cluster's control plane grows from zero
    return last is not None and last.generation == pool.generation and not last.unfilled


def _has_yet_to_start(look: Look, pool: Pool) -> bool:
    """Return whether the pool is healthy at a smaller size and its controller has not yet acted on `replicas`.

    The `plan` command sees this state.
    """
    machines = _machines(look, pool)
    if pool.paused or not all(map(is_available, machines)):
        return False
    if pool.scope is Scope.CONTROL_PLANE:
        return pool.etcd_healthy
    return bool(pool.sets) and sum(each.replicas for each in pool.sets) == len(machines)


def _last_seen(pool: Pool, ledger: Ledger) -> Pin | None:
    return ledger.progress.pinned.get(pool.uid) if ledger.progress else None


def _shortfall(look: Look, pool: Pool) -> int:
    return max(0, pool.replicas - sum(map(is_available, _machines(look, pool))))


def _machines(look: Look, pool: Pool) -> tuple[Machine, ...]:
    return look.snapshot.machines_in(pool)
