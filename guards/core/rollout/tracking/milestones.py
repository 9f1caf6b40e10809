"""Track how far each machine has come, and when the control plane and the workers each last made progress.

A machine passes through lifecycle stages, such as "has a Node". Its `Milestone` records the furthest stage so far and
when it got there. Reaching a later stage is progress, and restarts the step's timeout. A milestone never goes back, so
a flapping machine cannot keep a run alive.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime

from guards.core.model import Machine, Pool, Ready
from guards.core.observations import LifecycleStage, Milestone, Progress
from guards.core.poll import Poll
from guards.core.rollout.tracking.pools import is_replacing
from guards.core.rollout.tracking.retries import count_backlog, count_lost_machines, is_replacement_loop
from guards.core.run_state import RunState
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


def _describe_progress(poll: Poll, milestones: Mapping[str, Milestone], scope: Scope) -> str:
    """Describe the progress that the machines of `scope` have made since the last poll. Empty if there is none.

    Replacing the same replica over and over is not progress. Neither is adding a machine to another pool, as an
    autoscaler does. Counting such events would keep a stalled rollout from ever timing out.
    """
    if milestones == poll.run_state.milestones:
        return ""

    pools = poll.snapshot.pools_in_scope(scope)
    lost_machines_by_pool = {pool.name: count_lost_machines(poll, pool) for pool in pools}
    uninvolved_pools = _uninvolved_pool_names(poll, pools)
    descriptions = []
    for milestone, description in _events_since_last_poll(poll, milestones):
        if milestone.scope is not scope or milestone.pool_name in uninvolved_pools:
            continue
        if not is_replacement_loop(milestone, lost_machines_by_pool.get(milestone.pool_name, 0)):
            descriptions.append(description)
    return join_truncated(descriptions, MAX_NAMED_EVENTS)


def _uninvolved_pool_names(poll: Poll, pools: Sequence[Pool]) -> set[str]:
    """Return the pools that replace no machines, as long as another pool has replacements left to finish."""
    replacing_pools = [pool for pool in pools if is_replacing(poll, pool)]
    if any(count_backlog(poll, pool) for pool in replacing_pools):
        return {pool.name for pool in pools if pool not in replacing_pools}
    return set()


def _events_since_last_poll(poll: Poll, milestones: Mapping[str, Milestone]) -> Iterator[tuple[Milestone, str]]:
    """Yield a milestone and its description for each machine that has vanished or reached a later stage."""
    previous = poll.run_state.milestones
    for uid, milestone in previous.items():
        if uid not in milestones:  # a deletion, whatever stage the machine was last seen in
            yield replace(milestone, stage=LifecycleStage.DELETING), f"{milestone.machine_name} is gone"
    for uid, milestone in milestones.items():
        if _has_advanced(poll, previous.get(uid), milestone):
            yield milestone, f"{milestone.machine_name} {milestone.stage}"


def _has_advanced(poll: Poll, before: Milestone | None, after: Milestone) -> bool:
    if before is not None:
        return after.stage > before.stage
    if poll.run_state.last_polled_at is None:
        # This is the pod's first poll. A Ready machine without a saved stage may have been Ready all along.
        return after.stage != LifecycleStage.READY
    return True
