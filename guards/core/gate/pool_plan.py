"""Decide which of one pool's pending removals are allowed, given the plans of the pools ahead of it in the queue.

A hold is a rule against a removal, such as an exhausted budget. A wait is a deliberate delay, such as an approval.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from guards.core.gate.conditions.removal_preconditions import precondition_holds, precondition_waits
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.holds import find_holds
from guards.core.gate.holds.request import PermitRequest
from guards.core.gate.machines.removals import Removal
from guards.core.gate.machines.requests import predict_scale_downs
from guards.core.gate.machines.versions import awaits_topology_version
from guards.core.gate.machines.worst_case import count_worst_case_down
from guards.core.gate.waits import find_waits
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.verdict import Finding, Wait
from guards.shared.rules import look_up_rule


@dataclass(frozen=True, slots=True)
class PoolGatePlan:
    """The gate's plan for one pool.

    It lists the pending machine removals, the ones that are allowed now, and why the rest must wait.
    """

    pool: Pool
    removals: tuple[Removal, ...]
    allowed_removals: tuple[Removal, ...]
    blocking_finding: Finding | None
    """The pool's first hold, or else its first wait in the form of a finding. None if all removals are allowed."""
    waits: tuple[Wait, ...] = ()
    """The deliberate delays, such as a soak time or an approval, of removals that would otherwise be allowed."""

    @property
    def ends_run(self) -> bool:
        """Return whether the hold ends the run."""
        if self.blocking_finding is None:
            return False
        return look_up_rule(self.blocking_finding.rule).ends_run and not self.waits


def plan_pool(
    poll: Poll, pool: Pool, removals: tuple[Removal, ...], plans_ahead: Sequence[PoolGatePlan]
) -> PoolGatePlan:
    """Allow each removal that has neither a hold nor a wait, and collect the reasons against the others.

    Each removal falls into one of three cases:

    1. It has no hold. It is allowed, unless it has a wait.
    2. Its hold only waits for a controller to catch up, but a precondition has failed. If the new template is missing,
       for example, the controller never catches up, so the operator is told about the template instead.
    3. It has any other hold, which is reported as it is.
    """
    allowed: list[Removal] = []
    pool_holds: list[Finding] = []
    pool_waits: list[Wait] = []
    for removal in removals:
        request = build_request(poll, pool, removal, plans_ahead, allowed)
        hold = next(find_holds(request), None)
        if hold is None:
            # Waits come second, so that no hook runs and nobody is asked to approve for a removal that is held.
            removal_waits = find_waits(poll, pool, removal)
            pool_waits += removal_waits
            if not removal_waits:
                allowed.append(removal)
        elif failed_preconditions := _find_underlying_failures(hold, poll, pool, removal):
            # The hold is only a symptom, so report its cause. The run waits for a fix, unless that needs a commit.
            failure_needing_commit = next(precondition_holds(poll, pool, removal), None)
            if failure_needing_commit:
                pool_holds.append(failure_needing_commit)
            else:
                pool_waits += failed_preconditions
        else:
            pool_holds.append(hold)
            if _stops_the_controller(poll, pool, removal, hold):
                break

    # If one removal needs a suspension, allow no other in this pool. The controller may try the waiting removal first
    # and leave the other permit unused, and a run cannot suspend while it has an unused permit.
    if any(wait.suspends for wait in pool_waits):
        allowed = []
    first_reason = _first_reason(pool_holds, pool_waits)
    return PoolGatePlan(
        pool,
        removals,
        allowed_removals=tuple(allowed),
        blocking_finding=first_reason,
        waits=tuple(pool_waits),
    )


def build_request(
    poll: Poll,
    pool: Pool,
    removal: Removal,
    plans_ahead: Sequence[PoolGatePlan],
    allowed_in_pool: Sequence[Removal] = (),
) -> PermitRequest:
    """Return the input of the holds: the removal, and what is ahead of it in the queue."""
    pools_ahead = []
    allowed_ahead = []
    for pool_plan in plans_ahead:
        # A pool that cannot roll yet must not keep the later ones waiting.
        if pool_plan.pool not in poll.skipped_pools and not awaits_topology_version(poll.snapshot, pool_plan.pool):
            pools_ahead.append(pool_plan.pool)
        allowed_ahead += [(pool_plan.pool, allowed) for allowed in pool_plan.allowed_removals]
    allowed_ahead += [(pool, allowed) for allowed in allowed_in_pool]
    return PermitRequest(
        poll,
        pool,
        removal,
        pools_ahead=tuple(pools_ahead),
        allowed_removals_ahead=tuple(allowed_ahead),
    )


def _find_underlying_failures(hold: Finding, poll: Poll, pool: Pool, removal: Removal) -> list[Wait]:
    """Return the failed preconditions that may explain why a machine removal is blocked.

    For example, a missing template blocks the removal forever, because the pool's controller creates no MachineSet and
    updates no status. Return an empty list while any machine is being replaced.
    """
    if not look_up_rule(hold.rule).awaits_controllers or is_any_unavailable(poll):
        return []
    # The wait for a precondition is urgent if it has failed, and not if its result is merely unknown.
    failed = (wait for wait in precondition_waits(poll, pool, removal) if wait.urgent)
    return [replace(wait, pool=pool.reference, delayed_machines_text=removal.key) for wait in failed]


def _stops_the_controller(poll: Poll, pool: Pool, removal: Removal, hold: Finding) -> bool:
    """Return whether the controller will attempt this removal, and the run will never permit it.

    The controller stops at the rejected write, so it would not use a permit for a later removal.
    """
    if not look_up_rule(hold.rule).ends_run:
        return False
    return removal.permit.uid in predict_scale_downs(poll.snapshot, pool)


def _first_reason(pool_holds: Sequence[Finding], pool_waits: Sequence[Wait]) -> Finding | None:
    """Return the first hold, or else the first wait as a finding. None if there is neither."""
    if pool_holds:
        return pool_holds[0]
    if pool_waits:
        wait = pool_waits[0]
        return Finding(wait.rule, wait.text, remedies=wait.remedies, key=wait.key)
    return None


def is_any_unavailable(poll: Poll) -> bool:
    """Return whether a replica is unavailable, other than one that waits for the control plane's upgrade."""
    return any(count_worst_case_down(poll, pool) > count_blocked_replicas(poll, pool) for pool in poll.pools)
