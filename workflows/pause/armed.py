"""`watch --arm-brake`: pause the rollout automatically when too many machines are unavailable.

It acts only on current data, never on a violation inferred from stale Node status.
"""

from collections.abc import Callable

from guards.core.gate.machines.accounting import is_pool_held
from guards.core.gate.machines.pauses import pools_not_fully_paused
from guards.core.model import Pool
from guards.core.poll import Poll, is_state_unknown
from guards.core.rollout.rules.budget import check_budget
from guards.core.rollout.rules.counts import BudgetCounts, count_budgets
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.kube.ports import ManagementCluster
from guards.parameters import Scope
from workflows.live.situation import Situation
from workflows.pause.pause import pause_pools


def make_auto_pause_callback(
    cluster: ManagementCluster, report: Callable[[str], object]
) -> Callable[[Situation], None]:
    """Return a callback, to call after each poll, that pauses the pools whose unavailability budget is exceeded.

    It skips the first poll, whose violation may be transient.
    """
    is_first_poll = True
    previous_lines: set[str] = set()

    def after_poll(situation: Situation) -> None:
        nonlocal is_first_poll, previous_lines
        if is_first_poll:
            is_first_poll = False
            return

        progress: list[str] = []
        pools = find_pools_to_pause(situation.poll)
        failures = pause_pools(cluster, situation.poll.snapshot, pools, progress.append)
        for line in progress + failures:
            if line not in previous_lines:  # a failed write is retried at every poll
                report(line)
        previous_lines = {*progress, *failures}

    return after_poll


def find_pools_to_pause(poll: Poll) -> tuple[Pool, ...]:
    """Return the pools to pause because more machines are unavailable than the budget allows.

    These are the pools that are rolling out and count against the exceeded budget. A pool is left out if the gate
    already blocks its removals.
    """
    snapshot = poll.snapshot
    has_clock_jumped = poll.run_state.clock.clock_unstable_since is not None
    if is_cluster_unreachable(snapshot) or has_clock_jumped:
        return ()  # the machines' conditions cannot be trusted
    if snapshot.cluster.deleting:
        return ()  # all machines are meant to go, and a pause would block the deletion

    exceeded_scopes: set[Scope] = set()
    for counts in count_budgets(poll):
        if _is_certainly_exceeded(counts, poll):
            exceeded_scopes.update(_scopes_of_budget(counts, poll))

    pools = []
    for pool in pools_not_fully_paused(snapshot):
        if pool.scope in exceeded_scopes and not is_pool_held(snapshot, pool):
            pools.append(pool)
    return tuple(pools)


def _is_certainly_exceeded(counts: BudgetCounts, poll: Poll) -> bool:
    """Return whether more machines are down than the budget allows.

    False if any of them has a stale or missing Node status.
    """
    if not any(check_budget(counts, poll)):
        return False
    down_machines = (*counts.not_ready_machines, *counts.deleting_machines)
    return not any(is_state_unknown(machine) for machine in down_machines)


def _scopes_of_budget(counts: BudgetCounts, poll: Poll) -> tuple[Scope, ...]:
    """Return the scopes that share this budget: one scope, or all of them for a cluster-wide budget."""
    if counts.label == "cluster":
        return tuple(poll.scopes)
    return tuple(scope for scope in poll.scopes if str(scope) == counts.label)
