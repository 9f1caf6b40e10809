"""Detect a replacement loop: a pool keeps creating new machines, but its rollout does not advance."""

from dataclasses import replace

from guards.core.model import Machine, Pool, Ready
from guards.core.poll import Poll
from guards.core.run_state import Attempts, Milestone, Rank, RunState

RETRIES = 1
"""How many new machines in a row may fail or be deleted before the pool is considered stuck in a replacement loop.

Beyond this number, creating another machine no longer counts as rollout progress.
"""


def note_attempts(poll: Poll) -> RunState:
    """Count the machines that each pool has created since its rollout last advanced, to detect a replacement loop.

    This must run before `note_milestones`. That function records every machine as seen, after which none would look
    new.
    """
    return replace(poll.run_state, attempts={pool.uid: _attempts(poll, pool) for pool in poll.snapshot.pools})


def lost(poll: Poll, pool: Pool) -> int:
    """Count the new machines that failed since the pool's rollout last made progress.

    Every machine created in that period counts as failed, unless it is still starting.
    """
    known = poll.run_state.attempts.get(pool.uid)
    return max(0, known.created - _starting(poll, pool)) if known else 0


def repeats(milestone: Milestone, lost_machines: int) -> bool:
    """Return whether the pool is in a replacement loop, so that starting yet another machine does not count as
    progress.

    That is the case once more than RETRIES new machines in a row have failed. One more failure is allowed if
    `milestone` shows that the latest machine became Ready.
    """
    return lost_machines > RETRIES + (milestone.rank is Rank.READY)


def backlog(poll: Poll, pool: Pool) -> int:
    """Return how much work the pool's rollout has left.

    This is the sum of two counts: outdated machines that are not being deleted yet, and replicas that lack a Ready,
    up-to-date machine.
    """
    living = _living(poll, pool)
    done = sum(not (m.outdated or m.updating) and m.ready is Ready.TRUE for m in living)
    return sum(bool(m.outdated) for m in living) + max(0, pool.replicas - done)


def _attempts(poll: Poll, pool: Pool) -> Attempts:
    known, left = poll.run_state.attempts.get(pool.uid), backlog(poll, pool)
    # `rollout.after` starts a rollout with a new MachineSet and no new generation.
    revision = "/".join([str(pool.generation), *(each.name for each in pool.sets if not each.outdated)])
    if known is None or known.revision != revision or left < known.backlog:
        return Attempts(revision, left, _starting(poll, pool))
    resumed = poll.run_state.looked_at is None  # the Lease keeps no milestones of Ready machines
    new = (m for m in _living(poll, pool) if m.uid not in poll.run_state.milestones)
    return replace(known, created=known.created + sum(not (resumed and m.ready is Ready.TRUE) for m in new))


def _starting(poll: Poll, pool: Pool) -> int:
    reached = (poll.run_state.milestones.get(m.uid) for m in _living(poll, pool) if m.ready is not Ready.TRUE)
    return sum(each is None or not each.was_ready for each in reached)


def _living(poll: Poll, pool: Pool) -> list[Machine]:
    return [m for m in poll.snapshot.machines_in(pool) if m.deleting_since is None]
