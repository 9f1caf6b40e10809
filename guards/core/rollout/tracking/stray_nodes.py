"""Find the Nodes that belong to no Machine, such as a replaced host that has started its old installation again.

No rule counts, drains or replaces such a *stray* Node. The Node Leases serve as the list of Nodes, because every run of
a connected cluster reads them, and the garbage collector deletes each with the Node that owns it.

A Node exists shortly before its Machine names it, and its Lease is seen shortly after that Machine has gone. Neither
counts until `SETTLE_TIME` has passed.
"""

from dataclasses import replace
from datetime import timedelta

from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.run_state import RunState
from guards.shared.preconditions import is_waived

SETTLE_TIME = timedelta(minutes=5)


def note_node_owners(poll: Poll) -> RunState:
    """Record when each Node last had a Machine, for `SETTLE_TIME`."""
    if poll.snapshot.heartbeats is None:
        return poll.run_state
    recent = {name: at for name, at in poll.run_state.nodes.node_owned_at.items() if poll.now - at < SETTLE_TIME}
    owned_at = recent | dict.fromkeys(_owned_node_names(poll.snapshot), poll.now)
    return replace(poll.run_state, nodes=replace(poll.run_state.nodes, node_owned_at=owned_at))


def find_stray_nodes(poll: Poll) -> list[str]:
    """Return the names of the stray Nodes that the operator has not waived. Empty unless the Leases can be read."""
    heartbeats = poll.snapshot.heartbeats
    if heartbeats is None or heartbeats.error or heartbeats.is_outdated(poll.now):
        return []

    strays = []
    for name in heartbeats.beats.keys() - _owned_node_names(poll.snapshot) - poll.run_state.nodes.node_owned_at.keys():
        registered_at = heartbeats.beats[name].lease.node_registered_at
        has_settled = registered_at is not None and poll.snapshot.server_time - registered_at >= SETTLE_TIME
        if has_settled and not is_waived(poll.parameters.waive, "stray-node", name):
            strays.append(name)
    return sorted(strays)


def _owned_node_names(snapshot: Snapshot) -> set[str]:
    return {*(machine.node_name for machine in snapshot.machines), *snapshot.exempt_node_names}
