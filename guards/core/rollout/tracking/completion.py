"""Describe what a run still has to do, and confirm that it is done once nothing has been left for several polls.

An ordinary run must finish the rollout of every pool in its scope. A repair run may end while outdated machines remain.

A pool is finished when there is no reason such as "2 machines of 3" or "1 not Ready (worker-a: no node yet)". The
reasons come from the Machines, MachineSets and TalosConfigs themselves, because a pool's status counters can lag behind
a change of its spec. `is_outdated` asks a narrower question: a pool whose last new machine is still booting is
unfinished, but not outdated.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from itertools import chain

from guards.core.gate.conditions.health_checks import health_check_removal
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.machines.damage import damaged_uids, machines_in_transition
from guards.core.gate.machines.health import due_machines
from guards.core.gate.machines.named import named_machine, named_pool
from guards.core.gate.machines.order import exclude_deleting, pools_in_order
from guards.core.gate.machines.outdated import outdated_machines_in, pending_topology_change
from guards.core.gate.plan import plan
from guards.core.model import Machine, Pool, Snapshot
from guards.core.poll import (
    UPDATE_SETTLE_TIME,
    Poll,
    find_available_uids,
    is_available,
    is_past_min_ready,
    is_settling_after_update,
)
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.rollout.tracking.debounce import SustainedCondition
from guards.core.wording.phrases import join_machine_names, join_truncated, names_with_verb
from guards.parameters import Scope
from guards.shared.durations import format_duration
from guards.shared.messages.text import printable
from guards.shared.runs import RunKind
from guards.shared.values import Ready

# What one status message names. The rest are only counted.
_MAX_NAMED_POOLS = 5
_MAX_NAMED_MACHINES = 4
_MAX_REASONS_LENGTH = 640  # split among the machines that it names


def describe_work_left(poll: Poll, scopes: Iterable[Scope]) -> list[str]:
    """Return what this run still has to do in `scopes`. For a repair run, that is only the repairs."""
    scopes = tuple(scopes)
    if poll.parameters.kind is RunKind.REPLACE:
        return _replacement_left(poll, scopes)
    if poll.parameters.kind is RunKind.REPAIR:
        return _repairs_left(poll, scopes)
    skipped_uids = {pool.uid for pool in poll.skipped_pools}
    pools = [pool for pool in pools_in_order(poll) if pool not in poll.unnamed_pools]
    order = sorted(pools, key=lambda pool: pool.uid in skipped_uids)
    return truncate_pool_list(describe_unfinished(poll.snapshot, scopes, order)) or _health_check_left(poll, scopes)


def _health_check_left(poll: Poll, scopes: Iterable[Scope]) -> list[str]:
    """Describe a MachineHealthCheck's deletion of a machine that is up, whose pool looks finished."""
    return [
        f"{pool}: {removal} has failed its MachineHealthCheck"
        for pool, _ in due_machines(poll.snapshot)
        if pool.scope in scopes and (removal := health_check_removal(poll, pool))
    ]


def _replacement_left(poll: Poll, scopes: Iterable[Scope]) -> list[str]:
    """Return what the named machine's pool still lacks, if it is in `scopes`."""
    pool = named_pool(poll)
    if pool is None or pool.scope not in scopes:
        return []
    if machine := named_machine(poll):
        return [f"{pool}: {machine.name} is {'being deleted' if machine.deleting_since else 'to be replaced'}"]

    machines = poll.snapshot.machines_in_pool(pool)
    if len(machines) < pool.replicas:
        return [f"{pool}: {len(machines)} machines of {pool.replicas}"]
    staying_down = damaged_uids(poll) if poll.is_repairing else frozenset()
    unsettled = [each for each in machines if not (is_available(each) and is_past_min_ready(each))]
    if awaited := [each for each in unsettled if each.uid not in staying_down]:
        return [f"{pool}: {join_machine_names(awaited)} not available"]
    return [f"{pool}: {problem}" for problem in pool.health_problems]


def _repairs_left(poll: Poll, scopes: Iterable[Scope]) -> list[str]:
    """Describe each pool in which a removal is pending, or a machine is missing, leaving or starting."""
    snapshot = poll.snapshot
    changing_machines = machines_in_transition(poll)
    queued = {pool_plan.pool.uid for pool_plan in plan(poll)}
    reasons = []
    pools = chain.from_iterable(snapshot.pools_in_scope(scope) for scope in scopes)
    for pool in _sort_stuck_first(snapshot, (pool for pool in pools if pool not in poll.unnamed_pools)):
        machines = snapshot.machines_in_pool(pool)
        lacks_machines = len(machines) + count_blocked_replicas(poll, pool) < pool.replicas
        is_changing = any(machine in machines for machine in changing_machines)
        if pool.uid in queued or lacks_machines or is_changing:
            details = ", ".join(_why_unfinished(snapshot, pool))
            # Without details, the machines look finished, but the repair does not count as over yet.
            reasons.append(f"{pool}: {details or 'stability'}")
    return reasons


def truncate_pool_list(parts: list[str]) -> list[str]:
    """Shorten a list with one entry for each pool, so that the rest of its message is not cut off."""
    if len(parts) <= _MAX_NAMED_POOLS + 1:  # "1 more pools" would take the place of the entry that it hides
        return parts
    return [*parts[:_MAX_NAMED_POOLS], f"{len(parts) - _MAX_NAMED_POOLS} more pools"]


def _finished_scopes(poll: Poll) -> Iterator[str]:
    """Yield the scopes whose machines are all confirmed up to date and available."""
    if not is_cluster_unreachable(poll.snapshot):
        for scope in poll.scopes:
            if not describe_work_left(poll, (scope,)):
                yield scope


ROLLOUT_COMPLETE = SustainedCondition("done", _finished_scopes, min_polls=3, min_duration=timedelta(seconds=30))
"""The condition for completing the control plane or the workers: all their machines are up to date and available.

It must hold for several polls in a row. Machine conditions can flap, and controllers report before they have finished.
"""


def done_since(poll: Poll, scope: Scope) -> datetime | None:
    """Return since when all machines of `scope` have been up to date and available.

    None if they are not, or if that state is too recent to be confirmed.
    """
    if any(is_settling_after_update(machine, poll) for machine in poll.snapshot.machines_in_scope(scope)):
        return None

    # A machine may still reboot after an in-place update, so that needs a longer period than the default.
    min_duration = UPDATE_SETTLE_TIME if scope in poll.run_state.updates.in_place_update_scopes else None
    return ROLLOUT_COMPLETE.confirmed_since(poll, scope, min_duration)


def describe_unfinished(snapshot: Snapshot, scopes: Iterable[Scope], order: Sequence[Pool] = ()) -> list[str]:
    """Return the reasons why the rollout of `scopes` is unfinished. Empty if it is finished.

    A scope that has no pools always counts as unfinished. `order`, if given, lists the pools that count.
    """
    scopes = tuple(scopes)
    reasons = [f"{scope}: no pool found" for scope in scopes if not snapshot.pools_in_scope(scope)]

    ordered_pools = order or snapshot.pools
    unfinished_pools = [pool for pool in ordered_pools if pool.scope in scopes and _why_unfinished(snapshot, pool)]
    for pool in _sort_stuck_first(snapshot, unfinished_pools):
        details = list(_why_unfinished(snapshot, pool))
        if blocked_reason := pool_blocked_reason(snapshot, pool):
            details.append(f"blocked: {blocked_reason}")
        reasons.append(f"{pool}: {', '.join(details)}")
    return reasons


def _why_unfinished(snapshot: Snapshot, pool: Pool) -> list[str]:
    """Return what keeps the pool's rollout from being finished. Empty if nothing does."""
    return snapshot.memoize(_reasons_by_pool)[pool.scope, pool.name]


def _reasons_by_pool(snapshot: Snapshot) -> dict[tuple[Scope, str], list[str]]:
    return {(pool.scope, pool.name): _collect_reasons(snapshot, pool) for pool in snapshot.pools}


def _collect_reasons(snapshot: Snapshot, pool: Pool) -> list[str]:
    machines = snapshot.machines_in_pool(pool)
    unsettled = _unsettled_machines(snapshot, pool)
    reasons = _describe_unavailable(unsettled)
    has_unavailable = bool(reasons)

    within_min_ready = [machine.name for machine in unsettled if is_available(machine)]
    if within_min_ready:
        min_ready = format_duration(pool.min_ready_duration)
        details = f"{join_truncated(within_min_ready)}; minReadySeconds {min_ready}"
        reasons.append(f"{len(within_min_ready)} Ready and not Available yet ({details})")
    if len(machines) != pool.replicas:
        reasons.append(f"{len(machines)} machines of {pool.replicas}")
    if outdated := outdated_machines_in(snapshot, pool):
        reasons.append(_count_and_list("outdated", [machine.name for machine in outdated]))

    if not has_unavailable:  # otherwise those machines already explain the wait
        reasons += pool.health_problems  # the failing health conditions that stop the control-plane provider
    if pending_change := pending_topology_change(snapshot, pool):
        reasons.append(pending_change)
    if pool.unknown_state_reasons:
        reasons.append(f"cannot determine whether it is up to date ({join_truncated(pool.unknown_state_reasons)})")

    # The pool's own `unfinished_reasons`, such as an old MachineSet, are reported only if there is no other reason.
    return reasons or list(pool.unfinished_reasons)


def _unsettled_machines(snapshot: Snapshot, pool: Pool) -> list[Machine]:
    """Return the pool's machines that are unavailable, or still within minReadySeconds."""
    return snapshot.memoize_for(pool, _find_unsettled_machines)


def _find_unsettled_machines(snapshot: Snapshot, pool: Pool) -> list[Machine]:
    machines = snapshot.machines_in_pool(pool)
    available_uids = find_available_uids(snapshot)
    return [machine for machine in machines if not (machine.uid in available_uids and is_past_min_ready(machine))]


def pool_blocked_reason(snapshot: Snapshot, pool: Pool) -> str:
    """Return the controller's message about why the pool's rollout is blocked, or "" if there is none.

    Also return "" if no machine is missing and at least one is unavailable: the unavailable machine already explains
    the delay.
    """
    machines = snapshot.machines_in_pool(pool)
    if not pool.blocked_reason or not _why_unfinished(snapshot, pool):
        return ""
    if len(machines) < pool.replicas or all(map(is_available, machines)):
        return pool.blocked_reason
    return ""


def _sort_stuck_first(snapshot: Snapshot, pools: Iterable[Pool]) -> list[Pool]:
    """Sort the pools that are most likely to be stuck first, because long messages are truncated.

    Pools with a missing or unavailable machine precede those that only await their turn. Among the former, the control
    plane comes first, since workers wait for it. The others follow by how long their machines have been unchanged.
    """
    in_progress = []
    queued = []
    for pool in pools:
        if len(snapshot.machines_in_pool(pool)) < pool.replicas or _unsettled_machines(snapshot, pool):
            in_progress.append(pool)
        else:
            queued.append(pool)

    if len(in_progress) > 1:  # the key goes through all machines of a pool
        in_progress.sort(key=lambda pool: (pool.scope is Scope.WORKERS, _last_machine_change_time(snapshot, pool)))
    return [*in_progress, *queued]


def _last_machine_change_time(snapshot: Snapshot, pool: Pool) -> datetime:
    machines = snapshot.machines_in_pool(pool)
    change_times = [machine.deleting_since or machine.ready_since or machine.created_at for machine in machines]
    return max(change_times, default=snapshot.server_time)


def newest_transition(snapshot: Snapshot, scopes: Iterable[Scope]) -> datetime | None:
    """Return the latest time at which a machine of the scopes was created or its Ready condition changed."""
    transition_times = []
    for scope in scopes:
        for machine in snapshot.machines_in_scope(scope):
            transition_times.append(machine.created_at)
            if machine.ready_since is not None:
                transition_times.append(machine.ready_since)
    return max(transition_times, default=None)


def _describe_unavailable(machines: list[Machine]) -> list[str]:
    """Describe those of the machines that are deleting, and then those that are not Ready."""
    deleting = []
    down = []
    for machine in machines:
        if machine.deleting_since is not None:
            deleting.append(machine)
        elif not is_available(machine):
            down.append(machine)

    descriptions = []
    if deleting:
        descriptions.append(_count_and_list("deleting", _with_reasons(deleting)))
    if down:
        descriptions.append(_count_and_list("not Ready", _with_reasons(down)))
    return descriptions


def _count_and_list(state: str, machines: list[str]) -> str:
    """Format a counted list of machines, such as `5 outdated (a, b, c, d and 1 more)`."""
    return f"{len(machines)} {state} ({join_truncated(machines, _MAX_NAMED_MACHINES)})"


def _with_reasons(machines: list[Machine]) -> list[str]:
    """Return `NAME: REASON` for each machine, or only its name if the reason is unknown."""
    length_per_machine = _MAX_REASONS_LENGTH // min(len(machines), _MAX_NAMED_MACHINES)
    descriptions = []
    for machine in machines:
        reason = printable(describe_machine_wait(machine), length_per_machine)
        descriptions.append(f"{machine.name}: {reason}".removesuffix(": "))
    return descriptions


def describe_machine_wait(machine: Machine) -> str:
    """Return what a deleting or unavailable machine waits for, mostly as Cluster API reports it. Empty if unknown."""
    if machine.deleting_since is not None:
        return machine.deletion_message
    if machine.in_place_update_message:
        return f"being updated in place, {machine.in_place_update_message}"
    if machine.is_leaving_etcd:
        return "leaving etcd"
    if machine.has_only_legacy_conditions:
        return "its conditions are those of an older Cluster API"
    if machine.is_status_stale and machine.ready_status is Ready.TRUE:
        return "its status is older than its spec"
    if machine.ready_status is Ready.TRUE and machine.unmet_condition_messages:
        return machine.unmet_condition_messages[0]

    # Otherwise report the first stage of its start that is incomplete.
    cause = f": {machine.not_ready_message}" if machine.not_ready_message else ""
    if machine.awaits_bootstrap_data:
        return f"waiting for bootstrap data{cause}"
    if not machine.infrastructure_ready:
        return f"waiting for infrastructure{cause}"
    if not machine.node_name:
        return f"no node yet: {machine.waiting_for_node_message}" if machine.waiting_for_node_message else "no node yet"
    reason = machine.ready_reason or "no Ready condition yet"
    return reason + cause


def summarize_unavailable(machines: Iterable[Machine]) -> str:
    """Name the machines that are down, or else those that are deleting, and say what the first one waits for.

    Empty if all are available.
    """
    unavailable = [machine for machine in machines if not is_available(machine)]
    down = exclude_deleting(unavailable)
    named = down or unavailable
    if not named:
        return ""

    summary = f"{names_with_verb(named)} {'not Ready' if down else 'still deleting'}"
    reason = printable(describe_machine_wait(named[0]), _MAX_REASONS_LENGTH)
    return f"{summary}; {named[0].name}: {reason}" if reason else summary
