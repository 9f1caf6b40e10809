"""Count the machines that a run has seen replaced. `runs`, `report` and the metrics all show this counter."""

from dataclasses import replace

from guards.core.model import Machine, Pool, Ready
from guards.core.poll import Poll, is_ready, may_be_starting
from guards.core.run_state import RunState


def note_replacements(poll: Poll) -> RunState:
    """Update the run's count of replaced machines, which never decreases.

    At the first poll, also record each pool's size and the machines that are already starting.
    """
    if not poll.run_state.initial_replicas_by_pool:
        poll = replace(poll, run_state=_note_initial_state(poll))

    replaced = sum(_count_replaced(pool, poll) for pool in poll.pools)
    return replace(poll.run_state, replaced_count=max(poll.run_state.replaced_count, replaced))


def _note_initial_state(poll: Poll) -> RunState:
    replicas_by_pool = {pool.uid: pool.replicas for pool in poll.pools}
    not_ready = [machine for machine in poll.machines if machine.ready_status is not Ready.TRUE]
    starting_uids = frozenset(machine.uid for machine in not_ready if _is_starting(machine, poll))
    return replace(poll.run_state, initial_replicas_by_pool=replicas_by_pool, initially_starting_uids=starting_uids)


def is_new_in_run(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine was created during the run, or was still starting when the run began."""
    began_at = poll.run_state.started_at + poll.snapshot.server_clock_offset
    if machine.orphan_reason:
        return False
    return machine.created_at >= began_at or machine.uid in poll.run_state.initially_starting_uids


def _is_starting(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is still starting.

    A machine that has a Node but a stale status does not count as starting, because it may have become Ready long ago.
    """
    return may_be_starting(machine, poll) and not (machine.node_name and machine.is_status_stale)


def _count_replaced(pool: Pool, poll: Poll) -> int:
    """Count the pool's machines that this run has seen replaced.

    A new Ready machine counts only if it takes the place of an old one. Machines added by a scale-up do not count.
    """
    living = [machine for machine in poll.snapshot.machines_in_pool(pool) if machine.deleting_since is None]
    new_machines = [machine for machine in living if is_new_in_run(machine, poll)]
    old_count = len(living) - len(new_machines)
    vacated_count = poll.run_state.initial_replicas_by_pool.get(pool.uid, 0) - old_count
    ready_count = sum(map(is_ready, new_machines))
    return max(0, min(vacated_count, ready_count))
