"""Track how far each machine has come (for example created, Ready or deleting), and when the control plane and the
workers each last made progress.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import datetime

from guards.core.model import Machine, Ready
from guards.core.poll import Poll
from guards.core.rollout.tracking.pools import is_replacing
from guards.core.rollout.tracking.retries import backlog, lost, repeats
from guards.core.run_state import Milestone, Progress, Rank, RunState
from guards.core.wording import few
from guards.parameters import SCOPES, Scope


def rank(machine: Machine) -> Rank:
    """Return the lifecycle stage that the machine is in."""
    if machine.deleting_since is not None:
        return Rank.DELETING
    if machine.ready is Ready.TRUE:
        return Rank.READY
    if machine.node:
        return Rank.HAS_A_NODE
    return Rank.INFRASTRUCTURE_READY if machine.infrastructure_ready else Rank.CREATED


def note_milestones(poll: Poll) -> RunState:
    """Return the run state, updated with the furthest lifecycle stage of each machine, such as Ready.

    Also record when the control plane and the workers each last made progress.
    """
    run_state, machines = poll.run_state, poll.snapshot.machines
    known, now = run_state.milestones, poll.now
    milestones = {m.uid: _milestone(known.get(m.uid), m, now) for m in machines}
    progress = dict(run_state.progress)
    for scope in SCOPES:
        if scope not in progress:
            progress[scope] = Progress(run_state.started_at, "the run began")
        elif reached := _reached(poll, milestones, scope):
            progress[scope] = Progress(poll.now, reached)
    return replace(run_state, milestones=milestones, progress=progress)


def _milestone(before: Milestone | None, machine: Machine, now: datetime) -> Milestone:
    reached = rank(machine)
    if before is not None and before.rank >= reached:
        return before
    return Milestone(machine.name, machine.scope, reached, now, machine.pool)


def _is_progress(poll: Poll, scope: Scope) -> Callable[[Milestone], bool]:
    """Return a function that tests whether an event, such as a machine getting its Node, counts as rollout progress.

    Replacing the same replica over and over is not progress. Neither is adding a machine to another pool, as an
    autoscaler does. Counting such events would keep a stalled rollout from ever timing out.
    """
    pools = poll.snapshot.pools_of(scope)
    losses = {pool.name: lost(poll, pool) for pool in pools}
    rolling = [pool for pool in pools if is_replacing(poll, pool)]
    aside = {pool.name for pool in pools if pool not in rolling} if any(backlog(poll, p) for p in rolling) else set()
    return lambda one: one.pool not in aside and not repeats(one, losses.get(one.pool, 0))


def _reached(poll: Poll, after: Mapping[str, Milestone], scope: Scope) -> str:
    """Describe the lifecycle stages, such as Ready, that the machines of `scope` reached since the last poll. Empty if
    there are none.

    Each stage is reported once, even if the machine flaps. The first poll after a pod restart skips Ready machines that
    have no saved stage, because they may have been Ready all along.
    """
    before, resumed = poll.run_state.milestones, poll.run_state.looked_at is None
    if after == before:
        return ""
    counts = _is_progress(poll, scope)
    left = (replace(one, rank=Rank.DELETING) for uid, one in before.items() if one.scope is scope and uid not in after)
    gone = [f"{one.name} is gone" for one in left if counts(one)]
    new = [
        f"{one.name} {one.rank}"
        for uid, one in after.items()
        if one.scope is scope
        and (one.rank > before[uid].rank if uid in before else not (resumed and one.rank == Rank.READY))
        and counts(one)
    ]
    return few([*gone, *new], 8)
