"""Derive from a cluster's history when each machine replacement began and ended.

A replacement ends here at the earliest time that the model allows, so a gate that waits longer is never at fault.
"""

import math
from dataclasses import dataclass, field

from tests.rollouts.replicated.model.facts import ROUNDING, Action, Departure, History, Pool, State

UNSEEN_STEP = "a clock step that nothing reveals shortens the soak time"


@dataclass(slots=True)
class Replacement:
    machine: str
    pool: str
    departure: Departure
    candidates: set[str] = field(default_factory=set)
    """The machines that may be the removed machine's successor: all created while it had none (several after a
    scale-up).
    """
    successor: str | None = None
    filled: float = math.inf
    """The time when the removed machine's successor became available, or a scale-down made a successor unnecessary."""
    rebuilt: float = math.inf
    """The time when the storage was first healthy again after the successor became available or
    unnecessary (`filled`).
    """
    closed: float = math.inf

    def is_open(self, at: float) -> bool:
        return self.departure.at <= at < self.closed

    def seems_closed(self, at: float, history: History) -> bool:
        """Return whether only the soak time is left, and a step of the clock that no run can detect has covered it."""
        step = history.clock_step
        covered = step and step.unseen and self.filled < step.at <= at and self.closed <= at + step.seconds
        return bool(covered) and self.rebuilt <= at

    def describe(self, at: float) -> str:
        pending = "its successor" if at < self.filled else "the rebuild" if at < self.rebuilt else "the soak time"
        return f"the replacement of {self.machine} waits for {pending}"


def replacements_of(history: History) -> list[Replacement]:
    found: list[Replacement] = []
    proven: set[str] = set()  # machines that have been available
    departures = [each for each in history.departures if not pool_of(each).exempt]
    closings = [each for each in history.actions if each.closed]
    for state in history.states:
        while closings and closings[0].at < state.at:
            _close(closings.pop(0), found)
        while departures and _has_happened(departures[0], state):
            _open(departures.pop(0), found, proven)
        proven |= {name for name, machine in state.machines.items() if machine.available}
        for replacement in found:
            if replacement.filled == math.inf:
                _fill(replacement, found, state, proven)
            if replacement.filled <= state.at < replacement.rebuilt and (state.storage_healthy or not state.checked):
                replacement.rebuilt = state.at
                replacement.closed = min(replacement.closed, max(state.at, _soaked(replacement, history)))
    for action in closings:
        _close(action, found)
    return found


def _close(action: Action, found: list[Replacement]) -> None:
    """End the replacements that a person has closed. No later machine counts as their successor."""
    names = {name for record in action.closed for name in record}
    for each in found:
        if each.is_open(action.at) and names & {each.machine, *each.candidates}:
            each.closed, each.filled = action.at, min(each.filled, action.at)


def pool_of(departure: Departure) -> Pool:
    return departure.before.pools[departure.before.machines[departure.machines[0]].pool]


def _has_happened(departure: Departure, state: State) -> bool:
    machine = state.machines.get(departure.machines[0])
    return departure.at <= state.at and (machine is None or (departure.in_place and machine.updating))


def _open(departure: Departure, found: list[Replacement], proven: set[str]) -> None:
    """Add a replacement to `found` for each removed machine that has ever been available.

    If the removed machine is itself a successor, the earlier replacement continues if it was never available. Otherwise
    the earlier one ends and a new one begins.
    """
    for name in departure.machines:
        for earlier in found:
            if earlier.successor == name or (earlier.departure.in_place and earlier.machine == name):
                earlier.closed = min(earlier.closed, departure.at)
        if name in proven:
            found.append(Replacement(name, departure.before.machines[name].pool, departure))


def _fill(replacement: Replacement, found: list[Replacement], state: State, proven: set[str]) -> None:
    if replacement.departure.in_place:
        replacement.candidates = {replacement.machine}
        if (updated := state.machines.get(replacement.machine)) is None or updated.available:
            replacement.successor, replacement.filled = updated and updated.name, state.at
        return
    members = state.members(replacement.pool)
    replacement.candidates |= {machine.name for machine in members if machine.created >= replacement.departure.at}
    found = [other for other in found if not other.departure.in_place]
    taken = {other.successor for other in found}
    arrived = [machine.name for machine in members if machine.name in (replacement.candidates & proven) - taken]
    empty_slots = state.pools[replacement.pool].replicas - sum(machine.name in proven for machine in members)
    waiting = sum(other.pool == replacement.pool and other.filled == math.inf for other in found)
    if arrived or waiting > empty_slots:
        replacement.successor, replacement.filled = next(iter(arrived), None), state.at


def _soaked(replacement: Replacement, history: History) -> float:
    """Return when the replacement's soak time ends.

    A scale-down has no soak time and ends when its checks pass. The same is allowed for a removal without a permit,
    because the run may have had to infer its replacement record.
    """
    soaks = replacement.successor and replacement.departure.permit
    return replacement.filled + (history.settings.soak - ROUNDING if soaks else 0)
