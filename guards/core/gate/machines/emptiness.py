"""Tell from its conditions that a worker has never served, although no run has watched it since its creation.

Only a repair run relies on this. An ordinary run knows it only of the successors that `tracking` follows.
"""

from guards.core.gate.machines.health import TOGETHER
from guards.core.model import Machine, Pool, Ready
from guards.core.poll import Poll, is_ready
from guards.parameters import Scope


def never_booted(poll: Poll) -> frozenset[str]:
    """Return the names of the workers that Cluster API has never seen Ready. Empty unless this is a repair run."""
    return poll.once(_never_booted) if poll.parameters.repair else frozenset()


def _never_booted(poll: Poll) -> frozenset[str]:
    workers = ((pool, m) for pool in poll.snapshot.pools_of(Scope.WORKERS) for m in poll.snapshot.machines_in(pool))
    return frozenset(m.name for pool, m in workers if _never_served(pool, m) and _was_observed(poll, m))


def _never_served(pool: Pool, machine: Machine) -> bool:
    # A readiness gate or minReadySeconds keeps a Machine unavailable while its Node runs workloads.
    may_have_run = machine.node_ready is Ready.TRUE or (pool.gated and bool(machine.node))
    return machine.never_available and not may_have_run


def _was_observed(poll: Poll, machine: Machine) -> bool:
    """Return whether the Machine is as new as it looks, and Cluster API has been able to see its Node ever since.

    A restore or `clusterctl move` recreates every Machine without its conditions, so an old host then looks new. It
    cannot have happened after a machine became Ready that still is.
    """
    cluster = poll.snapshot.cluster
    if machine.paused or machine.was_paused or cluster.paused:
        return False
    connected_at = cluster.remote_connection_since if cluster.remote_connection is Ready.TRUE else None
    if connected_at is None or connected_at > machine.created_at:
        return False
    elders = (m.ready_since for m in poll.snapshot.machines if is_ready(m) and m.ready_since)
    return any(since + TOGETHER < machine.created_at for since in elders)
