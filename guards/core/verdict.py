"""What a look leads to."""

import re
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from enum import StrEnum

from guards.exits import Exit
from guards.naming import PAUSE_CLUSTER, PAUSED_ANNOTATION
from guards.rules import RuleId
from guards.text import cut, printable


class Decision(StrEnum):
    """The outcome of preflight or of a wait. The Workflow continues only on ROLL."""

    ROLL = "roll"
    SUPERSEDED = "superseded"
    BOOTSTRAPPING = "bootstrapping"
    CONVERGED = "converged"
    SCALING = "scaling"
    UNHEALTHY = "unhealthy"
    REFUSED = "refused"


RULE = re.compile(r" \[([\w-]+)\]$")
"""How the text of a Finding ends."""


@dataclass(frozen=True, slots=True)
class Finding:
    """A message from a check. `rule` names the check ("G2", "max-surge")."""

    rule: RuleId
    text: str
    subject: str = ""
    """The object it is about, as `Kind name`; "" where the text names it."""
    field: tuple[str, ...] = ()
    """The one that is wrong, from a pool's strategy down; empty where it is about no such field."""

    def __str__(self) -> str:
        return f"{self.subject}: {self.text} [{self.rule}]" if self.subject else f"{self.text} [{self.rule}]"


@dataclass(frozen=True, slots=True)
class Wait:
    """A deliberate reason to withhold a permit, or to delay the end of a step (guards.core.gate.waits)."""

    rule: RuleId
    reason: str
    seen: str = ""
    """The value that was observed."""
    until: datetime | None = None
    """When it ends by the API server's clock, if that is known."""
    suspends: bool = False
    """It needs no pod. The run is suspended until `until`; without one, until a person resumes it."""
    key: str = ""
    """Identifies it for notifications, by default with the next removal. Resuming approves the words of this key."""
    command: str = ""
    """What a person can run to end it."""
    pool: str = ""
    """The held pool as `Kind name`. Set by `waits`, as is `before`."""
    before: str = ""
    """The held removal; empty after the pool's last one."""
    urgent: bool = False
    """A person is paged at once."""

    @property
    def text(self) -> str:
        until = f" until {self.until:%Y-%m-%d %H:%M:%S} UTC" if self.until else ""
        seen = f" ({self.seen})" if self.seen else ""
        return f"{self.reason}{until}{seen}" + (f"; to continue: {self.command}" if self.command else "")

    @property
    def finding(self) -> Finding:
        held = f"{self.before} is held" if self.before else "all machines are up to date"
        return Finding(self.rule, f"{held}: {self.text}", self.pool)


@dataclass(frozen=True, slots=True)
class Approval:
    """The Suspend node in which a run asks for approval."""

    id: str
    key: str
    resumed: bool = False
    rejected: bool = False
    """Somebody has failed this node without stopping the Workflow."""
    void: bool = False
    """It approves nothing, however it ends."""

    @property
    def pending(self) -> bool:
        return not (self.resumed or self.rejected or self.void)

    @property
    def given(self) -> bool:
        return self.resumed and not self.void


@dataclass(frozen=True, slots=True)
class Verdict:
    """The judgement of one look. `exit` None = wait and look again within `look_within`."""

    exit: Exit | None
    sentence: str
    """Object, seen, expected, next command: the text for the run list. One line."""
    findings: tuple[Finding, ...] = ()
    """Everything else worth saying at this look."""
    look_within: timedelta = timedelta(seconds=30)
    counts: tuple[str, ...] = ()
    """What was counted, a line for each budget."""
    relist: bool = False
    """The next look lists every kind, whatever the watches say."""
    commands: tuple[str, ...] = ()
    """Shell commands that pause the rollout. They are not part of `sentence`."""
    suspension: Wait | None = None
    """With exit code 0: the step ends unfinished, and the run is suspended for this wait."""


@dataclass(frozen=True, slots=True)
class Result:
    """The outcome of a step or a run: its exit code and its status message (`sentence`)."""

    exit: Exit
    sentence: str
    decision: Decision | None = None
    """Preflight's decision. For a whole run: why there was nothing to do, or None if it supervised a rollout."""
    seen_at: datetime | None = None
    """The time of the poll that produced this result, or None if there was no poll."""
    commands: tuple[str, ...] = ()
    """Shell commands that pause the rollout. Only `run_step` also appends them to `sentence`."""
    suspension: Wait | None = None
    """With exit code 0: the step is unfinished, and must run again after this wait."""
    resume_in: timedelta | None = None
    """How long that wait lasts; None if a person ends it."""

    @property
    def reason(self) -> str:
        """The status message without the commands."""
        return self.sentence.removesuffix(_brake(self.commands))

    @property
    def text(self) -> str:
        """The status message with the commands, for Argo and other outputs that have no field for them."""
        return self.reason.removesuffix(".") + _brake(self.commands) if self.commands else self.sentence

    def text_within(self, limit: int) -> str:
        """Return `text` in at most `limit` bytes. The message is shortened first, by half at most."""
        room = max(limit - len(_brake(self.commands)), limit // 2)
        shorter = replace(self, sentence=cut(printable(self.reason, room), room))
        return cut(printable(shorter.text, limit), limit)


def _brake(commands: tuple[str, ...]) -> str:
    """Render pause commands in the format that `guards.kube.legacy.split_commands` reads."""
    if not commands:
        return ""
    cluster = " and false in place of true" if any(PAUSE_CLUSTER in each for each in commands) else ""
    return (
        f". Brake: {'; '.join(commands)} (release with {PAUSED_ANNOTATION}- in place of {PAUSED_ANNOTATION}=true"
        f"{cluster}; while paused no replacement is created)."
    )
