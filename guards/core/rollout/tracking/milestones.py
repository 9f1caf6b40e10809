"""Track how far each machine has come, and when the control plane and the workers each last made progress.

A machine passes through lifecycle stages, such as "has a Node". Its `Milestone` records the furthest stage so far (in
the field `rank`) and when it got there. Reaching a later stage is progress, and restarts the step's timeout. A
milestone never goes back, so a flapping machine cannot keep a run alive.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import datetime

from guards.core.model import Machine, Ready
from guards.core.poll import Poll
from guards.core.rollout.tracking.pools import is_replacing
from guards.core.rollout.tracking.retries import count_backlog, count_lost_machines, is_replacement_loop
from guards.core.run_state import LifecycleStage, Milestone, Progress, RunState
from guards.core.wording import join_truncated
from guards.parameters import SCOPES, Scope

MAX_NAMED_EVENTS = 8
"""How many events a progress message names. The rest are only counted."""


def lifecycle_stage_of(machine: Machine) -> LifecycleStage:
    """Return the lifecycle stage that the machine is in."""
    if machine.deleting_since is not None:
        return LifecycleStage.DELETING
    if machine.ready_status is Ready.TRUE:
        return LifecycleStage.READY
    if machine.node_name:
        return LifecycleStage.HAS_A_NODE
    if machine.infrastructure_ready:
        return LifecycleStage.INFRASTRUCTURE_READY
    return LifecycleStage.CREATED


def note_milestones(poll: Poll) -> RunState:
    """Return the run state, updated with the furthest lifecycle stage of each machine, such as Ready.

    Also record when the control plane and the workers each last made progress.
    """
    run_state = poll.run_state
    milestones = {}
    for machine in poll.snapshot.machines:
        previous = run_state.milestones.get(machine.uid)
        milestones[machine.uid] = _furthest_milestone(previous, machine, poll.now)

    progress = dict(run_state.last_progress_by_scope)
    for scope in SCOPES:
        if scope not in progress:
            progress[scope] = Progress(run_state.started_at, "the run began")
        elif description := _describe_progress(poll, milestones, scope):
            progress[scope] = Progress(poll.now, description)
    return replace(run_state, milestones=milestones, last_progress_by_scope=progress)


def _furthest_milestone(before: Milestone | None, machine: Machine, now: datetime) -> Milestone:
    reached = lifecycle_stage_of(machine)
    if before is not None and before.stage >= reached:
        return before
    return Milestone(
        machine_name=machine.name, scope=machine.scope, stage=reached, reached_at=now, pool_name=machine.pool
    )


def _progress_filter(poll: Poll, scope: Scope) -> Callable[[Milestone], bool]:
    """Return a function that tests whether an event, such as a machine getting its Node, counts as rollout progress.

    Replacing the same replica over and over is not progress. Neither is adding a machine to another pool, as an
    autoscaler does. Counting such events would keep a stalled rollout from ever timing out.
    """
    pools = poll.snapshot.pools_in_scope(scope)
    failed_successor_counts = {pool.name: count_lost_machines(poll, pool) for pool in pools}
    rolling = [pool for pool in pools if is_replacing(poll, pool)]
    # While a rolling pool has a backlog (outdated machines, or too few Ready ones), only the rolling pools count.
    uninvolved_pools = set()
    if any(count_backlog(poll, pool) for pool in rolling):
        uninvolved_pools = {pool.name for pool in pools if pool not in rolling}

    def is_progress(milestone: Milestone) -> bool:
        if milestone.pool_name in uninvolved_pools:
            return False
        return not is_replacement_loop(milestone, failed_successor_counts.get(milestone.pool_name, 0))

    return is_progress


def _describe_progress(poll: Poll, after: Mapping[str, Milestone], scope: Scope) -> str:
    """Describe the stages that the machines of `scope` have reached since the last poll. Empty if there are none.

    Each stage is reported once, even if the machine flaps. The first poll after a pod restart skips Ready machines that
    have no saved stage, because they may have been Ready all along.
    """
    before = poll.run_state.milestones
    if after == before:
        return ""

    is_first_poll = poll.run_state.last_polled_at is None
    is_progress = _progress_filter(poll, scope)
    events = []
    for uid, milestone in before.items():
        is_gone = milestone.scope is scope and uid not in after
        # A machine can vanish between two polls. Judge that as a deletion, whatever stage it was last seen in.
        if is_gone and is_progress(replace(milestone, stage=LifecycleStage.DELETING)):
            events.append(f"{milestone.machine_name} is gone")

    for uid, milestone in after.items():
        if uid in before:
            has_advanced = milestone.stage > before[uid].stage
        else:
            may_have_been_ready = is_first_poll and milestone.stage == LifecycleStage.READY
            has_advanced = not may_have_been_ready
        if milestone.scope is scope and has_advanced and is_progress(milestone):
            events.append(f"{milestone.machine_name} {milestone.stage}")
    return join_truncated(events, MAX_NAMED_EVENTS)
