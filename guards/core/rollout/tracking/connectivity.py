"""Fall back on each machine's last known state while its status is stale or the cluster is unreachable.

Completion, convergence and remediation use only the current poll (`is_ready`, `is_available`). Only the budget rules G2
and G5, which would end a run, accept the last known state: for a machine that has been stale for up to a minute
(`counts_as_ready`), and during a workload API outage for each machine that was last seen available
(`explained_by_outage`).
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import timedelta

from guards.core.model import Machine, Ready, Snapshot
from guards.core.poll import Poll, is_available, is_hidden, is_ready, is_young, may_serve, others, seen_available
from guards.core.run_state import RunState, longer

KEPT_LIMIT = timedelta(seconds=60)
"""The time for which a stale machine keeps its last known Ready value. Afterwards it counts as not Ready."""
SIGHT_PERIOD = timedelta(seconds=60)
"""The time of continuous connectivity after which an outage is over: Cluster API updates Machines one by one."""
OUTAGE_LIMIT = timedelta(minutes=10)
"""The longest outage of the workload API that a run waits for (G4)."""


def counts_as_ready(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is Ready, or was last seen Ready and has been stale for at most KEPT_LIMIT.

    For G2 and G5 only. An in-place update counts as not Ready from its first annotation, which precedes the change of
    Ready.
    """
    if machine.updating:
        return False
    if machine.unread or not machine.stale:
        return machine.ready is Ready.TRUE and not machine.unread
    memory, now = poll.memory, poll.now
    last = memory.seen.get(machine.uid, _at_a_first_look(machine, memory))
    return last and now - memory.stale_since.get(machine.uid, now) <= KEPT_LIMIT


def _at_a_first_look(machine: Machine, memory: RunState) -> bool:
    """Return the assumed Ready value of a machine that is stale at a pod's first poll.

    Use the stale status, or what an earlier pod last saw. During an outage, G4 evaluates the latter itself.
    """
    remembered = memory.outage_since is None and memory.good_at is not None and _was_available(machine, memory)
    return machine.ready is Ready.TRUE or remembered


def counts_as_available(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is available, using its last known state while it is stale. For G5 only."""
    return counts_as_ready(machine, poll) and may_serve(machine)


def explained_by_outage(machine: Machine, memory: RunState) -> bool:
    """Return whether the machine is not Ready only because of a connectivity outage (G4). For G2 and G5 only.

    Any non-stale status ends the exception, and a machine created since the last poll with connectivity does not get
    it.
    """
    if memory.outage_since is None or not may_serve(machine):
        return False
    if _was_handed_over(machine, memory):
        return True
    if machine.unread or not machine.stale:
        return machine.unread
    return (bool(machine.node) and _was_available(machine, memory)) or _was_starting(machine, memory)


def _was_handed_over(machine: Machine, memory: RunState) -> bool:
    """Return whether the machine was allowed to be not Ready before the outage, and has had no status update since.

    Rule G3 allows that for a new control-plane machine that is still starting while the next one is deleting.
    """
    if memory.handover is None or memory.handover.starting != machine.uid:
        return False
    if memory.handover.inferred:
        return is_hidden(machine) or machine.uid not in memory.was_ready
    reported, good = machine.ready_since, memory.good_at
    return is_hidden(machine) or (reported is not None and good is not None and reported <= good)


def counts_as_down(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is not Ready for a reason other than an outage.

    Used by rules that end or refuse a run.
    """
    return not counts_as_ready(machine, poll) and not explained_by_outage(machine, poll.memory)


def _was_available(machine: Machine, memory: RunState) -> bool:
    """Return whether the machine was available when this or an earlier pod last saw it.

    A run that starts during an outage assumes that it was, and waits for connectivity.
    """
    if machine.uid in memory.seen or memory.good_at is None:
        return memory.seen.get(machine.uid, not memory.forgetful)
    return machine.created_at <= memory.good_at and machine.uid not in memory.unavailable


def _was_starting(machine: Machine, memory: RunState) -> bool:
    """Return whether the machine was starting before an outage that is now ending, and awaits a fresh status.

    Cluster API may already be replacing the next machine because this one is Ready, before its status is updated.
    """
    way = memory.milestones.get(machine.uid)
    known = memory.good_at is not None and machine.created_at <= memory.good_at
    return memory.sight is not None and known and not machine.outdated and way is not None and not way.was_ready


def is_unreachable(snapshot: Snapshot) -> bool:
    """Return whether Node status is unknown, because Cluster API cannot reach the Nodes or is being upgraded (G4)."""
    return snapshot.once(_is_unreachable)


def _is_unreachable(snapshot: Snapshot) -> bool:
    if snapshot.cluster.remote_connection is Ready.FALSE:
        return True
    with_node = [m for m in snapshot.machines if m.node and m.deleting_since is None]
    return any(m.unread for m in snapshot.machines) or (bool(with_node) and all(m.connection_down for m in with_node))


def note_stale(poll: Poll) -> RunState:
    """Record since when each machine's status has been stale."""
    known, stale = poll.memory.stale_since, (m for m in others(poll.snapshot) if m.stale)
    return replace(poll.memory, stale_since={m.uid: known.get(m.uid, poll.now) for m in stale})


def note_outage(poll: Poll) -> RunState:
    """Track the current outage.

    It ends only after SIGHT_PERIOD of continuous connectivity, however often that flapped.
    """
    memory, now = poll.memory, poll.now
    if is_unreachable(poll.snapshot):
        return replace(memory, outage_since=memory.outage_since or now, sight=None)
    if memory.outage_since is None:
        return memory
    sight = longer(memory.sight, now)
    over = now - sight.since >= SIGHT_PERIOD
    return replace(memory, outage_since=None if over else memory.outage_since, sight=sight)


def note_seen(poll: Poll) -> RunState:
    """Record each machine's last known readiness and availability. Runs after `note_outage`."""
    memory, rest = poll.memory, others(poll.snapshot)
    ours = [m for m in rest if poll.parameters.covers(m.scope) or poll.snapshot.pools_of(m.scope)]
    return replace(
        memory,
        seen=dict.fromkeys(seen_available(poll.snapshot), True) | dict(_seen(rest, poll)),
        unavailable=frozenset(m.uid for m in ours if not _is_or_was_available(m, poll)),
        good_at=poll.snapshot.server_time if memory.outage_since is None else memory.good_at,
    )


def _seen(machines: Iterable[Machine], poll: Poll) -> Iterator[tuple[str, bool]]:
    """Yield each machine's UID and last known Ready value.

    A machine whose status stays stale while the cluster is reachable counts as not Ready, even during a later outage.
    """
    memory = poll.memory
    for machine in machines:
        if not is_hidden(machine):
            yield machine.uid, is_ready(machine)
        elif memory.outage_since is None:
            yield machine.uid, counts_as_ready(machine, poll)
        elif machine.uid in memory.seen:
            yield machine.uid, memory.seen[machine.uid]
        elif _may_have_come_up(machine, poll):
            yield machine.uid, True


def _may_have_come_up(machine: Machine, poll: Poll) -> bool:
    """Return whether, at a pod's first poll, a new machine with a Node may have become Ready while
    no pod was polling.
    """
    memory, way = poll.memory, poll.memory.milestones.get(machine.uid)
    starting = bool(machine.node) and is_young(machine, poll) and not (way and way.was_ready)
    return starting and memory.looked_at is None and not memory.forgetful


def _is_or_was_available(machine: Machine, poll: Poll) -> bool:
    if not is_hidden(machine):
        return is_available(machine)
    if poll.memory.outage_since is None:
        return counts_as_available(machine, poll)
    return _was_available(machine, poll.memory)
