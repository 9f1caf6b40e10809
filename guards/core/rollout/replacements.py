"""Count the machines that a run has seen replaced. `runs`, `report` and the metrics all show this counter."""

from dataclasses import replace

from guards.core.look import Look, is_ready
from guards.core.memory import Memory
from guards.core.model import Machine, Pool, Ready
from guards.core.rollout.configuration import may_be_starting


def note_replacements(look: Look) -> Memory:
    """Update the count of replaced machines, which never decreases. The first poll records the baseline."""
    if not look.memory.sizes:
        starting = (m for m in look.machines if m.ready is not Ready.TRUE and _is_starting(m, look))
        sizes = {pool.uid: pool.replicas for pool in look.pools}
        look = replace(look, memory=replace(look.memory, sizes=sizes, arriving=frozenset(m.uid for m in starting)))
    return replace(look.memory, replaced=max(look.memory.replaced, sum(_replaced(pool, look) for pool in look.pools)))


def is_new(machine: Machine, look: Look) -> bool:
    """Return whether the machine was created during the run, or was still starting when the run began."""
    began = look.memory.started_at + look.snapshot.server_ahead
    return not machine.foreign and (machine.created_at >= began or machine.uid in look.memory.arriving)


def _is_starting(machine: Machine, look: Look) -> bool:
    """Return whether the machine is still starting. A stale one with a Node is not: it may have long been Ready."""
    return may_be_starting(machine, look) and not (machine.node and machine.stale)


def _replaced(pool: Pool, look: Look) -> int:
    """Count the pool's replaced machines.

    New Ready machines beyond its initial size are a scale-up and do not count.
    """
    living = [m for m in look.snapshot.machines_in(pool) if m.deleting_since is None]
    new = [m for m in living if is_new(m, look)]
    vacated = look.memory.sizes.get(pool.uid, 0) - (len(living) - len(new))
    return max(0, min(vacated, sum(map(is_ready, new))))
