"""Fall back on each machine's last known state while its status is stale or the workload cluster is unreachable.

A machine with a stale status keeps its last Ready value for up to a minute (`counts_as_ready`). During a workload API
outage, a machine that was last seen available does not count as down (`explained_by_outage`).

Only the rules that fail a run when too many machines are down (G2 and G5) use this fallback. Whether a rollout is
complete, a cluster is up to date, or a machine needs remediation is decided from the current poll alone (`is_ready`,
`is_available`).
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import timedelta

from guards.core.model import Machine, Ready, Snapshot
from guards.core.poll import Poll, is_available, is_hidden, is_ready, is_young, may_serve, others, seen_available
from guards.core.run_state import RunState, longer

KEPT_LIMIT = timedelta(seconds=60)
"""How long a machine keeps its last known Ready value once its Ready condition is out of date.

After that, the machine counts as not Ready.
"""
SIGHT_PERIOD = timedelta(seconds=60)
"""How long the workload cluster must be reachable again before an outage counts as over.

The delay is needed because Cluster API refreshes the status of its Machines one by one.
"""
OUTAGE_LIMIT = timedelta(minutes=10)
"""The longest outage of the workload API that a run waits for (G4)."""


def counts_as_ready(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine counts as Ready for the unavailability budget (rules G2 and G5 only).

    A machine whose status has gone stale keeps its last Ready value for one minute (KEPT_LIMIT). A machine counts as
    not Ready as soon as it is annotated for an in-place update, even before its Ready condition changes.
    """
    if machine.updating:
        return False
    if machine.unread or not machine.stale:
        return machine.ready is Ready.TRUE and not machine.unread
    memory, now = poll.memory, poll.now
    last = memory.seen.get(machine.uid, _at_a_first_look(machine, memory))
    return last and now - memory.stale_since.get(machine.uid, now) <= KEPT_LIMIT


def _at_a_first_look(machine: Machine, memory: RunState) -> bool:
    """Return whether a machine counts as Ready if its status was already stale when this pod first saw it.

    It counts as Ready if the stale status says so, or if an earlier pod of the run last saw it available. What the
    earlier pod saw is ignored while the workload cluster is unreachable, because rule G4 handles that case.
    """
    remembered = memory.outage_since is None and memory.good_at is not None and _was_available(machine, memory)
    return machine.ready is Ready.TRUE or remembered


def counts_as_available(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is available, using its last known state if its status is stale.

    Use this only to count the missing or unavailable replicas against the budget (rule G5).
    """
    return counts_as_ready(machine, poll) and may_serve(machine)


def explained_by_outage(machine: Machine, memory: RunState) -> bool:
    """Return whether the machine appears not Ready only because the workload cluster is unreachable (rule G4).

    The only purpose is to keep such a machine from counting against the unavailability budget (rules G2 and G5). The
    result is False once the machine's status is up to date. It is also False for a machine that was created after the
    cluster was last seen reachable.
    """
    if memory.outage_since is None or not may_serve(machine):
        return False
    if _was_handed_over(machine, memory):
        return True
    if machine.unread or not machine.stale:
        return machine.unread
    return (bool(machine.node) and _was_available(machine, memory)) or _was_starting(machine, memory)


def _was_handed_over(machine: Machine, memory: RunState) -> bool:
    """Return whether this is a new control-plane machine that was still starting when the workload cluster became
    unreachable.

    Its status must not have been updated since. This applies only to the one new machine that may be not Ready while
    the next old machine is being deleted (rule G3).
    """
    if memory.handover is None or memory.handover.starting != machine.uid:
        return False
    if memory.handover.inferred:
        return is_hidden(machine) or machine.uid not in memory.was_ready
    reported, good = machine.ready_since, memory.good_at
    return is_hidden(machine) or (reported is not None and good is not None and reported <= good)


def counts_as_down(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is not Ready, unless an outage of the workload cluster's API explains that status.

    The rules that fail a run or refuse to start one use this test.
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
    """Return whether this new machine was still starting when a workload API outage began. True only while that outage
    is ending.

    The machine may have become Ready during the outage, although its status does not show that yet. If so, Cluster API
    may already be replacing the next machine.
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
    """Return the run state, updated with the start or end of a workload cluster outage.

    An outage ends only once the cluster has been reachable without interruption for a minute (`SIGHT_PERIOD`).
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
    """Return the run state, updated with each machine's last known readiness and availability.

    Call this after `note_outage`, which records whether the workload cluster is reachable.
    """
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
    """Return whether a new machine that has a Node may have become Ready while no pod of the run was watching.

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
