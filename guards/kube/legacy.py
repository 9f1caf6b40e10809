"""Convert the logs, status messages and Lease data of earlier releases to the current data model.

Earlier releases stored a run's history and result as plain text, where the current one stores JSON. Their Workflows and
Leases must still be readable after an upgrade, so this module recovers the fields from that text.

The patterns describe what those releases wrote. Do not adapt them when a current log line is reworded.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from itertools import takewhile
from typing import Any, cast

from guards.core.history import (
    Ended,
    Event,
    EventsDropped,
    FindingReported,
    MachineChanged,
    MachineState,
    MachineWaiting,
)
from guards.core.lease_state import LastRun
from guards.core.verdict import Decision, Finding, Result
from guards.exits import Exit
from guards.shared.hooks import Phase
from guards.shared.remedies import Risk
from guards.shared.rules import RuleId
from guards.shared.text import split_clauses

_PAUSE_COMMANDS = re.compile(r"\.? Brake: (?:(.+?) \(release with (?:.+?\)\.|.*$)|.*$)")
"""The end of a status message that lists the commands which pause the rollout. It may be truncated."""
_COUNTS_LINE = re.compile(
    r"(?P<scope>control-plane|workers|cluster): (?P<available>\d+)/(?P<replicas>\d+) available, "
    r"deleting \d+ \((?P<deleting>.*?)\), notReady \d+ \((?P<down>.*)\)"
)
"""A log line such as `workers: 2/3 available, deleting 1 (w-1), notReady 0 (none)`."""
_UNSEEN_LINE = re.compile(r"\s*(?:control-plane|workers|cluster): cannot be seen, not counted as down: (.*) \[G4\]")
_OUTDATED = re.compile(r"\d+ outdated \(([^()]*)\)")
_MACHINE_AND_REASON = re.compile(r"(?:\(|, )([a-z0-9.-]+): ([^,()]+)")
_FINDING_LINE = re.compile(r"\s*(?P<text>.*) \[(?P<rule>[\w-]+)\]")
_EXIT_LINE = re.compile(r"exit (?P<code>\d+): (?P<message>.*)")
_TRUNCATION_SUFFIX = re.compile(r" and \d+ more$")
_CAUSE_WITH_RULE = re.compile(r"(.+?) \[([\w-]+)\](?:; |\.?$)")
"""One cause with its rule, in a message of the form `CAUSE [RULE]; CAUSE [RULE].`"""
_ADVICE = re.compile(r"(?i)(next|then|check|or|if|to|unless|repair first)\b|.*\b(kubectl|capi-rollout|argo|talosctl) ")
"""A clause that gives advice: it starts like an instruction, or contains a command."""
_WAIVER = re.compile(r"add ([\w-]+/\S+) to preconditions\.waive")
_PROVISIONING = ("waiting for infrastructure", "no node yet")


def split_commands(message: str) -> tuple[str, tuple[str, ...]]:
    """Split a failed step's status message into the failure reason and the suggested commands for pausing the rollout.

    Truncated commands are dropped. This is not only for old releases: the current release also uses it to parse Argo's
    message for a step that left no outputs.
    """
    brake = _PAUSE_COMMANDS.search(message)
    # Keep a full stop if another sentence follows.
    reason = _PAUSE_COMMANDS.sub(lambda match: "." if message.startswith(" ", match.end()) else "", message)
    if brake is None or not brake[1]:
        return reason, ()
    return reason, tuple(brake[1].split("; "))


def convert_last_run(last: LastRun, stored: dict[str, Any]) -> LastRun:
    """Return the last run's result, converting the old format in which the pause commands were part of the message.

    `stored` is the raw JSON from the Lease.
    """
    if last.earlier:
        last = replace(last, earlier=convert_last_run(last.earlier, stored["earlier"]))
    if "commands" not in stored:
        sentence, commands = split_commands(last.sentence)
        last = replace(last, sentence=sentence, commands=commands)

    if "causes" in stored or last.exit in (None, Exit.DONE):
        return last
    result = recover_causes(last.result)
    return replace(last, causes=result.causes, label=result.label)


def recover_causes(result: Result) -> Result:
    """Return a failure that was stored only as a message, with the findings that the message cites.

    The remedies are not recovered. In plain text, a command that the run suggested looks the same as one that it
    merely quoted from another program's error.
    """
    label = Decision.REFUSED.value if result.sentence.startswith("refused: ") else ""
    message = result.sentence.removeprefix("refused: ")
    cited = _CAUSE_WITH_RULE.findall(message) if result.exit is Exit.REFUSED else []
    causes = [_parse_finding(text, rule) for text, rule in cited if rule != "override"]
    if not causes:
        causes = [_parse_finding(message, rule="")]
    return replace(result, causes=tuple(causes), label=label)


def _parse_finding(text: str, rule: str) -> Finding:
    """Build a finding from one cause in a message, without the advice that follows the cause.

    For an unmet precondition, the finding's `key` is the waiver that the advice names. Any other finding gets a `gist`,
    or short form, from the first clause.
    """
    first, *rest = split_clauses(text.removesuffix(".")) or [""]
    before_advice = takewhile(lambda clause: not _ADVICE.match(clause), rest)
    cause = Finding(cast("RuleId", rule), "; ".join([first, *before_advice]))

    if waiver := _WAIVER.search(text):
        return replace(cause, key=waiver[1])
    if rule == "hook" and " stays open" in text:
        return replace(cause, gist=first, key=Phase.AFTER_MACHINE.value)
    if rule:
        return replace(cause, gist=first)
    return replace(cause, gist=first.partition(", waiting for ")[0])


def parse_cited_rule(reason: str) -> str:
    """Return the rule that the reason of a suspension cites, or ""."""
    match = _FINDING_LINE.fullmatch(reason)
    return match["rule"] if match else ""


def convert_run_state(stored: Any) -> Any:
    """Convert the JSON of a run state that an earlier release stored to the current format.

    Release 0.1 wrote `pins` instead of `pinned`. Older releases also stored a single `command` with each wait,
    where there is now a list of `remedies`.
    """
    if not isinstance(stored, dict):
        return stored
    if "pins" in stored and "pinned" not in stored:
        stored = {**stored, "pinned": stored["pins"]}
    if isinstance(stored.get("waits"), list):
        stored = {**stored, "waits": [_convert_wait(wait) for wait in stored["waits"]]}
    return stored


def _convert_wait(stored: Any) -> Any:
    """Convert the `command` of a stored wait to a remedy. Return a wait without a command unchanged."""
    if not isinstance(stored, dict) or not stored.get("command"):
        return stored
    if stored.get("rule") == "deadlock":  # the CLI lists the current remedies
        return {**stored, "reason": str(stored.get("reason")).partition("; next: ")[0]}
    remedy = {"text": "override the gate, which may destroy data", "loss": Risk.DATA}
    if stored.get("rule") in ("approval", "suspended"):
        remedy = {"text": "let the run continue", "loss": Risk.NOTHING}
    return {**stored, "remedies": [{**remedy, "command": stored["command"]}]}


def events_from_log(lines: Sequence[tuple[datetime | None, str]], started_at: datetime) -> tuple[list[Event], int]:
    """Convert the log lines of an older release's run to events, and count the replaced machines.

    A line without a time marks a gap.
    """
    machines = _MachineTracker.from_log([text for _, text in lines])
    at = started_at
    history: list[Event] = []
    for time, text in lines:
        at = time or at
        if time is None:
            history.append(EventsDropped(at, of=MachineChanged.type, count=0))
            machines.available.clear()
        elif exit_line := _EXIT_LINE.fullmatch(text):
            reason, commands = split_commands(exit_line["message"])
            rule = parse_cited_rule(reason.rstrip("."))
            history.append(Ended(at, exit=int(exit_line["code"]), message=reason, commands=commands, rule=rule))
        else:
            history += machines.read(at, text)
            if finding := _FINDING_LINE.fullmatch(text):
                history.append(FindingReported(at, finding["rule"], finding["text"]))

    replaced = sum(min(len(names), machines.replicas[scope]) for scope, names in machines.replaced.items())
    return history, replaced


@dataclass
class _MachineTracker:
    """Infers machine states from log lines, which name only the machines that are deleting or not Ready."""

    scopes: set[str]
    scopes_with_deletions: set[str]
    """The parts of the cluster in which the log shows a machine being deleted.

    A part is the control plane, the workers or the whole cluster.
    """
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
            if counts := _COUNTS_LINE.fullmatch(line):
                machines.scopes.add(counts["scope"])
                if deleting := _parse_names(counts["deleting"]):
                    machines.scopes_with_deletions.add(counts["scope"])
                    machines.old_machines.update(deleting)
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
        counts = _COUNTS_LINE.fullmatch(line)
        if counts and counts["scope"] in self.scopes:
            yield from self._apply_counts(at, counts)
        elif unseen := _UNSEEN_LINE.fullmatch(line):
            for scope, states in self.states.items():
                hidden = [name for name in _parse_names(unseen[1]) if states.get(name) is MachineState.DOWN]
                for name in hidden:
                    yield self._set_state(at, scope, name, MachineState.UNSEEN)
        elif "waiting for" in line:
            for name, reason in _MACHINE_AND_REASON.findall(line):
                yield MachineWaiting(at, name, reason.strip())

    def _apply_counts(self, at: datetime, counts: re.Match[str]) -> Iterator[Event]:
        """Yield the changes of state that a line of counts implies."""
        scope = counts["scope"]
        after_gap = scope not in self.available  # it is the scope's first line, or the first after a gap
        before = dict(self.states.setdefault(scope, {}))
        after = _certain_states(before, counts)
        after |= self._inferred_states(before, after, counts, after_gap=after_gap)
        self.available[scope] = int(counts["available"])
        self.replicas[scope] = int(counts["replicas"])

        listed = {*_parse_names(counts["deleting"]), *_parse_names(counts["down"])}
        for name, state in after.items():
            if after_gap and state is MachineState.ABSENT:  # its replica may have been refilled during the gap
                self.states[scope][name] = state
            elif state is not before.get(name) or (after_gap and name in listed):
                yield self._set_state(at, scope, name, state)

    def _inferred_states(
        self,
        before: dict[str, MachineState],
        certain: dict[str, MachineState],
        counts: re.Match[str],
        *,
        after_gap: bool,
    ) -> dict[str, MachineState]:
        """Decide for each machine that first appears as not Ready whether it is starting or has failed.

        A machine that fails lowers the number of available machines, whereas a new one does not. So as many
        machines count as failed as are needed to explain the drop since the previous line.
        """
        scope = counts["scope"]
        unexplained_losses = 0
        if not after_gap:
            ready_before = sum(before.get(name, MachineState.READY) is MachineState.READY for name in certain)
            ready_after = sum(state is MachineState.READY for state in certain.values())
            unexplained_losses = self.available[scope] + ready_after - ready_before - int(counts["available"])
        # Without an earlier count to compare with, only a deletion in this scope suggests a new machine.
        may_be_new = not after_gap or scope in self.scopes_with_deletions

        inferred = {}
        for name in dict.fromkeys(_parse_names(counts["down"])):
            if name in certain:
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
        if (self.states[scope].get(name), state) == (MachineState.STARTING, MachineState.READY):
            self.replaced.setdefault(scope, set()).add(name)
        self.states[scope][name] = state
        return MachineChanged(at, name, state, scope)


def _certain_states(before: dict[str, MachineState], counts: re.Match[str]) -> dict[str, MachineState]:
    """Return the states of the machines that are deleting, or that an earlier line has named."""
    deleting = _parse_names(counts["deleting"])
    down = _parse_names(counts["down"])
    states = {}
    is_truncated = _TRUNCATION_SUFFIX.search(counts["deleting"]) or _TRUNCATION_SUFFIX.search(counts["down"])
    if not is_truncated:  # only then is a machine that the line omits either gone or Ready
        for name, state in before.items():
            if name not in (*deleting, *down):
                was_removed = state in (MachineState.DELETING, MachineState.ABSENT)
                states[name] = MachineState.ABSENT if was_removed else MachineState.READY

    for name in deleting:
        states[name] = MachineState.DELETING
    for name in down:
        if name in before and name not in deleting:
            states[name] = MachineState.DOWN if before[name] is MachineState.READY else before[name]
    return states


def _parse_names(listed: str) -> list[str]:
    """Parse a list of names from a log line, such as `none` or `w-1, w-2 and 3 more`."""
    return [] if listed == "none" else _TRUNCATION_SUFFIX.sub("", listed).split(", ")
