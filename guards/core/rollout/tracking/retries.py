"""Detect a replacement loop: a pool keeps creating new machines, but its rollout does not advance.

For example, a broken image never boots, so a MachineHealthCheck deletes each new machine and Cluster API creates
another. If each of those machines counted as progress, the run would never time out.

`note_attempts` counts each pool's new machines, `count_lost_machines` derives how many of them have failed, and
`is_replacement_loop` judges that number. A *milestone* is the highest lifecycle stage that a machine has reached.
"""

from dataclasses import replace

from guards.core.model import Machine, Pool, Ready
from guards.core.observations import LifecycleStage, Milestone, ReplacementAttempts
from guards.core.poll import Poll
from guards.core.run_state import RunState

MAX_LOST_MACHINES = 1
"""How many new machines in a row may fail or be deleted before the pool is considered stuck in a replacement loop.

Beyond this number, creating another machine no longer counts as rollout progress.
"""


def note_attempts(poll: Poll) -> RunState:
    """Count the machines that each pool has created since its rollout last advanced, to detect a replacement loop.

    This must run before `note_milestones`. That function records every machine as seen, after which none would look
    new.
    """
    attempts = {pool.uid: _updated_attempts(poll, pool) for pool in poll.snapshot.pools}
    return replace(poll.run_state, attempts_by_pool=attempts)


def count_lost_machines(poll: Poll, pool: Pool) -> int:
    """Count the new machines that failed since the pool's rollout last made progress.

    Every machine created in that period counts as failed, unless it is still starting.
    """
    attempts = poll.run_state.attempts_by_pool.get(pool.uid)
    if attempts is None:
        return 0
    return max(0, attempts.created_machine_count - _count_starting(poll, pool))


def is_replacement_loop(milestone: Milestone, lost_machines: int) -> bool:
    """Return whether the pool is in a replacement loop, so that yet another machine is no progress.

    That is the case once more than `MAX_LOST_MACHINES` new machines in a row have failed. One more failure is allowed
    if `milestone` shows that the latest machine became Ready.
    """
    limit = MAX_LOST_MACHINES
    if milestone.stage is LifecycleStage.READY:
        limit += 1
    return lost_machines > limit


def count_backlog(poll: Poll, pool: Pool) -> int:
    """Return how much work the pool's rollout has left.

    This is the sum of two counts: outdated machines that are not being deleted yet, and replicas that lack a Ready,
    up-to-date machine.
    """
    living = _living_machines(poll, pool)
    outdated_count = sum(bool(machine.outdated_reasons) for machine in living)
    up_to_date = [machine for machine in living if not (machine.outdated_reasons or machine.in_place_update_message)]
    ready_count = sum(machine.ready_status is Ready.TRUE for machine in up_to_date)
    return outdated_count + max(0, pool.replicas - ready_count)


def _updated_attempts(poll: Poll, pool: Pool) -> ReplacementAttempts:
    """Add the pool's new machines to its count. The count starts over if the spec changes or the backlog shrinks."""
    previous = poll.run_state.attempts_by_pool.get(pool.uid)
    backlog = count_backlog(poll, pool)

    # `rollout.after` starts a rollout with a new MachineSet and no new generation.
    current_sets = [machine_set.name for machine_set in pool.machine_sets if not machine_set.is_outdated]
    revision = "/".join([str(pool.generation), *current_sets])
    if previous is None or previous.revision != revision or backlog < previous.smallest_backlog:
        return ReplacementAttempts(
            revision=revision, smallest_backlog=backlog, created_machine_count=_count_starting(poll, pool)
        )

    new_machines = [machine for machine in _living_machines(poll, pool) if machine.uid not in poll.run_state.milestones]
    # The Lease stores no milestones for Ready machines, so at a pod's first poll they only appear to be new.
    if poll.run_state.last_polled_at is None:
        new_machines = [machine for machine in new_machines if machine.ready_status is not Ready.TRUE]
    return replace(previous, created_machine_count=previous.created_machine_count + len(new_machines))


def _count_starting(poll: Poll, pool: Pool) -> int:
    """Count the pool's machines that have never been seen Ready."""
    count = 0
    for machine in _living_machines(poll, pool):
        milestone = poll.run_state.milestones.get(machine.uid)
        was_ready = milestone is not None and milestone.was_ready
        if machine.ready_status is not Ready.TRUE and not was_ready:
            count += 1
    return count


def _living_machines(poll: Poll, pool: Pool) -> list[Machine]:
    return [machine for machine in poll.snapshot.machines_in_pool(pool) if machine.deleting_since is None]
