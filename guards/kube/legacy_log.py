"""Reconstruct the history of a run from the text log that an earlier release stored in its Workflow.

Those releases recorded no events. They logged findings, the exit code, and machine counts for each scope: the control
plane, the workers or the whole cluster. A machine that is not Ready can be a new one that is starting or an old one
that has failed, so the log is read twice: first for hints as to which is which, and then line by line.

The patterns describe what those releases wrote. Do not adapt them when a current log line is reworded.
"""

import re
from collections.abc import Iterator, Sequence
from datetime import datetime

from guards.core.history import Ended, Event, EventsDropped, FindingReported, MachineChanged, MachineWaiting
from guards.kube.legacy import FINDING_LINE, parse_cited_rule, split_pause_commands
from guards.kube.legacy_counts import parse_counts, parse_names
from guards.kube.legacy_machines import LogHints, MachineTracker

_UNSEEN_LINE = re.compile(r"\s*(?:control-plane|workers|cluster): cannot be seen, not counted as down: (.*) \[G4\]")
_OUTDATED = re.compile(r"\d+ outdated \(([^()]*)\)")
_MACHINE_AND_REASON = re.compile(r"(?:\(|, )([a-z0-9.-]+): ([^,()]+)")
"""One entry of a list such as `(w-4: no node yet, w-5: waiting for infrastructure)`."""
_EXIT_LINE = re.compile(r"exit (?P<code>\d+): (?P<message>.*)")
_PROVISIONING = ("waiting for infrastructure", "no node yet")


def events_from_log(lines: Sequence[tuple[datetime | None, str]], started_at: datetime) -> tuple[list[Event], int]:
    """Convert the log lines of an older release's run to events, and count the replaced machines.

    A line without a time marks a gap, where lines were dropped from the log.
    """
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


def _create_trackers(lines: Sequence[str]) -> dict[str, MachineTracker]:
    """Return a tracker for each scope in the log, in order of appearance."""
    hints = _collect_hints(lines)
    trackers = {}
    for line in lines:
        counts = parse_counts(line)
        if counts and counts.scope not in trackers:
            trackers[counts.scope] = MachineTracker(counts.scope, hints)
    if "cluster" in trackers:  # it includes the control plane, which would otherwise count twice
        return {"cluster": trackers["cluster"]}
    return trackers


def _collect_hints(lines: Sequence[str]) -> LogHints:
    hints = LogHints()
    for line in lines:
        counts = parse_counts(line)
        if counts and counts.deleting:
            hints.scopes_with_deletions.add(counts.scope)
            hints.old_machines.update(counts.deleting)
        for name, reason in _MACHINE_AND_REASON.findall(line):
            if reason.startswith(_PROVISIONING):
                hints.new_machines.add(name)
    for outdated in _OUTDATED.findall("\n".join(lines)):
        hints.old_machines.update(parse_names(outdated))
    return hints


def _machine_events(trackers: dict[str, MachineTracker], at: datetime, line: str) -> Iterator[Event]:
    """Yield what one log line says about machines."""
    counts = parse_counts(line)
    if counts and counts.scope in trackers:
        yield from trackers[counts.scope].apply_counts(at, counts)
    elif unseen := _UNSEEN_LINE.fullmatch(line):
        for tracker in trackers.values():
            yield from tracker.mark_unseen(at, parse_names(unseen[1]))
    elif "waiting for" in line:
        for name, reason in _MACHINE_AND_REASON.findall(line):
            yield MachineWaiting(at, name, reason.strip())
