"""Recognize a budget violation that may pass by itself, so that preflight can wait instead of refusing the run.

Too many machines seem to be down while a pool scales up, or while several machines reboot. `lease_state` is what
earlier runs have saved, such as the sizes of the pools.
"""

from guards.core.gate.machines.accounting import is_gate_open, usable_permits
from guards.core.gate.machines.order import exclude_deleting
from guards.core.lease_state import LeaseState
from guards.core.poll import Poll, max_unavailable_in, may_be_starting
from guards.core.rollout.rules.budget import control_plane_violations
from guards.core.rollout.rules.counts import BudgetCounts, count_budgets
from guards.core.rollout.rules.down_machines import check_budget_left, may_recover
from guards.core.rollout.tracking.connectivity import (
    counts_as_down,
)
from guards.parameters import Scope


def is_explained_by_scale_up(poll: Poll, lease_state: LeaseState) -> bool:
    """Return whether every budget will be met once the machines of a scale-up have started."""
    is_growing = all(_fits_without_added_machines(counts, poll, lease_state) for counts in count_budgets(poll))
    return is_growing and not any(control_plane_violations(poll)) and not any(check_budget_left(poll))


def _fits_without_added_machines(counts: BudgetCounts, poll: Poll, lease_state: LeaseState) -> bool:
    """Return whether the unavailability budget is exceeded only because of a scale-up since the last run.

    That is the case if the budget is met once the added machines that are still starting are left out of the count.
    """
    added_count = _count_added_replicas(poll, lease_state)
    starting_count = sum(may_be_starting(machine, poll) for machine in exclude_deleting(counts.not_ready_machines))
    # In enforce mode the gate stays closed meanwhile, so it is safe to attribute all starting machines to a scale-up.
    explained_count = starting_count if poll.parameters.enforce else min(added_count, starting_count)

    excess = len(counts.not_ready_machines) - counts.max_unavailable
    return len(counts.deleting_machines) <= counts.max_unavailable and excess <= explained_count


def _count_added_replicas(poll: Poll, lease_state: LeaseState) -> int:
    """Count the replicas that the pools have gained since the last run recorded their sizes."""
    if lease_state.run_state is None:
        return 0

    added_count = 0
    for pool in poll.pools:
        if recorded_pool := lease_state.run_state.pinned_pools.get(pool.uid):
            added_count += max(0, pool.replicas - recorded_pool.replicas)
    return added_count


def is_explained_by_reboots(poll: Poll) -> bool:
    """Return whether every budget will be met if the machines that may be rebooting come back."""
    return all(_can_await_recovery(counts, poll) for counts in count_budgets(poll))


def _can_await_recovery(counts: BudgetCounts, poll: Poll) -> bool:
    """Return whether preflight can safely wait for machines to recover, instead of failing because too many are down.

    It can if they may just be rebooting, no permit is outstanding, and no more control-plane machines are down than the
    budget allows.
    """
    if not poll.parameters.enforce or usable_permits(poll):
        return False
    if any(is_gate_open(poll.snapshot, pool) for pool in poll.pools):
        return False

    recovering = [machine for machine in exclude_deleting(counts.not_ready_machines) if may_recover(machine, poll)]
    lost_count = len(counts.not_ready_machines) - len(recovering)
    members = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    members_down = sum(counts_as_down(member, poll) for member in members)
    return lost_count <= counts.max_unavailable and members_down <= max_unavailable_in(poll, Scope.CONTROL_PLANE)
