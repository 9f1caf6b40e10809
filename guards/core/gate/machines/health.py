"""Machine health predicates for the gate, based on the current conditions and how long they have held."""

from datetime import datetime, timedelta

from guards.core.model import Machine, Pool, Ready
from guards.core.poll import (
    AFTER_UPDATE,
    Poll,
    age,
    has_settled,
    is_available,
    is_hidden,
    is_ready,
    is_settling,
    updated_at,
)
from guards.parameters import Scope

STABLE_AFTER = timedelta(seconds=5)
"""The time for which a machine must be Ready to count as stable: one that just became Ready may be flapping."""
DOWN_AFTER = timedelta(seconds=30)
"""The time for which a machine must be unavailable to count as down. Until then the gate only waits."""
TOGETHER = timedelta(seconds=30)
"""The largest age difference at which two Machines count as created together, when their Cluster was set up.

A Machine that is newer by more than this is assumed to come from a later rollout.
"""


def is_stable(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine has been available for long enough to be relied on when granting a permit."""
    if is_settling(machine, poll):
        return False
    return is_available(machine) and has_settled(machine) and unchanged_for(machine, poll) >= STABLE_AFTER


def is_down(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine has been unavailable for at least DOWN_AFTER, and not because of
    an in-place update.
    """
    if is_hidden(machine) or machine.updating:
        return False
    if (ended := updated_at(machine)) and age(ended, poll) < AFTER_UPDATE:
        return False
    return (not is_ready(machine) or bool(machine.unmet)) and unchanged_for(machine, poll) >= DOWN_AFTER


def is_broken(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine's Node has not been Ready for `repairAfter`."""
    return is_down(machine, poll) and _node_down_for(machine, poll) >= poll.parameters.repair_after


def is_degraded(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is unavailable although its Node may still be running workloads.

    Examples are a Node under memory or disk pressure, an unmet readiness gate, a failing infrastructure condition, and
    a Node that Cluster API cannot find.
    """
    if not is_down(machine, poll):
        return False
    if machine.node:
        return is_ready(machine) or machine.node_ready is Ready.TRUE
    return unchanged_for(machine, poll) >= poll.parameters.repair_after


def never_had_a_node(machine: Machine) -> bool:
    """Return whether the machine is a worker that has never had a Node.

    It must lack both a nodeRef and a host, because a missing nodeRef alone is not proof.
    """
    return machine.scope is Scope.WORKERS and not (machine.node or machine.has_host)


def _node_down_for(machine: Machine, poll: Poll) -> timedelta:
    """Return how long the Node has not been Ready, counting only time in which Cluster API could reach the cluster."""
    cluster = poll.snapshot.cluster
    known = machine.node and machine.node_ready is not Ready.TRUE and cluster.remote_connection is Ready.TRUE
    if not known or machine.node_ready_since is None:
        return timedelta(0)
    return age(max(filter(None, (machine.node_ready_since, cluster.remote_connection_since))), poll)


def available_since(machine: Machine, pool: Pool | None) -> datetime:
    """Return when an available machine became so, by the API server's clock."""
    ready, updated = machine.ready_since or machine.created_at, updated_at(machine)
    return max(ready + pool.min_ready if pool else ready, max(ready, updated) + AFTER_UPDATE if updated else ready)


def changed_at(machine: Machine) -> datetime:
    """Return when the machine got its spec: by an in-place update, or at its creation."""
    return updated_at(machine) or machine.created_at


def next_change(poll: Poll) -> timedelta:
    """Return the time until the next machine is reclassified as stable, down or broken just by time passing."""
    machines = poll.snapshot.machines
    left = [(STABLE_AFTER if is_available(m) else DOWN_AFTER) - unchanged_for(m, poll) for m in machines]
    left += [AFTER_UPDATE - unchanged_for(m, poll) for m in machines if is_settling(m, poll)]
    left += [poll.parameters.repair_after - _node_down_for(m, poll) for m in machines if not is_ready(m)]
    return min((each for each in left if each > timedelta(0)), default=timedelta.max)


def unchanged_for(machine: Machine, poll: Poll) -> timedelta:
    """Return the age of the machine's Ready condition."""
    return age(machine.ready_since or machine.created_at, poll)
