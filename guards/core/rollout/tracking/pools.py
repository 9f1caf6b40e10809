"""Track each pool during a run: whether it replaces machines, and how far a scale-up has come."""

from dataclasses import replace

from guards.core.model import Machine, Pool, Snapshot
from guards.core.poll import Poll, is_young
from guards.core.rollout.tracking.completion import is_outdated
from guards.core.run_state import Pin, RunState
from guards.parameters import Scope


def pin(pool: Pool) -> Pin:
    """Return a record of the pool's generation, replicas and strategy, which must not change during a run.

    A new record assumes that the pool is rolling out and is not scaling up.
    """
    return Pin(pool.kind, pool.name, pool.scope, pool.generation, pool.replicas, pool.strategy)


def is_replacing(poll: Poll, pool: Pool) -> bool:
    """Return whether the pool has machines to replace, or had some earlier in this run."""
    known = poll.run_state.pinned.get(pool.uid)
    return _has_old_machines(poll.snapshot, pool) or (known is not None and not known.idle)


def is_bystander(poll: Poll, known: Pin) -> bool:
    """Return whether the pool takes no part in the rollout, and so may change its replicas or strategy during the run.

    A pool takes no part if it has had no machines to replace. For the control plane, this holds only once a worker pool
    has had machines to replace.
    """
    return known.idle and (known.scope is Scope.WORKERS or not all(p.idle for p in poll.run_state.pinned.values()))


def filled(known: Pin) -> int:
    """Return the pool's replica count, without the replicas that a scale-up added and that have not had a Ready machine
    yet.

    For example, right after scaling from 3 to 5 the result is 3. It becomes 4 when the first added machine is Ready.
    """
    return known.replicas - known.unfilled


def note_pins(poll: Poll) -> RunState:
    """Record each newly seen pool's generation, replicas and strategy, and return the updated run state.

    For a pool that is already recorded, update details such as how many of its replicas have had a Ready machine. Call
    `note_milestones` first, because it records which machines have been Ready.
    """
    known = poll.run_state.pinned
    rolling = any(is_replacing(poll, pool) for pool in poll.snapshot.pools)
    pins = {
        pool.uid: _updated(poll, pool, known[pool.uid]) if pool.uid in known else _first(poll, pool, rolling=rolling)
        for pool in poll.snapshot.pools
    }
    kept = {
        uid: each for uid, each in known.items() if each.scope is Scope.CONTROL_PLANE or not (rolling and each.idle)
    }
    return replace(poll.run_state, pinned=kept | pins)


def _first(poll: Poll, pool: Pool, *, rolling: bool) -> Pin:
    """Record a pool's generation, replicas and strategy when the run first sees the pool.

    If the pool is short of machines, it may be scaling up or replacing a machine. The run assumes a replacement if it
    was started to roll out this pool.
    """
    first_poll, idle = not poll.run_state.pinned, not is_replacing(poll, pool)
    new = replace(pin(pool), idle=idle, template=pool.template if first_poll and poll.parameters.enforce else "")
    machines = poll.snapshot.machines_in(pool)
    established = sum(_was_ready(m, poll) or not is_young(m, poll) for m in machines)
    beside = rolling or not first_poll or not poll.parameters.covers(pool.scope)
    may_grow = idle and beside and (pool.scope is Scope.WORKERS or established > 0)
    return replace(new, unfilled=max(0, pool.replicas - established)) if may_grow else new


def _updated(poll: Poll, pool: Pool, known: Pin) -> Pin:
    ready = sum(m.deleting_since is None and _was_ready(m, poll) for m in poll.snapshot.machines_in(pool))
    reached = min(pool.replicas, max(filled(known), ready))
    if is_bystander(poll, known):
        known = replace(known, replicas=pool.replicas, strategy=pool.strategy)
    elif poll.parameters.enforce or not poll.parameters.covers(pool.scope):
        known = replace(known, replicas=pool.replicas)
    return replace(known, idle=not is_replacing(poll, pool), unfilled=known.replicas - reached)


def _was_ready(machine: Machine, poll: Poll) -> bool:
    return poll.run_state.milestones[machine.uid].was_ready


def _has_old_machines(snapshot: Snapshot, pool: Pool) -> bool:
    machines = snapshot.machines_in(pool)
    return bool(machines) and (is_outdated(snapshot, pool) or any(m.outdated for m in machines))
