"""Derive from a history when each replacement was open (rule 1).

A replacement closes here at the earliest time that the rules allow, so a gate that waits longer is never at fault.
"""

import math
from dataclasses import dataclass, field

from tests.replicated.model.facts import ROUNDING, Departure, History, State


@dataclass(slots=True)
class Replacement:
    machine: str
    pool: str
    departure: Departure
    candidates: set[str] = field(default_factory=set)
    """The machines created while the replica was missing. After a scale-up, any of them may be the successor."""
    successor: str | None = None
    filled: float = math.inf
    """When the successor became available, or the replica was scaled away."""
    rebuilt: float = math.inf
    """When the storage was first healthy after `filled`."""
    closed: float = math.inf

    def is_open(self, at: float) -> bool:
        return self.departure.at <= at < self.closed

    def describe(self, at: float) -> str:
        pending = "its successor" if at < self.filled else "the rebuild" if at < self.rebuilt else "the soak time"
        return f"the replacement of {self.machine} waits for {pending}"


def replacements_of(history: History) -> list[Replacement]:
    found: list[Replacement] = []
    proven: set[str] = set()  # machines that have been available
    departures = list(history.departures)
    for state in history.states:
        while departures and departures[0].machines[0] not in state.machines and departures[0].at <= state.at:
            _open(departures.pop(0), found, proven)
        proven |= {name for name, machine in state.machines.items() if machine.available}
        for replacement in found:
            if replacement.filled == math.inf:
                _fill(replacement, found, state, proven)
            if replacement.filled <= state.at < replacement.rebuilt and state.storage_healthy:
                replacement.rebuilt = state.at
                replacement.closed = min(replacement.closed, max(state.at, _soaked(replacement, history)))
    return found


def _open(departure: Departure, found: list[Replacement], proven: set[str]) -> None:
    """Open a replacement for each departing machine that has been available.

    A departing successor continues its record: in the old entry if it was never available, else in a new one.
    """
    for name in departure.machines:
        for earlier in found:
            if earlier.successor == name:
                earlier.closed = min(earlier.closed, departure.at)
        if name in proven:
            found.append(Replacement(name, departure.before.machines[name].pool, departure))


def _fill(replacement: Replacement, found: list[Replacement], state: State, proven: set[str]) -> None:
    members = state.members(replacement.pool)
    replacement.candidates |= {machine.name for machine in members if machine.created >= replacement.departure.at}
    taken = {other.successor for other in found}
    arrived = [machine.name for machine in members if machine.name in (replacement.candidates & proven) - taken]
    empty_slots = state.pools[replacement.pool].replicas - sum(machine.name in proven for machine in members)
    waiting = sum(other.pool == replacement.pool and other.filled == math.inf for other in found)
    if arrived or waiting > empty_slots:
        replacement.successor, replacement.filled = next(iter(arrived), None), state.at


def _soaked(replacement: Replacement, history: History) -> float:
    """Return when the replacement's soak ends.

    A scale-down does not soak and closes on its checks. So may a departure without a permit, whose record can be
    inferred.
    """
    soaks = replacement.successor and replacement.departure.permit
    return replacement.filled + (history.settings.soak - ROUNDING if soaks else 0)
