"""The result types of rules and steps: findings, waits, verdicts and final results."""

import re
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from enum import StrEnum

from guards.exits import Exit
from guards.shared.naming import PAUSE_CLUSTER, PAUSED_ANNOTATION
from guards.shared.remedies import Remedy
from guards.shared.rules import RuleId
from guards.shared.sentences import advised
from guards.shared.text import cut, printable


class Decision(StrEnum):
    """The outcome of the `preflight` or `wait` step, which determines what the Workflow does next.

    ROLL means that the rollout goes ahead. With any other value, the Workflow does not continue with the rollout.
    """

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
    """A message that a rule reports. `rule` is that rule's ID, such as "G2" or "max-surge"."""

    rule: RuleId
    text: str
    subject: str = ""
    """The object that the finding concerns, as `Kind name`. Empty if the text names it."""
    field: tuple[str, ...] = ()
    """The path of the invalid field, relative to the pool's strategy. Empty if the finding concerns no such field."""
    remedies: tuple[Remedy, ...] = ()
    """What an operator can do about it. `text` is only the cause."""

    def __str__(self) -> str:
        text = advised(self.text, self.remedies)
        return f"{self.subject}: {text} [{self.rule}]" if self.subject else f"{text} [{self.rule}]"


@dataclass(frozen=True, slots=True)
class Wait:
    """An intentional delay, such as soak time or an approval, that postpones a permit or the end of a step.

    guards.core.gate.waits determines which delays apply.
    """

    rule: RuleId
    reason: str
    seen: str = ""
    """Details of why the run is waiting, such as a health check's output. Shown in the status message."""
    until: datetime | None = None
    """The time at which the wait ends on the API server's clock. None if unknown."""
    suspends: bool = False
    """Whether the Workflow can be suspended during this wait, instead of keeping a pod running.

    The suspension ends at the time in the field `until`. If `until` is None, it lasts until the Workflow is resumed.
    """
    key: str = ""
    """An identifier of this delay, used to avoid duplicate notifications. If empty, one is derived from the next
    machine removal.

    For a manual approval, it lists what the operator approves, as space-separated `SPEC:POINT` pairs. SPEC is a hash of
    all pools' specs. POINT is where the rollout stops, such as `workers`.
    """
    command: str = ""
    """A command that an operator can run to end the wait."""
    pool: str = ""
    """The pool whose rollout is delayed, as `Kind name`.

    Rules leave `pool` and `before` empty, and `guards.core.gate.waits.waits` sets both afterwards.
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
    """A run's request for an operator's approval. It is an Argo Suspend node, which the operator resumes to approve."""

    id: str
    key: str
    resumed: bool = False
    rejected: bool = False
    """Whether the approval was rejected: its Argo Suspend node failed, although the Workflow was not being stopped."""
    void: bool = False
    """Whether this approval request is invalid, so that resuming its Argo Suspend node approves nothing.

    It is invalid if the run cancelled it, or if `argo resubmit --memoized` copied it from another Workflow.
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
    """The log lines that count the machines, such as how many are available.

    There is one line for each unavailability budget.
    """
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
    """Preflight's decision on whether a rollout is needed, such as `converged` for an up-to-date cluster.

    A run's final result has a decision only if there was nothing to roll out.
    """
    seen_at: datetime | None = None
    """The time of the poll that produced this result, or None if there was no poll."""
    commands: tuple[str, ...] = ()
    """Shell commands that an operator can run to pause the rollout.

    They are kept out of the status message until `run_step` appends them.
    """
    suspension: Wait | None = None
    """The reason to suspend the run, such as a pending approval, or None.

    To have the run suspended, the step exits early with code 0. The step is started again after the suspension.
    """
    resume_in: timedelta | None = None
    """The duration of the suspension. None if an operator must end it."""

    @property
    def reason(self) -> str:
        """The status message without the suggested commands for pausing the rollout."""
        return self.sentence.removesuffix(_brake(self.commands))

    @property
    def text(self) -> str:
        """The status message, followed by any commands that pause the rollout.

        It is meant for outputs that have no separate field for those commands, such as Argo's.
        """
        return self.reason.removesuffix(".") + _brake(self.commands) if self.commands else self.sentence

    def text_within(self, limit: int) -> str:
        """Return the status message followed by any commands that pause the rollout, cut to at most `limit` bytes.

        The message is shortened first, but not below half of `limit`. If the result is still too long, the commands are
        cut.
        """
        room = max(limit - len(_brake(self.commands)), limit // 2)
        shorter = replace(self, sentence=cut(printable(self.reason, room), room))
        return cut(printable(shorter.text, limit), limit)


def _brake(commands: tuple[str, ...]) -> str:
    """Return the text that appends the commands for pausing the rollout to a status message. Empty if there are none.

    `guards.kube.legacy.split_commands` parses this text.
    """
    if not commands:
        return ""
    cluster = " and false in place of true" if any(PAUSE_CLUSTER in each for each in commands) else ""
    return (
        f". Brake: {'; '.join(commands)} (release with {PAUSED_ANNOTATION}- in place of {PAUSED_ANNOTATION}=true"
        f"{cluster}; while paused no replacement is created)."
    )
