"""List the reasons why a pool's rollout is unfinished, such as "2 machines of 3" or "1 outdated (worker-a)".

A pool is finished when there are none. The reasons come from the Machines, MachineSets and TalosConfigs themselves,
because a pool's status counters can lag behind a change of its spec.

`is_outdated` asks a narrower question: a pool whose last new machine is still booting is unfinished, but not outdated.
"""

from collections.abc import Iterable, Sequence
from datetime import datetime

from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Machine, Pool, Snapshot
from guards.core.poll import find_available_uids, is_available, is_past_min_ready
from guards.core.rollout.tracking.machine_descriptions import count_and_list, describe_unavailable
from guards.core.wording import join_truncated
from guards.parameters import Scope
from guards.shared.durations import format_duration


def describe_unfinished(snapshot: Snapshot, scopes: Iterable[Scope], order: Sequence[Pool] = ()) -> list[str]:
    """Return the reasons why the rollout of `scopes` is unfinished. Empty if it is finished.

    A scope that has no pools always counts as unfinished. `order`, if given, lists the pools in rollout order.
    """
    scopes = tuple(scopes)
    reasons = [f"{scope}: no pool found" for scope in scopes if not snapshot.pools_in_scope(scope)]

    ordered_pools = order or snapshot.pools
    pools_in_scope = [pool for pool in ordered_pools if pool.scope in scopes]
    unfinished_pools = [pool for pool in pools_in_scope if why_unfinished(snapshot, pool)]
    for pool in sort_stuck_first(snapshot, unfinished_pools):
        details = list(why_unfinished(snapshot, pool))
        if blocked_reason := pool_blocked_reason(snapshot, pool):
            details.append(f"blocked: {blocked_reason}")
        reasons.append(f"{pool}: {', '.join(details)}")
    return reasons


def why_unfinished(snapshot: Snapshot, pool: Pool) -> list[str]:
    """Return what keeps the pool's rollout from being finished. Empty if nothing does."""
    return snapshot.memoize(_reasons_by_pool)[pool.scope, pool.name]


def _reasons_by_pool(snapshot: Snapshot) -> dict[tuple[Scope, str], list[str]]:
    return {(pool.scope, pool.name): _collect_reasons(snapshot, pool) for pool in snapshot.pools}


def _collect_reasons(snapshot: Snapshot, pool: Pool) -> list[str]:
    machines = snapshot.machines_in_pool(pool)
    unsettled = _unsettled_machines(snapshot, pool)
    reasons = describe_unavailable(unsettled)
    has_unavailable = bool(reasons)

    if within_min_ready := [machine.name for machine in unsettled if is_available(machine)]:
        min_ready = format_duration(pool.min_ready_duration)
        details = f"{join_truncated(within_min_ready)}; minReadySeconds {min_ready}"
        reasons.append(f"{len(within_min_ready)} Ready and not Available yet ({details})")
    if len(machines) != pool.replicas:
        reasons.append(f"{len(machines)} machines of {pool.replicas}")
    if outdated := outdated_machines_in(snapshot, pool):
        reasons.append(count_and_list("outdated", [machine.name for machine in outdated]))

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
    machines = snapshot.machines_in_pool(pool)
    available_uids = find_available_uids(snapshot)
    return [machine for machine in machines if not (machine.uid in available_uids and is_past_min_ready(machine))]


def pool_blocked_reason(snapshot: Snapshot, pool: Pool) -> str:
    """Return the controller's message about why the pool's rollout is blocked, or "" if there is none.

    Also return "" if no machine is missing and at least one is unavailable: the unavailable machine already explains
    the delay.
    """
    machines = snapshot.machines_in_pool(pool)
    if not pool.blocked_reason or not why_unfinished(snapshot, pool):
        return ""
    if len(machines) < pool.replicas or all(map(is_available, machines)):
        return pool.blocked_reason
    return ""


def outdated_machines_in(snapshot: Snapshot, pool: Pool) -> tuple[Machine, ...]:
    """Return the pool's outdated machines that are not deleting yet."""
    return tuple(machine for machine in exclude_deleting(snapshot.machines_in_pool(pool)) if machine.outdated_reasons)


def is_outdated(snapshot: Snapshot, pool: Pool) -> bool:
    """Return whether the pool has a pending rollout or in-place update. An unknown state counts as outdated."""
    is_updating = any(machine.in_place_update_message for machine in snapshot.machines_in_pool(pool))
    if is_updating or pool.unfinished_reasons or pool.unknown_state_reasons:
        return True
    return bool(outdated_machines_in(snapshot, pool))


def pending_topology_change(snapshot: Snapshot, pool: Pool) -> str:
    """Return why the topology controller may still change the pool; empty if it will not."""
    topology = snapshot.cluster.topology
    if pool.pending_upgrade_message:
        return pool.pending_upgrade_message
    if topology and pool.is_topology_managed:
        return topology.unapplied_reason
    return ""


def sort_stuck_first(snapshot: Snapshot, pools: Iterable[Pool]) -> list[Pool]:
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
