"""Reconstruct the history of a run from the text log that an earlier release stored in its Workflow.

Those releases recorded no events. They logged a *line of counts* for each scope, which names only the machines that are
deleting or not Ready:

    workers: 2/3 available, deleting 1 (w-1), notReady 0 (none)
    workers: 2/3 available, deleting 0 (none), notReady 1 (w-4)
    workers: 3/3 available, deleting 0 (none), notReady 0 (none)

Comparing consecutive lines shows what has happened. Here, w-1 was deleted, and then w-4 started and became Ready.

The patterns describe what those releases wrote. Do not adapt them when a current log line is reworded.

The hard part is that "notReady" covers both a successor that is starting and an old machine that has failed. So the log
is read twice. `_MachineTracker.from_log` first collects every hint as to which machines are old and which are new.
`_MachineTracker.read` then takes the lines in order. For each line of counts, `_read_known_states` settles the machines
that are deleting or were named before, and `_infer_states` decides about the rest.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime

from guards.core.history import (
    Ended,
    Event,
    EventsDropped,
    FindingReported,
    MachineChanged,
    MachineState,
    MachineWaiting,
)
from guards.kube.legacy import FINDING_LINE, parse_cited_rule, split_pause_commands

_COUNTS_LINE = re.compile(
    r"(?P<scope>control-plane|workers|cluster): (?P<available>\d+)/(?P<replicas>\d+) available, "
    r"deleting \d+ \((?P<deleting>.*?)\), notReady \d+ \((?P<down>.*)\)"
)
"""A log line such as `workers: 2/3 available, deleting 1 (w-1), notReady 0 (none)`."""
_UNSEEN_LINE = re.compile(r"\s*(?:control-plane|workers|cluster): cannot be seen, not counted as down: (.*) \[G4\]")
_OUTDATED = re.compile(r"\d+ outdated \(([^()]*)\)")
_MACHINE_AND_REASON = re.compile(r"(?:\(|, )([a-z0-9.-]+): ([^,()]+)")
"""One entry of a list such as `(w-4: no node yet, w-5: waiting for infrastructure)`."""
_EXIT_LINE = re.compile(r"exit (?P<code>\d+): (?P<message>.*)")
_TRUNCATION_SUFFIX = re.compile(r" and \d+ more$")
_PROVISIONING = ("waiting for infrastructure", "no node yet")


def events_from_log(lines: Sequence[tuple[datetime | None, str]], started_at: datetime) -> tuple[list[Event], int]:
    """Convert the log lines of an older release's run to events, and count the replaced machines.

    A line without a time marks a gap, where lines were dropped from the log.
    """
    machines = _MachineTracker.from_log([text for _, text in lines])
    at = started_at
    history: list[Event] = []
    for time, text in lines:
        at = time or at
        if time is None:
            history.append(EventsDropped(at, of=MachineChanged.type, count=0))
            machines.note_gap()
        elif exit_line := _EXIT_LINE.fullmatch(text):
            reason, commands = split_pause_commands(exit_line["message"])
            rule = parse_cited_rule(reason.rstrip("."))
            history.append(Ended(at, exit=int(exit_line["code"]), message=reason, commands=commands, rule=rule))
        else:
            history += machines.read(at, text)
            if finding := FINDING_LINE.fullmatch(text):
                history.append(FindingReported(at, finding["rule"], finding["text"]))

    return history, machines.count_replaced()


@dataclass(frozen=True, slots=True)
class _Counts:
    """One line of counts."""

    scope: str
    available: int
    replicas: int
    deleting: list[str]
    down: list[str]
    is_truncated: bool

    @property
    def names(self) -> list[str]:
        return self.deleting + self.down


def _parse_counts(line: str) -> _Counts | None:
    match = _COUNTS_LINE.fullmatch(line)
    if match is None:
        return None
    return _Counts(
        scope=match["scope"],
        available=int(match["available"]),
        replicas=int(match["replicas"]),
        deleting=_parse_names(match["deleting"]),
        down=_parse_names(match["down"]),
        is_truncated=any(_TRUNCATION_SUFFIX.search(names) for names in (match["deleting"], match["down"])),
    )


@dataclass
class _MachineTracker:
    """Infers machine states from log lines, which name only the machines that are deleting or not Ready."""

    scopes: set[str]
    """The scopes whose lines of counts are read: `control-plane` and `workers`, or `cluster` for both together."""
    scopes_with_deletions: set[str]
    """The scopes in which the log shows a machine being deleted."""
    old_machines: set[str]
    """The machines that some line lists as outdated or deleting, and that therefore are not successors."""
    new_machines: set[str]
    """The machines that some line shows waiting for infrastructure or for a Node, and that therefore are new."""
    states: dict[str, dict[str, MachineState]] = field(default_factory=dict)
    """The last known state of each machine, by scope and name."""
    available: dict[str, int] = field(default_factory=dict)
    """The number of available machines in each scope's previous line of counts. A gap in the log clears it."""
    replicas: dict[str, int] = field(default_factory=dict)
    replaced: dict[str, set[str]] = field(default_factory=dict)
    """The names of the new machines that have become Ready, by scope."""

    @classmethod
    def from_log(cls, lines: Sequence[str]) -> "_MachineTracker":
        """Scan the whole log in advance, to learn which machines are old and which are new."""
        machines = cls(scopes=set(), scopes_with_deletions=set(), old_machines=set(), new_machines=set())
        for line in lines:
            if counts := _parse_counts(line):
                machines.scopes.add(counts.scope)
                if counts.deleting:
                    machines.scopes_with_deletions.add(counts.scope)
                    machines.old_machines.update(counts.deleting)
            for name, reason in _MACHINE_AND_REASON.findall(line):
                if reason.startswith(_PROVISIONING):
                    machines.new_machines.add(name)

        for outdated in _OUTDATED.findall("\n".join(lines)):
            machines.old_machines.update(_parse_names(outdated))
        if "cluster" in machines.scopes:  # a shared budget lists the control plane twice
            machines.scopes = {"cluster"}
        return machines

    def read(self, at: datetime, line: str) -> Iterator[Event]:
        """Yield the events that one log line implies."""
        counts = _parse_counts(line)
        if counts and counts.scope in self.scopes:
            yield from self._apply_counts(at, counts)
        elif unseen := _UNSEEN_LINE.fullmatch(line):
            for scope, states in self.states.items():
                hidden = [name for name in _parse_names(unseen[1]) if states.get(name) is MachineState.DOWN]
                for name in hidden:
                    yield self._set_state(at, scope, name, MachineState.UNSEEN)
        elif "waiting for" in line:
            for name, reason in _MACHINE_AND_REASON.findall(line):
                yield MachineWaiting(at, name, reason.strip())

    def note_gap(self) -> None:
        """Forget the previous counts, which cannot be compared across dropped lines."""
        self.available.clear()

    def count_replaced(self) -> int:
        """Return how many new machines have become Ready, counting at most a scope's number of replicas."""
        total = 0
        for scope, names in self.replaced.items():
            total += min(len(names), self.replicas[scope])
        return total

    def _apply_counts(self, at: datetime, counts: _Counts) -> Iterator[Event]:
        """Yield the changes of state that a line of counts implies."""
        scope = counts.scope
        after_gap = scope not in self.available  # it is the scope's first line, or the first after a gap
        before = dict(self.states.setdefault(scope, {}))
        after = _read_known_states(before, counts)
        after |= self._infer_states(before, after, counts, after_gap=after_gap)
        self.available[scope] = counts.available
        self.replicas[scope] = counts.replicas

        for name, state in after.items():
            has_changed = state is not before.get(name)
            needs_restating = after_gap and name in counts.names
            if after_gap and state is MachineState.ABSENT:
                # No event, because a successor may have taken the machine's place during the gap.
                self.states[scope][name] = state
            elif has_changed or needs_restating:
                yield self._set_state(at, scope, name, state)

    def _infer_states(
        self,
        before: dict[str, MachineState],
        known_states: dict[str, MachineState],
        counts: _Counts,
        *,
        after_gap: bool,
    ) -> dict[str, MachineState]:
        """Decide for each machine that first appears as not Ready whether it is starting or has failed.

        A machine that fails lowers the number of available machines, whereas a new one does not. So as many
        machines count as failed as are needed to explain the drop since the previous line.

        In the module's example, w-4 appears while the count stays at 2/3, so it is starting. Had the count dropped to
        1/3, w-4 would have been available before, and would count as failed.
        """
        scope = counts.scope
        unexplained_losses = 0
        if not after_gap:
            expected_available = self.available[scope] + _ready_count_change(before, known_states)
            unexplained_losses = expected_available - counts.available
        # Without an earlier count to compare with, only a deletion in this scope suggests a new machine.
        may_be_new = not after_gap or scope in self.scopes_with_deletions

        inferred = {}
        for name in dict.fromkeys(counts.down):
            if name in known_states:
                continue
            looks_new = may_be_new and unexplained_losses <= 0 and name not in self.old_machines
            if name in self.new_machines or looks_new:
                inferred[name] = MachineState.STARTING
            else:
                inferred[name] = MachineState.DOWN
                unexplained_losses -= 1
        return inferred

    def _set_state(self, at: datetime, scope: str, name: str, state: MachineState) -> MachineChanged:
        """Record a machine's new state, and return the event for it."""
        was_starting = self.states[scope].get(name) is MachineState.STARTING
        if was_starting and state is MachineState.READY:
            self.replaced.setdefault(scope, set()).add(name)
        self.states[scope][name] = state
        return MachineChanged(at, name, state, scope)


def _ready_count_change(before: dict[str, MachineState], after: dict[str, MachineState]) -> int:
    """Return how many more of the machines in `after` are Ready than before. Negative if fewer are."""
    # A machine that no earlier line has named was Ready.
    old_states = [before.get(name, MachineState.READY) for name in after]
    new_states = list(after.values())
    return new_states.count(MachineState.READY) - old_states.count(MachineState.READY)


def _read_known_states(before: dict[str, MachineState], counts: _Counts) -> dict[str, MachineState]:
    """Return the states of the machines that are deleting, or that an earlier line has named."""
    states = {}
    if not counts.is_truncated:  # only then is a machine that the line omits either gone or Ready
        for name, state in before.items():
            if name not in counts.names:
                was_removed = state in (MachineState.DELETING, MachineState.ABSENT)
                states[name] = MachineState.ABSENT if was_removed else MachineState.READY

    for name in counts.deleting:
        states[name] = MachineState.DELETING
    for name in counts.down:
        if name in before and name not in counts.deleting:
            states[name] = MachineState.DOWN if before[name] is MachineState.READY else before[name]
    return states


def _parse_names(listed: str) -> list[str]:
    """Parse a list of names from a log line, such as `none` or `w-1, w-2 and 3 more`."""
    if listed == "none":
        return []
    return _TRUNCATION_SUFFIX.sub("", listed).split(", ")
