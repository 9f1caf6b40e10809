"""Describe what a run still has to do, and confirm that it is done once nothing has been left for several polls.

An ordinary run must finish the rollout of every pool in its scope. A repair run may end while outdated machines remain.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from itertools import chain

from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.machines.damage import machines_in_transition
from guards.core.gate.machines.order import pools_in_order
from guards.core.gate.plan import plan
from guards.core.poll import UPDATE_SETTLE_TIME, Poll, is_settling_after_update
from guards.core.rollout.tracking.completion import describe_unfinished, sort_stuck_first, why_unfinished
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.rollout.tracking.debounce import SustainedCondition
from guards.parameters import Scope

MAX_NAMED_POOLS = 5


def describe_work_left(poll: Poll, scopes: Iterable[Scope]) -> list[str]:
    """Return what this run still has to do in `scopes`. For a repair run, that is only the repairs."""
    if poll.parameters.repair:
        return _repairs_left(poll, scopes)
    skipped_uids = {pool.uid for pool in poll.skipped_pools}
    order = sorted(pools_in_order(poll), key=lambda pool: pool.uid in skipped_uids)
    return truncate_pool_list(describe_unfinished(poll.snapshot, scopes, order))


def _repairs_left(poll: Poll, scopes: Iterable[Scope]) -> list[str]:
    """Describe each pool in which a removal is pending, or a machine is missing, leaving or starting."""
    snapshot = poll.snapshot
    changing_machines = machines_in_transition(poll)
    queued = {pool_plan.pool.uid for pool_plan in plan(poll)}
    reasons = []
    pools = chain.from_iterable(snapshot.pools_in_scope(scope) for scope in scopes)
    for pool in sort_stuck_first(snapshot, pools):
        machines = snapshot.machines_in_pool(pool)
        lacks_machines = len(machines) + count_blocked_replicas(poll, pool) < pool.replicas
        is_changing = any(machine in machines for machine in changing_machines)
        if pool.uid in queued or lacks_machines or is_changing:
            details = ", ".join(why_unfinished(snapshot, pool))
            # Without details, the machines look finished, but the repair does not count as over yet.
            reasons.append(f"{pool}: {details or 'stability'}")
    return reasons


def truncate_pool_list(parts: list[str]) -> list[str]:
    """Shorten a list with one entry for each pool, so that the rest of its message is not cut off."""
    if len(parts) <= MAX_NAMED_POOLS + 1:  # "1 more pools" would take the place of the entry that it hides
        return parts
    return [*parts[:MAX_NAMED_POOLS], f"{len(parts) - MAX_NAMED_POOLS} more pools"]


def _finished_scopes(poll: Poll) -> Iterator[str]:
    """Yield the scopes whose machines are all confirmed up to date and available."""
    if not is_cluster_unreachable(poll.snapshot):
        yield from (scope for scope in poll.scopes if not describe_work_left(poll, (scope,)))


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
    min_duration = UPDATE_SETTLE_TIME if scope in poll.run_state.in_place_update_scopes else None
    return ROLLOUT_COMPLETE.confirmed_since(poll, scope, min_duration)
