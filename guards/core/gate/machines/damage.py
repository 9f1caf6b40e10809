"""What a repair run found when it began. It removes only those machines, and tolerates no further outage."""

from dataclasses import replace

from guards.core.gate.machines.order import by_priority
from guards.core.gate.machines.removals import Removal, is_empty
from guards.core.gate.machines.roster import is_back, is_departing
from guards.core.gate.machines.tracking import tracked
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available, others
from guards.core.run_state import Damage, RunState
from guards.parameters import Scope


def note_damage(poll: Poll) -> RunState:
    """Record the unavailable machines at a repair run's first poll. One that recovers is forgotten."""
    if not poll.parameters.repair:
        return poll.memory if poll.memory.damage is None else replace(poll.memory, damage=None)
    found = damage(poll)
    left = frozenset(m.uid for m in poll.snapshot.machines if m.uid in found.machines and not is_back(m, poll))
    return replace(poll.memory, damage=replace(found, machines=left))


def damage(poll: Poll) -> Damage:
    """Return what the repair run found, or what one would find if it began now."""
    return poll.memory.damage or poll.once(_found_now)


def _found_now(poll: Poll) -> Damage:
    down = {machine.name for machine in down_with_data(poll)}
    # The copies of a wiped machine are missing too, until its successor has been up to rebuild them.
    records = (each for each in tracked(poll).replacements if each.departed_at and each.available_at is None)
    wiped = [each for each in records if down.isdisjoint((each.departed, each.successor))]
    found = frozenset(m.uid for m in others(poll.snapshot) if not is_back(m, poll))
    return Damage(found, several=len(down) + len(wiped) > 1)


def down_with_data(poll: Poll) -> list[Machine]:
    """Return the unavailable machines that may hold data, including those that are being deleted."""
    return [m for m in others(poll.snapshot) if not (is_back(m, poll) or is_empty(poll, m))]


def candidates(poll: Poll, pool: Pool, removal: Removal) -> list[Machine]:
    """Return the unavailable machines that this removal takes, or would take if they were annotated."""
    down = (m for m in poll.snapshot.machines_in(pool) if not (is_available(m) or is_departing(m)))
    found = [m for m in down if m.uid in damage(poll).machines or is_empty(poll, m)]
    if pool.scope is Scope.WORKERS:  # an annotation can also make the controller turn to another old MachineSet
        found = [m for m in found if m.machine_set == removal.permit.uid or (m.outdated and not removal.is_repair)]
    return list(by_priority(poll.snapshot, pool, found))


def in_flight(poll: Poll) -> list[Machine]:
    """Return the machines that are leaving or starting, or that have become unavailable during the repair run."""
    snapshot, found = poll.snapshot, damage(poll).machines
    shrinking = {
        m.uid for p in snapshot.pools if len(machines := snapshot.machines_in(p)) > p.replicas for m in machines
    }

    def is_awaited(machine: Machine) -> bool:
        if is_departing(machine) or machine.updating:
            return True
        unwanted = is_empty(poll, machine) and (bool(machine.outdated) or machine.uid in shrinking)
        return machine.uid not in found and not (unwanted or is_back(machine, poll))

    return list(filter(is_awaited, snapshot.machines))
