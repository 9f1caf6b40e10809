"""Tell which unavailable machines may hold data.

A worker that has never been Ready normally holds none. There are two exceptions: its host has kept the data disks of an
earlier machine, or runs a Node that Cluster API does not know about.
"""

from guards.core.gate.machines.damage import damaged_uids
from guards.core.gate.machines.emptiness import empty_workers_for_repair
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.removals import holds_no_data
from guards.core.gate.machines.roster import is_in_service
from guards.core.heartbeats import Heartbeats
from guards.core.model import Machine
from guards.core.poll import Poll, find_unavailable_machines
from guards.shared.storage import Disks, parse_storage


def down_machines_with_data(poll: Poll) -> list[Machine]:
    """Return the unavailable machines that may hold data, including those that are being deleted."""
    down = [machine for machine in find_unavailable_machines(poll.snapshot) if not is_in_service(machine, poll)]
    return [machine for machine in down if not holds_no_data(poll, machine) or may_hold_data_reason(poll, machine)]


def may_hold_data_reason(poll: Poll, machine: Machine) -> str:
    """Return why a worker that has never been Ready may hold data after all, or "" if it cannot."""
    if hosts_keep_disks(poll) and _pool_has_surplus(poll, machine):
        return f"scaling {machine.name} away gives up the data disks that its host has kept"

    # A host can run a Node that Cluster API has not linked to its Machine, so that the Machine only looks empty. The
    # kubelet still renews its Node Lease (a heartbeat), so look for a Lease whose Node belongs to no Machine.
    heartbeats = poll.snapshot.heartbeats
    has_host_without_node = machine.has_host and not machine.node_name
    if heartbeats and has_host_without_node and machine.name in empty_workers_for_repair(poll):
        if heartbeats.error:
            return f"the Node Leases cannot be read, so a Node may be running on the host of {machine.name}"
        claimed = {other.node_name for other in poll.snapshot.machines}
        unclaimed = _nodes_possibly_on_host(poll, machine, heartbeats) - claimed
        if unclaimed:
            return f"Node {min(unclaimed)} belongs to no Machine, and may run on the host of {machine.name}"
    return ""


def hosts_keep_disks(poll: Poll) -> bool:
    """Return whether a host brings its data disks along to its next machine, even one that never becomes Ready."""
    return any(entry.disks is Disks.KEPT for entry in parse_storage(poll.parameters.storage))


def _pool_has_surplus(poll: Poll, machine: Machine) -> bool:
    for pool in poll.snapshot.pools:
        machines = poll.snapshot.machines_in_pool(pool)
        if machine in machines and len(exclude_deleting(machines)) > pool.replicas:
            return True
    return False


def _nodes_possibly_on_host(poll: Poll, machine: Machine, heartbeats: Heartbeats) -> set[str]:
    """Return the names of the Nodes that could be running on the host of a Machine that has no Node.

    A Node is ruled out only if this run saw its last heartbeat before the Machine was created.
    """
    if machine.uid in damaged_uids(poll):  # it is older than the run
        return set(heartbeats.beats)
    clock_jumped_at = poll.run_state.last_clock_jump_at
    if clock_jumped_at is not None and clock_jumped_at > poll.run_state.started_at:
        return set(heartbeats.beats)  # the clock has been stepped, so the Machine may look newer than it is
    created = machine.created_at - poll.snapshot.server_clock_offset
    return {node for node, beat in heartbeats.beats.items() if beat.seen_at >= created}
