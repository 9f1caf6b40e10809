"""Fall back on each machine's last known state while its status is stale or the workload cluster is unreachable.

The fallback applies in two cases. A machine with a stale status keeps its last Ready value for up to a minute
(`counts_as_ready`). During a workload API outage, a machine that was last seen available does not count as down
(`explained_by_outage`).

Only the budget rules G2 and G5 use the fallback, because they would end the run. Decisions on completion, convergence
and remediation use only the current poll (`is_ready`, `is_available`).
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import timedelta

from guards.core.model import Machine, Ready, Snapshot
from guards.core.poll import Poll, is_available, is_hidden, is_ready, is_young, may_serve, others, seen_available
from guards.core.run_state import RunState, longer

KEPT_LIMIT = timedelta(seconds=60)
"""How long a machine with a stale status keeps its last known Ready value. After that, it counts as not Ready."""
SIGHT_PERIOD = timedelta(seconds=60)
"""How long the workload cluster must be reachable again before an outage counts as over.

The delay is needed because Cluster API refreshes the status of its Machines one by one.
"""
OUTAGE_LIMIT = timedelta(minutes=10)
"""The longest outage of the workload API that a run waits for (G4)."""


def counts_as_ready(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is Ready, or was Ready before its status went stale at most KEPT_LIMIT ago.

    Only the budget rules G2 and G5 use this. A machine counts as not Ready as soon as it is annotated for an in-place
    update, before its Ready condition changes.
    """
    if machine.updating:
        return False
    if machine.unread or not machine.stale:
        return machine.ready is Ready.TRUE and not machine.unread
    memory, now = poll.memory, poll.now
    last = memory.seen.get(machine.uid, _at_a_first_look(machine, memory))
    return last and now - memory.stale_since.get(machine.uid, now) <= KEPT_LIMIT


def _at_a_first_look(machine: Machine, memory: RunState) -> bool:
    """Return whether a machine with a stale status counts as Ready when this pod has never seen its current status.

    It does if the stale status is Ready, or if an earlier pod last saw it available. The second case does not apply
    during an API outage, which rule G4 handles separately.
    """
    remembered = memory.outage_since is None and memory.good_at is not None and _was_available(machine, memory)
    return machine.ready is Ready.TRUE or remembered


def counts_as_available(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is available. If its status is stale, use the last known state.

    Only for rule G5, which limits the number of missing or unavailable replicas.
    """
    return counts_as_ready(machine, poll) and may_serve(machine)


def explained_by_outage(machine: Machine, memory: RunState) -> bool:
    """Return whether the machine is not Ready only because the workload cluster is unreachable (rule G4).

    Use this only to keep such a machine from counting as down in the budget rules G2 and G5. The result is False once
    the machine's status is up to date, and for a machine created after the cluster was last seen reachable.
    """
    if memory.outage_since is None or not may_serve(machine):
        return False
    if _was_handed_over(machine, memory):
        return True
    if machine.unread or not machine.stale:
        return machine.unread
    return (bool(machine.node) and _was_available(machine, memory)) or _was_starting(machine, memory)


def _was_handed_over(machine: Machine, memory: RunState) -> bool:
    """Return whether this control-plane machine was tolerated as still starting before the outage, and its status has
    not been updated since.

    Rule G3 tolerates one new machine that is not Ready yet while the next old machine is being deleted.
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
    """Return whether the machine was available when this run last saw its status, in this pod or an earlier one.

    If the run started during an outage, the machine is assumed to have been available, and the run waits for
    connectivity.
    """
    if machine.uid in memory.seen or memory.good_at is None:
        return memory.seen.get(machine.uid, not memory.forgetful)
    return machine.created_at <= memory.good_at and machine.uid not in memory.unavailable


def _was_starting(machine: Machine, memory: RunState) -> bool:
    """Return whether a workload API outage is just ending, and this new machine was still starting when the outage
    began.

    The machine may have become Ready without its status showing that yet. Cluster API may then already be replacing the
    next machine.
    """
    way = memory.milestones.get(machine.uid)
    known = memory.good_at is not None and machine.created_at <= memory.good_at
    return memory.sight is not None and known and not machine.outdated and way is not None and not way.was_ready


def is_unreachable(snapshot: Snapshot) -> bool:
    """Return whether the status of the workload cluster's Nodes is unknown (rule G4).

    This happens if Cluster API cannot reach that cluster, or while Cluster API itself is being upgraded.
    """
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
    """Return the run state with the start or end of a workload cluster outage recorded.

    An outage ends only once the cluster has been reachable for SIGHT_PERIOD without interruption.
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

    If a machine's status stops being updated although the cluster is reachable, the machine eventually counts as not
    Ready. A later outage does not change that.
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
    """Return whether a new machine with a Node may have become Ready unobserved, while the run had no pod polling.

    This can be true only at the first poll after a step's pod starts.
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
