"""The result types of rules and steps: findings, waits, verdicts and final results."""

import re
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from enum import StrEnum

from guards.exits import Exit
from guards.shared.naming import PAUSE_CLUSTER, PAUSED_ANNOTATION
from guards.shared.rules import RuleId
from guards.shared.text import cut, printable


class Decision(StrEnum):
    """The outcome of the `preflight` or `wait` step. The Workflow continues with the rollout only if it is ROLL."""

    ROLL = "roll"
    SUPERSEDED = "superseded"
    BOOTSTRAPPING = "bootstrapping"
    CONVERGED = "converged"
    SCALING = "scaling"
    UNHEALTHY = "unhealthy"
    REFUSED = "refused"


RULE = re.compile(r" \[([\w-]+)\]$")
"""The pattern of the `[rule]` suffix that ends a formatted Finding."""


@dataclass(frozen=True, slots=True)
class Finding:
    """A message from a check. `rule` names the check ("G2", "max-surge")."""

    rule: RuleId
    text: str
    subject: str = ""
    """The object that the finding concerns, as `Kind name`. Empty if the text names it."""
    field: tuple[str, ...] = ()
    """The path of the invalid field, relative to the pool's strategy. Empty if the finding concerns no such field."""

    def __str__(self) -> str:
        return f"{self.subject}: {self.text} [{self.rule}]" if self.subject else f"{self.text} [{self.rule}]"


@dataclass(frozen=True, slots=True)
class Wait:
    """An intentional delay, such as soak time or an approval, that postpones a permit or the end of a step.

    See guards.core.gate.waits.
    """

    rule: RuleId
    reason: str
    seen: str = ""
    """Details of why the run is waiting, such as a health check's output. Shown in the status message."""
    until: datetime | None = None
    """The time at which the wait ends on the API server's clock. None if unknown."""
    suspends: bool = False
    """Whether the Workflow can be suspended during this wait, instead of keeping a pod running.

    The suspension lasts until the time in `until`. If that is None, it lasts until the Workflow is resumed.
    """
    key: str = ""
    """The key that prevents duplicate notifications about this delay. If empty, one is derived from the next machine
    removal.

    For a manual approval, the key also records what is being approved. It is then a space-separated list of entries,
    each with a spec and an approval point joined by a colon.
    """
    command: str = ""
    """A command that an operator can run to end the wait."""
    pool: str = ""
    """The pool whose rollout is delayed, as `Kind name`.

    `guards.core.gate.waits.waits` fills in the fields `pool` and `before` after the Wait is created.
    """
    before: str = ""
    """The names of the machines whose removal is delayed.

    Empty if no machine is left to remove, as during the soak time after the pool's last replacement.
    """
    urgent: bool = False
    """Whether an operator is paged immediately."""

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
    """Whether the approval was rejected: its Argo Suspend node failed, although the Workflow was not being stopped."""
    void: bool = False
    """Whether this approval request was cancelled by the run or copied from another Workflow.

    It then approves nothing, even if its Argo node is resumed.
    """

    @property
    def pending(self) -> bool:
        return not (self.resumed or self.rejected or self.void)

    @property
    def given(self) -> bool:
        return self.resumed and not self.void


@dataclass(frozen=True, slots=True)
class Verdict:
    """The decision for one poll. If `exit` is None, the step waits and polls again within `poll_within`."""

    exit: Exit | None
    sentence: str
    """The one-line status message for the run list: the object, the observed and expected state,
    and the next command.
    """
    findings: tuple[Finding, ...] = ()
    """Additional findings to log for this poll."""
    poll_within: timedelta = timedelta(seconds=30)
    counts: tuple[str, ...] = ()
    """The machine counts, as one line per budget."""
    relist: bool = False
    """Whether the next poll must list all Kubernetes kinds again, even those for which no watch reported a change."""
    commands: tuple[str, ...] = ()
    """Shell commands that pause the rollout. They are not part of `sentence`."""
    suspension: Wait | None = None
    """The reason for suspending the run, such as a pending approval. None if the run is not to be suspended.

    If it is set, the step exits with code 0 although its rollout is unfinished.
    """


@dataclass(frozen=True, slots=True)
class Result:
    """The outcome of a step or a run: its exit code and its status message (`sentence`)."""

    exit: Exit
    sentence: str
    decision: Decision | None = None
    """The preflight step's decision on whether to roll out, such as `converged` if the cluster is already up to date.

    The result of a whole run has a decision only if there was nothing to roll out.
    """
    seen_at: datetime | None = None
    """The time of the poll that produced this result, or None if there was no poll."""
    commands: tuple[str, ...] = ()
    """Shell commands that pause the rollout.

    They are not part of `sentence`, except in the result that `run_step` returns.
    """
    suspension: Wait | None = None
    """The reason why the run must be suspended, or None.

    If it is set, the step has exited with code 0 before finishing its work, and runs again after the suspension.
    """
    resume_in: timedelta | None = None
    """The duration of the suspension. None if an operator must end it."""

    @property
    def reason(self) -> str:
        """The status message without the suggested commands for pausing the rollout."""
        return self.sentence.removesuffix(_brake(self.commands))

    @property
    def text(self) -> str:
        """The status message with the commands, for Argo and other outputs that have no field for them."""
        return self.reason.removesuffix(".") + _brake(self.commands) if self.commands else self.sentence

    def text_within(self, limit: int) -> str:
        """Return `text`, the status message plus any pause commands, cut to at most `limit` bytes.

        The message is shortened first, but not below half of `limit`. Then the commands are cut.
        """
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
