"""The only reader of text that earlier releases stored instead of fields: timelines, status messages and Leases.

The patterns describe what those releases wrote. Do not adapt them when a log line is reworded.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from itertools import takewhile
from typing import Any, cast

from guards.core.history import Dropped, Ended, Event, MachineChanged, Reported, State, Waiting
from guards.core.lease_state import LastRun
from guards.core.verdict import Decision, Finding, Result
from guards.exits import Exit
from guards.shared.hooks import Phase
from guards.shared.remedies import Risk
from guards.shared.rules import RuleId
from guards.shared.text import clauses

_BRAKE = re.compile(r"\.? Brake: (?:(.+?) \(release with (?:.+?\)\.|.*$)|.*$)")
"""The end of a status message that lists the commands which pause the rollout. It may be truncated."""
_COUNTS = re.compile(
    r"(?P<scope>control-plane|workers|cluster): (?P<available>\d+)/(?P<replicas>\d+) available, "
    r"deleting \d+ \((?P<deleting>.*?)\), notReady \d+ \((?P<down>.*)\)"
)
"""A log line such as `workers: 2/3 available, deleting 1 (w-1), notReady 0 (none)`."""
_UNSEEN = re.compile(r"\s*(?:control-plane|workers|cluster): cannot be seen, not counted as down: (.*) \[G4\]")
_OUTDATED = re.compile(r"\d+ outdated \(([^()]*)\)")
_REASON = re.compile(r"(?:\(|, )([a-z0-9.-]+): ([^,()]+)")
_FINDING = re.compile(r"\s*(.*) \[([\w-]+)\]")
_EXIT = re.compile(r"exit (\d+): (.*)")
_MORE = re.compile(r" and \d+ more$")
_CITED = re.compile(r"(.+?) \[([\w-]+)\](?:; |\.?$)")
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
    brake = _BRAKE.search(message)
    # Keep a full stop if another sentence follows.
    reason = _BRAKE.sub(lambda match: "." if message.startswith(" ", match.end()) else "", message)
    if brake is None or not brake[1]:
        return reason, ()
    return reason, tuple(brake[1].split("; "))


def last_run(last: LastRun, stored: dict[str, Any]) -> LastRun:
    """Return the last run's result, converting the old format in which the pause commands were part of the message.

    `stored` is the raw JSON from the Lease.
    """
    if last.earlier:
        last = replace(last, earlier=last_run(last.earlier, stored["earlier"]))
    if "commands" not in stored:
        sentence, commands = split_commands(last.sentence)
        last = replace(last, sentence=sentence, commands=commands)
    if "causes" in stored or last.exit in (None, Exit.DONE):
        return last
    result = with_causes(last.result)
    return replace(last, causes=result.causes, label=result.label)


def with_causes(result: Result) -> Result:
    """Return a failure that was stored only as a message, with the causes that the message cites.

    Its advice is dropped: nothing tells a command that the run offered from one that it quoted.
    """
    label = Decision.REFUSED.value if result.sentence.startswith("refused: ") else ""
    message = result.sentence.removeprefix("refused: ")
    cited = _CITED.findall(message) if result.exit is Exit.REFUSED else []
    causes = [_cause(text, rule) for text, rule in cited if rule != "override"] or [_cause(message, "")]
    return replace(result, causes=tuple(causes), label=label)


def _cause(text: str, rule: str) -> Finding:
    first, *rest = clauses(text.removesuffix(".")) or [""]
    before_advice = takewhile(lambda clause: not _ADVICE.match(clause), rest)
    cause = Finding(cast("RuleId", rule), "; ".join([first, *before_advice]))
    if waiver := _WAIVER.search(text):
        return replace(cause, key=waiver[1])
    if rule == "hook" and " stays open" in text:
        return replace(cause, gist=first, key=Phase.AFTER_MACHINE.value)
    if rule:
        return replace(cause, gist=first)
    return replace(cause, gist=first.partition(", waiting for ")[0])


def rule_of(reason: str) -> str:
    """Return the rule that the reason of a suspension cites, or ""."""
    match = _FINDING.fullmatch(reason)
    return match[2] if match else ""


def memory(stored: Any) -> Any:
    """Return the run state's JSON in today's form.

    Release 0.1 wrote `pins` for `pinned`. Until waits had remedies, they had a command and advice in their reason.
    """
    if not isinstance(stored, dict):
        return stored
    if "pins" in stored and "pinned" not in stored:
        stored = {**stored, "pinned": stored["pins"]}
    if isinstance(stored.get("waits"), list):
        stored = {**stored, "waits": [_convert_wait(wait) for wait in stored["waits"]]}
    return stored


def _convert_wait(stored: Any) -> Any:
    if not isinstance(stored, dict) or not stored.get("command"):
        return stored
    if stored.get("rule") == "deadlock":  # the CLI lists the current remedies
        return {**stored, "reason": str(stored.get("reason")).partition("; next: ")[0]}
    remedy = {"text": "override the gate, which may destroy data", "loss": Risk.DATA}
    if stored.get("rule") in ("approval", "suspended"):
        remedy = {"text": "let the run continue", "loss": Risk.NOTHING}
    return {**stored, "remedies": [{**remedy, "command": stored["command"]}]}


def events(lines: Sequence[tuple[datetime | None, str]], began: datetime) -> tuple[list[Event], int]:
    """Convert the log lines of an older release's run to events, and count the replaced machines.

    A line without a time marks a gap.
    """
    machines = _Machines.from_log([text for _, text in lines])
    at = began
    history: list[Event] = []
    for time, text in lines:
        at = time or at
        if time is None:
            history.append(Dropped(at, MachineChanged.type, 0))
            machines.available.clear()
        elif ended := _EXIT.fullmatch(text):
            reason, commands = split_commands(ended[2])
            rule = _FINDING.fullmatch(reason.rstrip("."))
            history.append(Ended(at, int(ended[1]), reason, commands, rule=rule[2] if rule else ""))
        else:
            history += machines.read(at, text)
            if finding := _FINDING.fullmatch(text):
                history.append(Reported(at, finding[2], finding[1]))
    replaced = sum(min(len(names), machines.replicas[scope]) for scope, names in machines.replaced.items())
    return history, replaced


@dataclass
class _Machines:
    """Infers machine states from log lines, which name only the machines that are deleting or not Ready."""

    scopes: set[str]
    rolled: set[str]
    """The parts of the cluster in which the log shows a machine being deleted.

    A part is the control plane, the workers or the whole cluster.
    """
    old: set[str]
    """The machines that some line lists as outdated or deleting, and that therefore are not successors."""
    provisioned: set[str]
    """The machines that some line shows waiting for infrastructure or for a Node, and that therefore are new."""
    states: dict[str, dict[str, State]] = field(default_factory=dict)
    available: dict[str, int] = field(default_factory=dict)
    replicas: dict[str, int] = field(default_factory=dict)
    replaced: dict[str, set[str]] = field(default_factory=dict)

    @classmethod
    def from_log(cls, lines: Sequence[str]) -> "_Machines":
        machines = cls(scopes=set(), rolled=set(), old=set(), provisioned=set())
        for line in lines:
            if counts := _COUNTS.fullmatch(line):
                machines.scopes.add(counts["scope"])
                if deleting := _names(counts["deleting"]):
                    machines.rolled.add(counts["scope"])
                    machines.old.update(deleting)
            for name, reason in _REASON.findall(line):
                if reason.startswith(_PROVISIONING):
                    machines.provisioned.add(name)
        for outdated in _OUTDATED.findall("\n".join(lines)):
            machines.old.update(_names(outdated))
        if "cluster" in machines.scopes:  # a shared budget lists the control plane twice
            machines.scopes = {"cluster"}
        return machines

    def read(self, at: datetime, line: str) -> Iterator[Event]:
        counts = _COUNTS.fullmatch(line)
        if counts and counts["scope"] in self.scopes:
            yield from self._count(at, counts)
        elif unseen := _UNSEEN.fullmatch(line):
            for scope, states in self.states.items():
                hidden = [name for name in _names(unseen[1]) if states.get(name) is State.DOWN]
                for name in hidden:
                    yield self._change(at, scope, name, State.UNSEEN)
        elif "waiting for" in line:
            for name, reason in _REASON.findall(line):
                yield Waiting(at, name, reason.strip())

    def _count(self, at: datetime, counts: re.Match[str]) -> Iterator[Event]:
        """Yield the changes of state that a line of counts implies."""
        scope = counts["scope"]
        resumed = scope not in self.available  # it is the scope's first line, or the first after a gap
        before = dict(self.states.setdefault(scope, {}))
        after = _certain_states(before, counts)
        after |= self._inferred_states(before, after, counts, resumed=resumed)
        self.available[scope] = int(counts["available"])
        self.replicas[scope] = int(counts["replicas"])

        listed = {*_names(counts["deleting"]), *_names(counts["down"])}
        for name, state in after.items():
            if resumed and state is State.ABSENT:  # its replica may have been refilled during the gap
                self.states[scope][name] = state
            elif state is not before.get(name) or (resumed and name in listed):
                yield self._change(at, scope, name, state)

    def _inferred_states(
        self, before: dict[str, State], certain: dict[str, State], counts: re.Match[str], *, resumed: bool
    ) -> dict[str, State]:
        """Decide for each machine that first appears as not Ready whether it is starting or has failed."""
        scope = counts["scope"]
        unexplained_losses = 0
        if not resumed:
            ready_before = sum(before.get(name, State.READY) is State.READY for name in certain)
            ready_after = sum(state is State.READY for state in certain.values())
            unexplained_losses = self.available[scope] + ready_after - ready_before - int(counts["available"])
        # Without an earlier count to compare with, only a deletion in this scope suggests a new machine.
        may_be_new = not resumed or scope in self.rolled

        inferred = {}
        for name in dict.fromkeys(_names(counts["down"])):
            if name in certain:
                continue
            looks_new = may_be_new and unexplained_losses <= 0 and name not in self.old
            if name in self.provisioned or looks_new:
                inferred[name] = State.STARTING
            else:
                inferred[name] = State.DOWN
                unexplained_losses -= 1
        return inferred

    def _change(self, at: datetime, scope: str, name: str, state: State) -> MachineChanged:
        if (self.states[scope].get(name), state) == (State.STARTING, State.READY):
            self.replaced.setdefault(scope, set()).add(name)
        self.states[scope][name] = state
        return MachineChanged(at, name, state, scope)


def _certain_states(before: dict[str, State], counts: re.Match[str]) -> dict[str, State]:
    """Return the states of the machines that are deleting, or that an earlier line has named."""
    deleting = _names(counts["deleting"])
    down = _names(counts["down"])
    states = {}
    is_truncated = _MORE.search(counts["deleting"]) or _MORE.search(counts["down"])
    if not is_truncated:  # only then is a machine that the line omits either gone or Ready
        for name, state in before.items():
            if name not in (*deleting, *down):
                states[name] = State.ABSENT if state in (State.DELETING, State.ABSENT) else State.READY
    for name in deleting:
        states[name] = State.DELETING
    for name in down:
        if name in before and name not in deleting:
            states[name] = State.DOWN if before[name] is State.READY else before[name]
    return states


def _names(listed: str) -> list[str]:
    return [] if listed == "none" else _MORE.sub("", listed).split(", ")
