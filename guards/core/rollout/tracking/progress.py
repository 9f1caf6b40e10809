"""Track when the control plane and the workers each last made progress, and decide whether the rollout has stalled.

A machine passes through lifecycle stages, such as "has a Node". Its `Milestone` records the furthest stage so far and
when it got there. Reaching a later stage is progress. A milestone never goes back, so a flapping machine cannot keep a
run alive.

Neither can a *replacement loop*: a broken image never boots, so a MachineHealthCheck deletes each new machine and
Cluster API creates another. `note_attempts` counts each pool's new machines, and `count_lost_machines` derives how many
of them have failed.

The time since the last progress has two limits. After `stuckAfter`, the operator is notified and the run continues
(`last_progress_if_stalled`). After the step's timeout, the run fails (`progress_and_timeout`). Both allow for two
normal reasons why nothing happens. The workers may be waiting for the control plane, or the reverse, so progress in an
*awaited* scope counts too. And a new machine may have to stay Ready for a *settle time*, such as `minReadySeconds`,
which is added to the limit.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.advice.diagnoses.unused_permits import controller_may_retry
from guards.core.gate.machines.health import DOWN_AFTER, ready_condition_age
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.replacements.records import open_replacements
from guards.core.model import Machine, Pool
from guards.core.observations import LifecycleStage, Milestone, Progress, ReplacementAttempts
from guards.core.poll import UPDATE_SETTLE_TIME, Poll, is_ready, timestamp_age
from guards.core.rollout.tracking.pools import is_replacing
from guards.core.run_state import RunState
from guards.core.wording.phrases import join_truncated
from guards.parameters import SCOPES, BudgetScope, Scope
from guards.shared.values import Ready

_MAX_NAMED_EVENTS = 8  # in a progress message; the rest are only counted

MAX_LOST_MACHINES = 1
"""How many new machines in a row may fail or be deleted before creating another no longer counts as progress."""


def note_milestones(poll: Poll) -> RunState:
    """Record each machine's furthest lifecycle stage, and when each scope last made progress."""
    run_state = poll.run_state
    milestones = {}
    for machine in poll.snapshot.machines:
        previous = run_state.progress.milestones.get(machine.uid)
        milestones[machine.uid] = _furthest_milestone(previous, machine, poll.now)

    progress = dict(run_state.progress.last_progress_by_scope)
    for scope in SCOPES:
        if scope not in progress:
            progress[scope] = Progress(run_state.started_at, "the run began")
        elif description := _describe_progress(poll, milestones, scope):
            progress[scope] = Progress(poll.now, description)
    return replace(
        run_state, progress=replace(run_state.progress, milestones=milestones, last_progress_by_scope=progress)
    )


def _furthest_milestone(before: Milestone | None, machine: Machine, now: datetime) -> Milestone:
    reached = lifecycle_stage_of(machine)
    if before is not None and before.stage >= reached:
        return before
    return Milestone(
        machine_name=machine.name, scope=machine.scope, stage=reached, reached_at=now, pool_name=machine.pool
    )


def lifecycle_stage_of(machine: Machine) -> LifecycleStage:
    if machine.deleting_since is not None:
        return LifecycleStage.DELETING
    if machine.ready_status is Ready.TRUE:
        return LifecycleStage.READY
    if machine.node_name:
        return LifecycleStage.HAS_A_NODE
    if machine.infrastructure_ready:
        return LifecycleStage.INFRASTRUCTURE_READY
    return LifecycleStage.CREATED


def _describe_progress(poll: Poll, milestones: Mapping[str, Milestone], scope: Scope) -> str:
    """Describe the progress that the machines of `scope` have made since the last poll. Empty if there is none.

    Replacing the same replica over and over is not progress. Neither is adding a machine to another pool, as an
    autoscaler does. Counting such events would keep a stalled rollout from ever timing out.
    """
    if milestones == poll.run_state.progress.milestones:
        return ""

    pools = poll.snapshot.pools_in_scope(scope)
    lost_machines_by_pool = {pool.name: count_lost_machines(poll, pool) for pool in pools}
    uninvolved_pools = _uninvolved_pool_names(poll, pools)
    descriptions = []
    for milestone, description in _events_since_last_poll(poll, milestones):
        if milestone.scope is not scope or milestone.pool_name in uninvolved_pools:
            continue
        if not _is_replacement_loop(milestone, lost_machines_by_pool.get(milestone.pool_name, 0)):
            descriptions.append(description)
    return join_truncated(descriptions, _MAX_NAMED_EVENTS)


def _uninvolved_pool_names(poll: Poll, pools: Sequence[Pool]) -> set[str]:
    """Return the pools that replace no machines, as long as another pool has replacements left to finish."""
    replacing_pools = [pool for pool in pools if is_replacing(poll, pool)]
    if any(_count_backlog(poll, pool) for pool in replacing_pools):
        return {pool.name for pool in pools if pool not in replacing_pools}
    return set()


def _events_since_last_poll(poll: Poll, milestones: Mapping[str, Milestone]) -> Iterator[tuple[Milestone, str]]:
    """Yield a milestone and its description for each machine that has vanished or reached a later stage."""
    previous = poll.run_state.progress.milestones
    for uid, milestone in previous.items():
        if uid not in milestones:  # a deletion, whatever stage the machine was last seen in
            yield replace(milestone, stage=LifecycleStage.DELETING), f"{milestone.machine_name} is gone"
    for uid, milestone in milestones.items():
        if _has_advanced(poll, previous.get(uid), milestone):
            yield milestone, f"{milestone.machine_name} {milestone.stage}"


def _has_advanced(poll: Poll, before: Milestone | None, after: Milestone) -> bool:
    if before is not None:
        return after.stage > before.stage
    if poll.run_state.polls.last_polled_at is None:
        # This is the pod's first poll. A Ready machine without a saved stage may have been Ready all along.
        return after.stage != LifecycleStage.READY
    return True


def note_attempts(poll: Poll) -> RunState:
    """Count the machines that each pool has created since its rollout last advanced, to detect a replacement loop.

    This must run before `note_milestones`, after which no machine would look new.
    """
    attempts = {pool.uid: _updated_attempts(poll, pool) for pool in poll.snapshot.pools}
    return replace(poll.run_state, progress=replace(poll.run_state.progress, attempts_by_pool=attempts))


def count_lost_machines(poll: Poll, pool: Pool) -> int:
    """Count the machines that were created since the pool's rollout last advanced, and are not still starting."""
    attempts = poll.run_state.progress.attempts_by_pool.get(pool.uid)
    if attempts is None:
        return 0
    return max(0, attempts.created_machine_count - _count_starting(poll, pool))


def _is_replacement_loop(milestone: Milestone, lost_machines: int) -> bool:
    """Return whether yet another machine is no progress. One more failure is allowed if the latest became Ready."""
    limit = MAX_LOST_MACHINES
    if milestone.stage is LifecycleStage.READY:
        limit += 1
    return lost_machines > limit


def _count_backlog(poll: Poll, pool: Pool) -> int:
    """Count the outdated machines that are not being deleted, plus the replicas without a Ready, up-to-date machine."""
    outdated_count = 0
    ready_count = 0
    for machine in _living_machines(poll, pool):
        if machine.outdated_reasons:
            outdated_count += 1
        elif machine.ready_status is Ready.TRUE and not machine.in_place_update_message:
            ready_count += 1
    return outdated_count + max(0, pool.replicas - ready_count)


def _updated_attempts(poll: Poll, pool: Pool) -> ReplacementAttempts:
    """Add the pool's new machines to its count. The count starts over if the spec changes or the backlog shrinks."""
    previous = poll.run_state.progress.attempts_by_pool.get(pool.uid)
    backlog = _count_backlog(poll, pool)

    # `rollout.after` starts a rollout with a new MachineSet and no new generation.
    current_sets = [machine_set.name for machine_set in pool.machine_sets if not machine_set.is_outdated]
    revision = "/".join([str(pool.generation), *current_sets])
    if previous is None or previous.revision != revision or backlog < previous.smallest_backlog:
        return ReplacementAttempts(
            revision=revision, smallest_backlog=backlog, created_machine_count=_count_starting(poll, pool)
        )

    new_machines = [
        machine for machine in _living_machines(poll, pool) if machine.uid not in poll.run_state.progress.milestones
    ]
    # The Lease stores no milestones for Ready machines, so at a pod's first poll they only appear to be new.
    if poll.run_state.polls.last_polled_at is None:
        new_machines = [machine for machine in new_machines if machine.ready_status is not Ready.TRUE]
    return replace(previous, created_machine_count=previous.created_machine_count + len(new_machines))


def _count_starting(poll: Poll, pool: Pool) -> int:
    """Count the pool's machines that have never been seen Ready."""
    count = 0
    for machine in _living_machines(poll, pool):
        milestone = poll.run_state.progress.milestones.get(machine.uid)
        was_ready = milestone is not None and milestone.was_ready
        if machine.ready_status is not Ready.TRUE and not was_ready:
            count += 1
    return count


def _living_machines(poll: Poll, pool: Pool) -> list[Machine]:
    return exclude_deleting(poll.snapshot.machines_in_pool(pool))


def last_progress_if_stalled(poll: Poll, scope: Scope) -> Progress | None:
    """Return the rollout's last progress if there has been none for `stuckAfter`, or else None.

    An intentional wait is not a stall. Neither is a controller's back-off before it retries a removal.
    """
    stuck_after = poll.parameters.stuck_after
    last_progress = poll.run_state.progress.last_progress_by_scope[scope]
    if poll.now - last_progress.at < stuck_after:
        return None
    # `waiting_since` is set while the step waits only for deliberate delays, such as an approval.
    if controller_may_retry(poll) or poll.run_state.waiting.waiting_since:
        return None

    # If one machine has been down for the whole time, the rollout has stalled, whatever happens in the other scope.
    if _has_machine_down_for(poll, scope, stuck_after):
        return last_progress

    awaited_progress = _latest_awaited_progress(poll, scope)
    settle_times = _recent_settle_times(poll, scopes_to_await(poll, scope))
    extra_time = max(settle_times, default=timedelta(0))
    if poll.now - awaited_progress.at < stuck_after + extra_time:
        return None
    return awaited_progress


def _has_machine_down_for(poll: Poll, scope: Scope, duration: timedelta) -> bool:
    for machine in poll.snapshot.machines_in_scope(scope):
        is_down = machine.deleting_since is not None or not is_ready(machine)
        # `ready_since` is the last change of the Ready condition, so here it is when the machine stopped being Ready.
        down_since = machine.deleting_since or machine.ready_since or machine.created_at
        if is_down and timestamp_age(down_since, poll) >= duration:
            return True
    return False


def progress_and_timeout(poll: Poll, scope: Scope) -> tuple[Progress, timedelta]:
    """Return the latest progress of `scope` or of what it waits for, and how long the step may go without more."""
    scopes = scopes_to_await(poll, scope)
    pools = [pool for pool in poll.snapshot.pools if pool.scope in scopes]
    settle_time = max((_settle_time(poll, pool) for pool in pools), default=timedelta(0))
    timeout = poll.progress_timeout(scope) + settle_time + _extra_time_for_repair(poll)
    return _latest_awaited_progress(poll, scope), timeout


def _extra_time_for_repair(poll: Poll) -> timedelta:
    """Return the time to add to the rollout's timeout if an outdated machine has just failed, else zero.

    A failed machine gets its permit only after `repairAfter`, and the run must not time out before then.
    """
    if not poll.parameters.enforce:
        return timedelta(0)
    repair_after = poll.parameters.repair_after
    for machine in exclude_deleting(poll.machines):
        has_failed = bool(machine.node_name) and machine.node_ready_status is not Ready.TRUE
        is_to_go = machine.outdated_reasons or machine.name == poll.parameters.replace_machine
        if not is_to_go or not has_failed:
            continue
        if ready_condition_age(machine, poll) < repair_after + DOWN_AFTER:
            return repair_after
    return timedelta(0)


def _settle_time(poll: Poll, pool: Pool) -> timedelta:
    """Return how long a machine of the pool must be Ready before the rollout continues."""
    if (
        pool.scope in poll.run_state.updates.in_place_update_scopes
    ):  # a machine may still reboot after an in-place update
        return max(pool.min_ready_duration, UPDATE_SETTLE_TIME)
    return pool.min_ready_duration


def _latest_awaited_progress(poll: Poll, scope: Scope) -> Progress:
    """Return the latest progress of `scope`, or of any scope that it waits for."""
    scopes = (scope, *scopes_to_await(poll, scope))
    events = [poll.run_state.progress.last_progress_by_scope[awaited_scope] for awaited_scope in scopes]
    return max(events, key=lambda progress: progress.at)


def scopes_to_await(poll: Poll, scope: Scope) -> tuple[Scope, ...]:
    """Return the scopes (control plane, workers) that the rollout of `scope` may have to wait for, including itself.

    Workers always wait for the control plane. With the gate, the control plane waits for the workers if they share an
    unavailability budget, or if a worker is still being replaced. The result may include a scope that this run does not
    roll out.
    """
    for replacement in open_replacements(poll):
        if replacement.scope is Scope.WORKERS and replacement.removal_started_at:
            return SCOPES
    if poll.parameters.enforce and poll.parameters.budget_scope is BudgetScope.CLUSTER:
        return SCOPES
    return SCOPES[: SCOPES.index(scope) + 1]  # `SCOPES` is in rollout order


def _recent_settle_times(poll: Poll, scopes: tuple[Scope, ...]) -> Iterator[timedelta]:
    """Yield the extra time that each pool gets before its rollout is reported as stalled.

    It is the pool's delay between Ready and available, such as `minReadySeconds`. A pool gets it only if one of its
    machines is still in that delay, or left it less than `stuckAfter` ago.
    """
    for pool in poll.snapshot.pools:
        settle_time = _settle_time(poll, pool)
        if pool.scope not in scopes or not settle_time:
            continue
        ready = [machine for machine in poll.snapshot.machines_in_pool(pool) if is_ready(machine)]
        max_ready_age = settle_time + poll.parameters.stuck_after
        if any(machine.ready_since and timestamp_age(machine.ready_since, poll) < max_ready_age for machine in ready):
            yield settle_time
