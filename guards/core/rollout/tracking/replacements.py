"""Count the machines that a run has seen replaced. `runs`, `report` and the metrics all show this counter."""

from dataclasses import replace

from guards.core.model import Machine, Pool, Ready
from guards.core.poll import Poll, is_ready, may_be_starting
from guards.core.run_state import RunState


def note_replacements(poll: Poll) -> RunState:
    """Update the run's count of replaced machines, which never decreases.

    At the first poll, also record each pool's size and the machines that are already starting.
    """
    if not poll.run_state.sizes:
        starting = (m for m in poll.machines if m.ready is not Ready.TRUE and _is_starting(m, poll))
        sizes = {pool.uid: pool.replicas for pool in poll.pools}
        poll = replace(
            poll, run_state=replace(poll.run_state, sizes=sizes, arriving=frozenset(m.uid for m in starting))
        )
    return replace(
        poll.run_state, replaced=max(poll.run_state.replaced, sum(_replaced(pool, poll) for pool in poll.pools))
    )


def is_new(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine was created during the run, or was still starting when the run began."""
    began = poll.run_state.started_at + poll.snapshot.server_ahead
    return not machine.foreign and (machine.created_at >= began or machine.uid in poll.run_state.arriving)


def _is_starting(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is still starting.

    A machine that has a Node but a stale status does not count as starting, because it may have become Ready long ago.
    """
    return may_be_starting(machine, poll) and not (machine.node and machine.stale)


def _replaced(pool: Pool, poll: Poll) -> int:
    """Count the pool's machines that this run has seen replaced.

    A new Ready machine counts only if it takes the place of an old one. Machines added by a scale-up do not count.
    """
    living = [m for m in poll.snapshot.machines_in(pool) if m.deleting_since is None]
    new = [m for m in living if is_new(m, poll)]
    vacated = poll.run_state.sizes.get(pool.uid, 0) - (len(living) - len(new))
    return max(0, min(vacated, sum(map(is_ready, new))))
