"""Reconstruct the history of a run from the text log in a Workflow that has no events.

Such a log has findings, the exit code, and machine counts for each scope, which is the control
plane, the workers or the whole cluster. A line names only the machines that are deleting or not Ready:

    workers: 2/3 available, deleting 1 (w-1), notReady 0 (none)
    workers: 2/3 available, deleting 0 (none), notReady 1 (w-4)
    workers: 3/3 available, deleting 0 (none), notReady 0 (none)

Comparing consecutive lines shows that w-1 was deleted, and that w-4 then started and became Ready. A *gap* is a place
where lines were dropped from the log. Counts are not compared across it.

A machine that is not Ready can be a new one that is starting or an old one that has failed, so the log is read twice:
first for hints as to which is which, and then line by line.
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
from guards.kube.migrations.messages import FINDING_LINE, parse_cited_rule, split_pause_commands

_COUNTS_LINE = re.compile(
    r"(?P<scope>control-plane|workers|cluster): (?P<available>\d+)/(?P<replicas>\d+) available, "
    r"deleting \d+ \((?P<deleting>.*?)\), notReady \d+ \((?P<down>.*)\)"
)
_TRUNCATION_SUFFIX = re.compile(r" and \d+ more$")

_UNSEEN_LINE = re.compile(r"\s*(?:control-plane|workers|cluster): cannot be seen, not counted as down: (.*) \[G4\]")
_OUTDATED = re.compile(r"\d+ outdated \(([^()]*)\)")
_MACHINE_AND_REASON = re.compile(r"(?:\(|, )([a-z0-9.-]+): ([^,()]+)")
"""One entry of a list such as `(w-4: no node yet, w-5: waiting for infrastructure)`."""
_EXIT_LINE = re.compile(r"exit (?P<code>\d+): (?P<message>.*)")
_PROVISIONING = ("waiting for infrastructure", "no node yet")


def events_from_log(lines: Sequence[tuple[datetime | None, str]], started_at: datetime) -> tuple[list[Event], int]:
    """Convert a log to events, and count the replaced machines. A line without a time is a gap."""
    trackers = _create_trackers([text for _, text in lines])
    at = started_at
    history: list[Event] = []
    for time, text in lines:
        at = time or at
        if time is None:
            history.append(EventsDropped(at, of=MachineChanged.type, count=0))
            for tracker in trackers.values():
                tracker.note_gap()
        elif exit_line := _EXIT_LINE.fullmatch(text):
            reason, commands = split_pause_commands(exit_line["message"])
            rule = parse_cited_rule(reason.rstrip("."))
            history.append(Ended(at, exit=int(exit_line["code"]), message=reason, commands=commands, rule=rule))
        else:
            history += _machine_events(trackers, at, text)
            if finding := FINDING_LINE.fullmatch(text):
                history.append(FindingReported(at, finding["rule"], finding["text"]))

    return history, sum(tracker.replaced_count for tracker in trackers.values())


@dataclass(frozen=True, slots=True)
class _MachineCounts:
    """The machines of one scope: the control plane, the workers or the whole cluster."""

    scope: str
    available: int
    replicas: int
    deleting: list[str]
    down: list[str]
    is_truncated: bool  # a list ends like `and 3 more`, so some names are missing

    @property
    def names(self) -> list[str]:
        return self.deleting + self.down


def _parse_counts(line: str) -> _MachineCounts | None:
    match = _COUNTS_LINE.fullmatch(line)
    if match is None:
        return None
    return _MachineCounts(
        scope=match["scope"],
        available=int(match["available"]),
        replicas=int(match["replicas"]),
        deleting=_parse_names(match["deleting"]),
        down=_parse_names(match["down"]),
        is_truncated=any(_TRUNCATION_SUFFIX.search(names) for names in (match["deleting"], match["down"])),
    )


def _parse_names(listed: str) -> list[str]:
    """Parse a list of names from a log line, such as `none` or `w-1, w-2 and 3 more`."""
    if listed == "none":
        return []
    return _TRUNCATION_SUFFIX.sub("", listed).split(", ")


@dataclass
class _LogHints:
    """What the log as a whole reveals about which machines are old and which are new."""

    old_machines: set[str] = field(default_factory=set)  # listed as outdated or deleting
    new_machines: set[str] = field(default_factory=set)  # shown waiting for infrastructure or for a Node
    scopes_with_deletions: set[str] = field(default_factory=set)


class _MachineTracker:
    """Follows the machines of one scope, such as `workers`, from line to line."""

    def __init__(self, scope: str, hints: _LogHints) -> None:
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

    def apply_counts(self, at: datetime, counts: _MachineCounts) -> list[MachineChanged]:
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

    def _infer_states(self, known_states: dict[str, MachineState], counts: _MachineCounts) -> dict[str, MachineState]:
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


def _create_trackers(lines: Sequence[str]) -> dict[str, _MachineTracker]:
    """Return a tracker for each scope in the log, in order of appearance."""
    hints = _collect_hints(lines)
    trackers = {}
    for line in lines:
        counts = _parse_counts(line)
        if counts and counts.scope not in trackers:
            trackers[counts.scope] = _MachineTracker(counts.scope, hints)
    if "cluster" in trackers:  # it includes the control plane, which would otherwise count twice
        return {"cluster": trackers["cluster"]}
    return trackers


def _collect_hints(lines: Sequence[str]) -> _LogHints:
    hints = _LogHints()
    for line in lines:
        counts = _parse_counts(line)
        if counts and counts.deleting:
            hints.scopes_with_deletions.add(counts.scope)
            hints.old_machines.update(counts.deleting)
        for name, reason in _MACHINE_AND_REASON.findall(line):
            if reason.startswith(_PROVISIONING):
                hints.new_machines.add(name)
    for outdated in _OUTDATED.findall("\n".join(lines)):
        hints.old_machines.update(_parse_names(outdated))
    return hints


def _machine_events(trackers: dict[str, _MachineTracker], at: datetime, line: str) -> Iterator[Event]:
    """Yield what one log line says about machines."""
    counts = _parse_counts(line)
    if counts and counts.scope in trackers:
        yield from trackers[counts.scope].apply_counts(at, counts)
    elif unseen := _UNSEEN_LINE.fullmatch(line):
        for tracker in trackers.values():
            yield from tracker.mark_unseen(at, _parse_names(unseen[1]))
    elif "waiting for" in line:
        for name, reason in _MACHINE_AND_REASON.findall(line):
            yield MachineWaiting(at, name, reason.strip())


def _read_known_states(previous_states: dict[str, MachineState], counts: _MachineCounts) -> dict[str, MachineState]:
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
    """Return how many more of the machines in `current_states` are Ready than before. Negative if fewer are."""
    # A machine that no earlier line has named was Ready.
    old_states = [previous_states.get(name, MachineState.READY) for name in current_states]
    new_states = list(current_states.values())
    return new_states.count(MachineState.READY) - old_states.count(MachineState.READY)
