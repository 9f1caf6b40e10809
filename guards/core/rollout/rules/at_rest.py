"""Recognize a cluster that is "at rest", which means that it has nothing to roll out.

Such a cluster can still have machines that are down. Preflight fails if one of them has failed, because no rollout
would replace it.
"""

from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.rollout.rules.budget import control_plane_violations
from guards.core.rollout.rules.down_machines import is_down_unexpectedly
from guards.core.rollout.rules.outlook import has_permits_or_hooks_left
from guards.core.rollout.tracking.completion import is_outdated, pending_topology_change
from guards.core.rollout.tracking.connectivity import counts_as_down
from guards.parameters import Scope


def has_nothing_to_do(poll: Poll) -> bool:
    """Return whether the run has nothing to do.

    That is so if its pools exist, none of them needs a rollout, and the control plane is within its unavailability
    budget.
    """
    scopes = poll.scopes_with_pools
    lacks_control_plane = Scope.CONTROL_PLANE in poll.scopes and Scope.CONTROL_PLANE not in scopes
    if not scopes or lacks_control_plane:
        return False

    for pool in poll.pools:
        if is_outdated(poll.snapshot, pool) or pending_topology_change(poll.snapshot, pool):
            return False
    if has_permits_or_hooks_left(poll) or poll.snapshot.cluster.deleting:
        return False
    return not any(control_plane_violations(poll))


def has_failed(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is down for a reason other than the rollout.

    A down machine that belongs to no pool counts as failed even while it is starting, unless it is being deleted.
    """
    if machine.orphan_reason:
        return machine.deleting_since is None and counts_as_down(machine, poll)
    return is_down_unexpectedly(machine, poll)
