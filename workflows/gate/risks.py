"""Warn if `gate open` could take down more machines than the budget or etcd's quorum allows."""

from collections.abc import Iterator

from guards.core.gate.machines.accounting import (
    count_stable_machines,
    count_worst_case_down,
    is_gate_open,
    usable_permits,
)
from guards.core.gate.plan import plan
from guards.core.model import Pool, Ready
from guards.core.permits import Permit
from guards.core.poll import Poll
from guards.core.remediation.quorum import quorum_size
from guards.parameters import SCOPES, BudgetScope, Scope


def budget_warnings(poll: Poll, pool: Pool, targets: tuple[Permit, ...]) -> Iterator[str]:
    """Warn if the override can exceed the budget. Without `targets`, the whole pool is opened."""
    unavailable_count = _count_unavailable_after_override(poll, pool, targets)
    budget = poll.parameters.max_concurrent_unavailable
    if unavailable_count > budget:
        cause = f"{unavailable_count} machines may be unavailable at once and the budget is {budget}"
        yield f"{cause}; a run fails on that [budget]"


def _count_unavailable_after_override(poll: Poll, pool: Pool, targets: tuple[Permit, ...]) -> int:
    scopes = SCOPES if poll.parameters.budget_scope is BudgetScope.CLUSTER else (pool.scope,)
    open_pools = _open_pools(poll, being_opened=None if targets else pool)

    unavailable_count = 0
    for peer in poll.pools:
        if peer.scope in scopes:
            down_count = count_worst_case_down(poll, peer, targets)
            if peer in open_pools:
                down_count = max(down_count, 1)  # an open pool can take a machine at any time
            unavailable_count += down_count
    return unavailable_count


def _open_pools(poll: Poll, being_opened: Pool | None) -> list[Pool]:
    pending_pools = [turn.pool for turn in plan(poll)]
    return [pool for pool in pending_pools if pool is being_opened or is_gate_open(poll.snapshot, pool)]


def quorum_risks(poll: Poll, pool: Pool, targets: tuple[Permit, ...]) -> Iterator[str]:
    """Yield each reason why removing `targets` could cost etcd its quorum."""
    if pool.scope is not Scope.CONTROL_PLANE:
        return

    members = max(pool.replicas, len(poll.snapshot.machines_in_pool(pool)))
    permits_afterwards = (*usable_permits(poll), *targets)
    available = count_stable_machines(poll, pool, permits_afterwards)
    needed = quorum_size(members)
    if available < needed:
        yield f"only {available} of {members} control-plane machines would stay available, and etcd needs {needed}"
    if not pool.etcd_healthy:
        yield "the provider does not report etcd as healthy"
    if poll.snapshot.cluster.remote_connection_status is not Ready.TRUE:
        yield "the workload cluster is unreachable, so machine health is unknown"
