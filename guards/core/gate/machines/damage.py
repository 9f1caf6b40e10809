"""The machines that may hold a last copy, and those that a repair run found down when it began."""

from dataclasses import replace

from guards.core.gate.machines.accounting import in_excess
from guards.core.gate.machines.emptiness import never_booted, never_served
from guards.core.gate.machines.order import by_priority, living
from guards.core.gate.machines.recovery import has_recovered, may_be_forgotten
from guards.core.gate.machines.removals import Removal, is_empty
from guards.core.gate.machines.roster import is_back, is_departing
from guards.core.gate.machines.tracking import tracked
from guards.core.heartbeats import Heartbeats
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available, is_hidden, is_ready, others
from guards.core.replacements import Replacement
from guards.core.run_state import RunState
from guards.parameters import Scope
from guards.shared.storage import Disks, parse_storage


def note_damage(poll: Poll) -> RunState:
    """Record the possible last copies, and the damage of a repair run. A machine that recovers is forgotten."""
    run_state = poll.run_state
    found = damage(poll) & poll.once(_not_back) if poll.parameters.repair else None
    suspects = last_copies(poll)
    kept = (m.name for m in poll.snapshot.machines if m.name in suspects and not may_be_forgotten(poll, m))
    return replace(run_state, damage=found, last_copies=_out_of_sight(poll).union(kept))


def _out_of_sight(poll: Poll) -> frozenset[str]:
    """Return the recorded last copies that this poll does not list, except those that the run may remove by name.

    Such a machine need not be gone: its pool may be exempt for a while. If it is gone, its entry has no effect.
    """
    listed = (each for m in poll.snapshot.machines for each in (m.name, m.uid))
    return poll.run_state.last_copies.difference(listed, poll.parameters.repair_machines)


def recorded_last_copies(poll: Poll) -> list[Machine]:
    """Return the machines that `RunState.last_copies` lists. A stored state may list them by UID."""
    stored = poll.run_state.last_copies
    return [m for m in poll.snapshot.machines if m.name in stored or m.uid in stored] if stored else []


def damage(poll: Poll) -> frozenset[str]:
    """Return the UIDs of the machines that the repair run found down, or that one would find if it began now."""
    return poll.once(_not_back) if poll.run_state.damage is None else poll.run_state.damage


def _not_back(poll: Poll) -> frozenset[str]:
    """A machine that has only just become Ready again stays in the sets that it is in."""
    suspects = {m.uid for m in (*recorded_last_copies(poll), *others(poll.snapshot))}.union(poll.run_state.damage or ())
    return frozenset(m.uid for m in poll.snapshot.machines if m.uid in suspects and not is_back(m, poll))


def last_copies(poll: Poll) -> frozenset[str]:
    """Return the names of the machines that have been down while another machine was down or wiped."""
    return poll.once(_last_copies)


def _last_copies(poll: Poll) -> frozenset[str]:
    found = {machine.name for machine in recorded_last_copies(poll)}
    if not poll.parameters.enforce:
        return frozenset(found)
    down = []
    for machine in down_with_data(poll):
        if poll.parameters.repair:
            counts = machine.uid in damage(poll) or not is_ready(machine)
        else:  # a lost connection hides every machine, and the run then grants no permit at all
            counts = not is_hidden(machine) and machine.name not in never_served(poll)
        if counts:
            down.append(machine)
    for machine in down:
        if machine.deleting_since is None and (len(down) > 1 or _missed_a_wipe(poll, machine)):
            found.add(machine.name)
    for record in tracked(poll).replacements:
        found.update(machine.name for machine in poll.snapshot.machines if _came_back_unseen(poll, machine, record))
    return frozenset(found)


def _came_back_unseen(poll: Poll, machine: Machine, record: Replacement) -> bool:
    """Return whether the machine's Node was down during this replacement, and returned just before the run began."""
    since, wiped_at = machine.node_ready_since, record.departed_at
    if since is None or wiped_at is None or not is_available(machine) or machine.name == record.successor:
        return False
    began = poll.run_state.started_at + poll.snapshot.server_ahead
    return machine.created_at < wiped_at < since < began and not has_recovered(poll, machine)


def _missed_a_wipe(poll: Poll, machine: Machine) -> bool:
    """Return whether another machine was wiped, and no run has confirmed that its copies were rebuilt.

    Timestamps prove nothing: a rebuild outlasts a boot, and Ready changes again when a failed host is turned off.
    """
    return any(r.departed_at and machine.name not in (r.departed, r.successor) for r in tracked(poll).replacements)


def down_with_data(poll: Poll) -> list[Machine]:
    """Return the unavailable machines that may hold data, including those that are being deleted."""
    return [m for m in others(poll.snapshot) if not is_back(m, poll) and (not is_empty(poll, m) or doubt(poll, m))]


def keeps_disks(poll: Poll) -> bool:
    """Return whether a host brings its data disks along to its next machine, even one that never becomes Ready."""
    return any(entry.disks is Disks.KEPT for entry in parse_storage(poll.parameters.storage))


def doubt(poll: Poll, machine: Machine) -> str:
    """Return how removing an empty worker could lose data after all, or "" if it cannot."""
    own = (pool for pool in poll.snapshot.pools if machine in poll.snapshot.machines_in(pool))
    if keeps_disks(poll) and any(len(living(poll.snapshot.machines_in(pool))) > pool.replicas for pool in own):
        return f"scaling {machine.name} away gives up the data disks that its host has kept"
    found = poll.snapshot.heartbeats
    if found and machine.has_host and not machine.node and machine.name in never_booted(poll):
        if found.error:
            return f"the Node Leases cannot be read, so a Node may be running on the host of {machine.name}"
        claimed = {m.node for m in poll.snapshot.machines}
        if unclaimed := sorted(_may_be_its_own(poll, machine, found) - claimed):
            return f"Node {unclaimed[0]} belongs to no Machine, and may run on the host of {machine.name}"
    return ""


def _may_be_its_own(poll: Poll, machine: Machine, found: Heartbeats) -> set[str]:
    """Return the Nodes, except those that this run has seen silent since before it saw the Machine created."""
    if machine.uid in damage(poll):  # it is older than the run
        return set(found.beats)
    if poll.run_state.ages_since is not None and poll.run_state.ages_since > poll.run_state.started_at:
        return set(found.beats)  # the clock has been stepped, so the Machine may look newer than it is
    created = machine.created_at - poll.snapshot.server_ahead
    return {node for node, beat in found.beats.items() if beat.seen_at >= created}


def candidates(poll: Poll, pool: Pool, removal: Removal) -> list[Machine]:
    """Return the unavailable machines that this removal takes, or would take if they were annotated."""
    down = (m for m in poll.snapshot.machines_in(pool) if not (is_available(m) or is_departing(m)))
    found = [m for m in down if m.uid in damage(poll) or is_empty(poll, m)]
    if pool.scope is Scope.WORKERS:
        found = [m for m in found if m.machine_set == removal.permit.uid]
    return list(by_priority(poll.snapshot, pool, found))


def in_flight(poll: Poll) -> list[Machine]:
    """Return the machines that are leaving or starting, or that have become unavailable during the repair run."""
    snapshot, found = poll.snapshot, damage(poll)
    shrinking = {
        m.uid for p in snapshot.pools if len(machines := snapshot.machines_in(p)) > p.replicas for m in machines
    }

    # A MachineSet deletes a Machine only some time after its replicas were lowered.
    doomed = {m.uid for p in snapshot.pools for each in p.sets for m in in_excess(snapshot, p, each, each.replicas)}

    def is_awaited(machine: Machine) -> bool:
        if is_departing(machine) or machine.updating or machine.uid in doomed:
            return True
        unwanted = is_empty(poll, machine) and (bool(machine.outdated) or machine.uid in shrinking)
        return machine.uid not in found and not (unwanted or is_back(machine, poll))

    return list(filter(is_awaited, snapshot.machines))
