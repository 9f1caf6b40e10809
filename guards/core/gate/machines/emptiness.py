"""Tell from its conditions that a worker has never served, although no run has watched it since its creation.

Only a repair run removes a machine on this evidence. An ordinary run needs `tracking` to have followed it.
"""

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.health import TOGETHER
from guards.core.model import Machine, Ready
from guards.core.poll import Poll, is_ready
from guards.parameters import Scope


def never_booted(poll: Poll) -> frozenset[str]:
    """Return the names of the workers whose Node has never been Ready. Empty unless this is a repair run."""
    return never_served(poll) if poll.parameters.repair else frozenset()


def never_served(poll: Poll) -> frozenset[str]:
    """Return the same names in any run."""
    return poll.once(_never_served)


def _never_served(poll: Poll) -> frozenset[str]:
    stored = gate_of(poll.snapshot).records
    served = {each.successor for each in stored.replacements if each.was_ready}
    listed = {entry.partition("@")[0] for roster in stored.roster.values() for entry in roster}

    def is_unused(machine: Machine) -> bool:
        # A deletion overwrites what the conditions show of the Node. The run has then left it off the roster already.
        node_never_ran = machine.name not in listed if machine.deleting_since else machine.node_never_ready
        return machine.never_available and node_never_ran and machine.name not in served

    workers = poll.snapshot.machines_of(Scope.WORKERS)
    return frozenset(m.name for m in workers if is_unused(m) and _was_observed(poll, m))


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
