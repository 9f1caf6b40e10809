"""Infer what happened to each machine from the counts that earlier releases logged.

A line names only the machines that are deleting or not Ready:

    workers: 2/3 available, deleting 1 (w-1), notReady 0 (none)
    workers: 2/3 available, deleting 0 (none), notReady 1 (w-4)
    workers: 3/3 available, deleting 0 (none), notReady 0 (none)

Comparing consecutive lines shows that w-1 was deleted, and that w-4 then started and became Ready.

A *gap* is a place where lines were dropped from the log. Counts are not compared across it.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime

from guards.core.history import MachineChanged, MachineState
from guards.kube.legacy_counts import MachineCounts


@dataclass
class LogHints:
    """What the log as a whole reveals about which machines are old and which are new."""

    old_machines: set[str] = field(default_factory=set)
    """Listed as outdated or deleting."""
    new_machines: set[str] = field(default_factory=set)
    """Shown waiting for infrastructure or for a Node."""
    scopes_with_deletions: set[str] = field(default_factory=set)


class MachineTracker:
    """Follows the machines of one scope, such as `workers`, from line to line."""

    def __init__(self, scope: str, hints: LogHints) -> None:
        self._scope = scope
        self._hints = hints
        self._states: dict[str, MachineState] = {}
        self._ready_successors: set[str] = set()
        self._available = 0
        self._replicas = 0
        self._is_after_gap = True  # the first line has nothing to be compared with either

    @property
    def replaced_count(self) -> int:
        """How many new machines have become Ready, up to the number of replicas."""
        return min(len(self._ready_successors), self._replicas)

    def note_gap(self) -> None:
        """Record that lines were dropped, so that the next counts are not compared with the previous ones."""
        self._is_after_gap = True

    def mark_unseen(self, at: datetime, names: Sequence[str]) -> list[MachineChanged]:
        """Correct the state of machines that seemed to be down, but merely could not be observed."""
        down_names = [name for name in names if self._states.get(name) is MachineState.DOWN]
        return [self._set_state(at, name, MachineState.UNSEEN) for name in down_names]

    def apply_counts(self, at: datetime, counts: MachineCounts) -> list[MachineChanged]:
        """Advance to the next line, and return the changes of state that it implies."""
        known_states = _read_known_states(self._states, counts)
        new_states = known_states | self._infer_states(known_states, counts)

        events = []
        for name, state in new_states.items():
            has_changed = state is not self._states.get(name)
            needs_restating = self._is_after_gap and name in counts.names
            if self._is_after_gap and state is MachineState.ABSENT:
                # No event, because a successor may have taken the machine's place during the gap.
                self._states[name] = state
            elif has_changed or needs_restating:
                events.append(self._set_state(at, name, state))

        self._available = counts.available
        self._replicas = counts.replicas
        self._is_after_gap = False
        return events

    def _infer_states(self, known_states: dict[str, MachineState], counts: MachineCounts) -> dict[str, MachineState]:
        """Decide for each machine that first appears as not Ready whether it is starting or has failed.

        Only a failure lowers the number of available machines. In the module's example, w-4 appears while the count
        stays at 2/3, so it is starting. Had the count dropped to 1/3, it would count as failed.
        """
        if self._is_after_gap:  # without a count to compare with, only a deletion suggests a new machine
            may_be_new = self._scope in self._hints.scopes_with_deletions
            unexplained_losses = 0
        else:
            may_be_new = True
            expected_available = self._available + _ready_count_change(self._states, known_states)
            unexplained_losses = expected_available - counts.available

        inferred_states = {}
        for name in dict.fromkeys(counts.down):
            if name in known_states:
                continue
            looks_new = may_be_new and unexplained_losses <= 0 and name not in self._hints.old_machines
            if name in self._hints.new_machines or looks_new:
                inferred_states[name] = MachineState.STARTING
            else:
                inferred_states[name] = MachineState.DOWN
                unexplained_losses -= 1
        return inferred_states

    def _set_state(self, at: datetime, name: str, state: MachineState) -> MachineChanged:
        """Record a machine's new state, and return the event for it."""
        if self._states.get(name) is MachineState.STARTING and state is MachineState.READY:
            self._ready_successors.add(name)
        self._states[name] = state
        return MachineChanged(at, name, state, self._scope)


def _read_known_states(previous_states: dict[str, MachineState], counts: MachineCounts) -> dict[str, MachineState]:
    """Return the states of the machines that are deleting, or that an earlier line has named."""
    states = {}
    if not counts.is_truncated:  # only then is a machine that the line omits either gone or Ready
        for name, state in previous_states.items():
            if name not in counts.names:
                was_removed = state in (MachineState.DELETING, MachineState.ABSENT)
                states[name] = MachineState.ABSENT if was_removed else MachineState.READY

    for name in counts.deleting:
        states[name] = MachineState.DELETING
    for name in counts.down:
        if name in previous_states and name not in counts.deleting:
            states[name] = MachineState.DOWN if previous_states[name] is MachineState.READY else previous_states[name]
    return states


def _ready_count_change(previous_states: dict[str, MachineState], current_states: dict[str, MachineState]) -> int:
    """Return how many more of the machines in `after` are Ready than before. Negative if fewer are."""
    # A machine that no earlier line has named was Ready.
    old_states = [previous_states.get(name, MachineState.READY) for name in current_states]
    new_states = list(current_states.values())
    return new_states.count(MachineState.READY) - old_states.count(MachineState.READY)
