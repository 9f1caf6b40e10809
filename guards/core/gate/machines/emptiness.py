"""Recognize from a worker's conditions that its Node has never been Ready, so that it holds no data.

For example, a bad image leaves several new workers unable to boot while no run is active. A repair run may remove
them on this evidence alone. An ordinary run must itself have watched the machine since its creation.
"""

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.health import SAME_AGE_TOLERANCE, never_had_a_node
from guards.core.model import Machine
from guards.core.poll import Poll, is_ready
from guards.parameters import Scope
from guards.shared.runs import RunKind
from guards.shared.values import Ready


def empty_workers_for_repair(poll: Poll) -> frozenset[str]:
    """Return the names of the workers whose Node has never been Ready. Empty unless this is a repair run."""
    return never_ready_workers(poll) if poll.parameters.kind is RunKind.REPAIR else frozenset()


def never_ready_workers(poll: Poll) -> frozenset[str]:
    """Return the names of the workers whose Node has never been Ready, in any kind of run."""
    return poll.memoize(_compute_never_ready)


def has_never_served(poll: Poll, machine: Machine) -> bool:
    """Return whether a machine of any pool is known to have had no Node, or only one that was never Ready."""
    if never_had_a_node(machine) or machine.name in never_ready_workers(poll):
        return True
    return not machine.node_name and _has_reliable_conditions(poll, machine)


def _compute_never_ready(poll: Poll) -> frozenset[str]:
    records = gate_of(poll.snapshot).records
    once_ready_names = {record.successor_name for record in records.replacements if record.successor_was_ready}
    # The roster is the stored list of the machines that may hold data. An entry is `NAME` or `NAME@STATE`.
    roster_names: set[str] = set()
    for roster in records.roster_by_pool.values():
        roster_names.update(entry.partition("@")[0] for entry in roster)

    names = set()
    for worker in poll.snapshot.machines_in_scope(Scope.WORKERS):
        if not worker.was_never_available or worker.name in once_ready_names:
            continue
        if _looks_unused(worker, roster_names) and _has_reliable_conditions(poll, worker):
            names.add(worker.name)
    return frozenset(names)


def _looks_unused(worker: Machine, roster_names: set[str]) -> bool:
    """Return whether the worker's Node appears never to have been Ready."""
    if worker.deleting_since:  # a deletion overwrites the Node's conditions, so rely on what the run has recorded
        return worker.name not in roster_names
    return worker.was_node_never_ready


def _has_reliable_conditions(poll: Poll, machine: Machine) -> bool:
    """Return whether the Machine is as new as it looks, and Cluster API has been able to see its Node ever since.

    A restore or `clusterctl move` recreates every Machine without its conditions, so an old host then looks new. That
    is ruled out if another machine has been Ready since before this Machine was created.
    """
    cluster = poll.snapshot.cluster
    if machine.paused or machine.was_paused or cluster.paused:
        return False

    connected_at = cluster.remote_connection_since if cluster.remote_connection_status is Ready.TRUE else None
    if connected_at is None or connected_at > machine.created_at:
        return False
    ready_times = (other.ready_since for other in poll.snapshot.machines if is_ready(other) and other.ready_since)
    return any(ready_at + SAME_AGE_TOLERANCE < machine.created_at for ready_at in ready_times)
