"""The result types of rules and steps: findings, waits, verdicts and final results.

They build on each other. At each poll, the rules report `Finding`s (something is wrong) and `Wait`s (a deliberate
delay). These are combined into the poll's `Verdict`: poll again, or end the step. A step ends with one `Result`, which
is written to its log and its Argo outputs.

The message of a `Result` has three forms. `sentence` is the stored one, which may or may not end in the commands that
pause the rollout. `reason` never has those commands, and `text` always has them.
"""

import dataclasses
from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Annotated

from guards.exits import Exit
from guards.shared.argo.step_names import RULE_KEY_PREFIX
from guards.shared.messages import sentences
from guards.shared.messages.remedies import Remedy, sort_by_risk
from guards.shared.messages.rules import RuleId, StoredRuleId
from guards.shared.messages.text import printable, truncate_bytes
from guards.shared.stored import not_stored, stored_as, stored_size

_NO_RULE: StoredRuleId = ""

# The limits that apply to findings that are too large to store.
_MAX_TEXT_BYTES = 400
_MAX_FINDINGS = 20
_LEADING_FINDINGS = 3  # these are kept in preference to any remedy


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


class Level(StrEnum):
    """How much attention a finding needs, the most first."""

    ERROR = "error"
    WARNING = "warning"
    INFO = "info"


@dataclass(frozen=True, slots=True)
class Finding:
    """What a rule reports: a cause, and what can be done about it. Field names are stored: never rename one."""

    rule: StoredRuleId
    """The rule's ID, such as "G2", or empty for a cause such as a timeout."""
    text: str
    """The cause. It contains no command and no instruction."""
    subject: str = ""
    """The object that the finding concerns, as `Kind name`. Empty if the text names it."""
    field: tuple[str, ...] = ()
    """The path of the invalid field, relative to the pool's strategy. Empty if the finding concerns no such field."""
    remedies: tuple[Remedy, ...] = ()
    """What an operator can do about it."""
    gist: str = dataclasses.field(default="", compare=False)
    """The cause without the details that soon go out of date, such as machine conditions. Empty if it has none."""
    key: str = dataclasses.field(default="", compare=False)
    """An ID among the findings of the same rule, such as the key of a wait or the waiver of a precondition."""
    summary: str = dataclasses.field(default="", compare=False)
    """The cause as a notification or `status` words it, without the subject. Empty if `text` serves for that."""
    level: Annotated[Level, not_stored()] = dataclasses.field(default=Level.INFO, compare=False)
    """How a command marks it. This field and those below serve the commands, and a run does not store them."""
    impact: Annotated[str, not_stored()] = dataclasses.field(default="", compare=False)
    """The consequence for the rollout, in whole sentences."""
    avoid: Annotated[tuple[str, ...], not_stored()] = dataclasses.field(default=(), compare=False)
    """What an operator must not do while it lasts."""
    since: Annotated[datetime | None, not_stored()] = dataclasses.field(default=None, compare=False)

    def __str__(self) -> str:
        return sentences.format_findings([self])

    @property
    def cause(self) -> str:
        """The subject and the text, as a command prints them."""
        if self.summary:
            return self.summary
        return f"{self.machine} {self.text}" if self.machine else ": ".join(filter(None, (self.subject, self.text)))

    @property
    def commands(self) -> tuple[str, ...]:
        """The commands of the remedies, the safest first."""
        return tuple(dict.fromkeys(command for remedy in sort_by_risk(self.remedies) for command in remedy.commands))

    @property
    def is_problem(self) -> bool:
        return self.level is not Level.INFO

    def about_machine(self, name: str) -> Finding:
        """Return the finding with this Machine as its subject, if there is one. Its `cause` stays the same."""
        return replace(self, subject=f"Machine {name}", summary=self.cause) if name else self

    @property
    def text_with_remedies(self) -> str:
        """The cause and the remedies, for an output that shows the subject and the rule separately."""
        return sentences.format_with_remedies(self.text, self.remedies)

    @property
    def brief(self) -> Finding:
        """The finding as it can be quoted later: without details and remedies."""
        return replace(self, text=self.gist or self.text, remedies=())

    @property
    def machine(self) -> str:
        """The name of the Machine that is the subject, or ""."""
        kind, _, name = self.subject.partition(" ")
        return name if kind == "Machine" else ""


def with_status(cause: Finding, status: str) -> Finding:
    """Return the finding with what it means for its pool, such as "w-1 is held". A broken workload stays in front."""
    summary = ""
    if cause.rule == "workload":
        summary = f"{cause.text}; {cause.subject}: {status}: waiting for the workloads" if cause.subject else cause.text
    return replace(cause, text=f"{status}: {cause.text}", summary=summary)


@dataclass(frozen=True, slots=True)
class Wait:
    """An intentional delay, such as soak time or an approval, that postpones a permit or the end of a step.

    guards.core.gate.waits determines which delays apply. `stored_as` gives the key of a field in stored JSON.
    """

    rule: RuleId
    reason: str
    detail: Annotated[str, stored_as("seen")] = ""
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
    remedies: tuple[Remedy, ...] = ()
    """What an operator can do to end the wait. `advice.remedies.overdue` adds more once it lasts too long."""
    pool: str = ""
    """The pool whose rollout is delayed, as `Kind name`.

    Rules leave this field and the next empty, and `guards.core.gate.waits.find_waits` sets both afterwards.
    """
    delayed_machines_text: Annotated[str, stored_as("before")] = ""
    """The names of the machines whose removal is delayed.

    Empty if no machine is left to remove, as during the soak time after the pool's last replacement.
    """
    urgent: bool = False
    """Whether an operator is paged immediately."""
    is_failed_read: bool = dataclasses.field(default=False, compare=False)
    """Whether something could not be read, and nothing is known to be wrong. That pages only after `stuckAfter`."""
    awaited_description: Annotated[str, stored_as("about")] = dataclasses.field(default="", compare=False)
    """What is awaited, in a few words such as `check ceph`. It is set for the waits that keep a replacement open."""

    @property
    def text(self) -> str:
        until = f" until {self.until:%Y-%m-%d %H:%M:%S} UTC" if self.until else ""
        detail = f" ({self.detail})" if self.detail else ""
        return f"{self.reason}{until}{detail}"

    @property
    def suspension_key(self) -> str:
        """The ID that a suspended Workflow stores: the rule for a timed wait, or `key` for an approval."""
        return f"{RULE_KEY_PREFIX}{self.rule}" if self.until else self.key

    @property
    def status(self) -> str:
        """What the wait means for its pool, such as "w-1 is held"."""
        if not self.delayed_machines_text:
            return "not finished yet"
        is_plural = ", " in self.delayed_machines_text
        return f"{self.delayed_machines_text} {'are' if is_plural else 'is'} held"

    @property
    def finding(self) -> Finding:
        """The wait as a finding that names the machines which it delays."""
        return with_status(Finding(self.rule, self.text, self.pool, remedies=self.remedies, key=self.key), self.status)


@dataclass(frozen=True, slots=True)
class Approval:
    """A run's request for an operator's approval. It is an Argo Suspend node, which the operator resumes to approve."""

    id: str
    key: str
    is_resumed: bool = False
    is_rejected: bool = False
    """Whether the approval was rejected: its Argo Suspend node failed, although the Workflow was not being stopped."""
    is_void: bool = False
    """Whether this approval request is invalid, so that resuming its Argo Suspend node approves nothing.

    It is invalid if the run cancelled it, or if `argo resubmit --memoized` copied it from another Workflow.
    """

    @property
    def is_pending(self) -> bool:
        return not (self.is_resumed or self.is_rejected or self.is_void)

    @property
    def is_granted(self) -> bool:
        return self.is_resumed and not self.is_void


@dataclass(frozen=True, slots=True)
class Verdict:
    """The decision for one poll. If `exit` is None, the step waits and polls again within `max_poll_interval`."""

    exit: Exit | None
    message: str
    """The one-line status message for the run list. `failed` and `with_findings` derive it from `causes`."""
    findings: tuple[Finding, ...] = ()
    """Additional findings to log for this poll."""
    max_poll_interval: timedelta = timedelta(seconds=30)
    machine_count_lines: tuple[str, ...] = ()
    """The log lines that count the machines, such as how many are available.

    There is one line for each unavailability budget.
    """
    needs_relist: bool = False
    """Whether the next poll must list all Kubernetes kinds again, even those for which no watch reported a change."""
    pause_commands: tuple[str, ...] = ()
    """Shell commands that pause the rollout. They are not part of `message`."""
    suspending_wait: Wait | None = None
    """The reason for suspending the run, such as a pending approval. None if the run is not to be suspended.

    If it is set, the step exits with code 0 although its rollout is unfinished.
    """
    causes: tuple[Finding, ...] = dataclasses.field(default=(), compare=False)
    """The findings for which the step fails. Empty if it does not."""
    notes: tuple[Finding, ...] | None = dataclasses.field(default=None, compare=False)
    """See `Result.notes`."""

    @classmethod
    def failed(
        cls, code: Exit, causes: Iterable[Finding], findings: tuple[Finding, ...] = (), commands: tuple[str, ...] = ()
    ) -> Verdict:
        """Return a verdict that fails the step with this exit code. `findings` are only logged."""
        undecided = cls(exit=None, message="", findings=findings, pause_commands=commands)
        return undecided.with_failure(code, *causes)

    def with_failure(self, code: Exit, *causes: Finding) -> Verdict:
        """Return the verdict changed to fail for these causes alone."""
        return replace(self, exit=code, message=sentences.format_failure(causes), causes=causes, suspending_wait=None)

    def with_findings(self, *more: Finding) -> Verdict:
        """Return a copy with more findings in its status message. Meant for a verdict that ends the step."""
        code = self.exit or Exit.DONE
        result = Result(code, self.message, causes=self.causes, notes=self.notes).adding(*more)
        return replace(self, message=result.sentence, causes=result.causes, notes=result.notes)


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
    causes: tuple[Finding, ...] = dataclasses.field(default=(), compare=False)
    """The findings for which the step or the run failed, with their remedies. `sentence` is derived from them.

    Empty after a success, and after an error that has only a message.
    """
    label: str = dataclasses.field(default="", compare=False)
    """The kind of failure with which the status message begins, such as preflight's decision `refused`. Often empty."""
    notes: tuple[Finding, ...] | None = dataclasses.field(default=None, compare=False)
    """What the message of a success says besides that the step has finished. None for other messages."""

    @classmethod
    def failed(cls, code: Exit, *causes: Finding, label: str = "") -> Result:
        return cls(code, sentences.format_failure(causes, label), causes=causes, label=label)

    @property
    def is_stop(self) -> bool:
        """Whether an operator stopped the run, which the exit code does not distinguish from a failure."""
        return bool(self.causes) and self.causes[0].rule == "stopped"

    @property
    def findings(self) -> tuple[Finding, ...]:
        """The causes of a failure. An error that has only a message is one cause."""
        if self.causes or self.exit is Exit.DONE:
            return self.causes
        return (Finding(_NO_RULE, self.reason.removesuffix(".")),)

    def adding(self, *more: Finding) -> Result:
        """Return the result with further findings in its status message."""
        if not more:
            return self
        if self.exit is Exit.DONE:
            opening, note = self.sentence.removesuffix("."), sentences.format_findings(more)
            notes = None if self.notes is None else (*self.notes, *more)
            return replace(self, sentence=f"{opening}; {note}", notes=notes)
        causes = (*self.findings, *more)
        return replace(self, sentence=sentences.format_failure(causes, self.label), causes=causes)

    def noting(self, *notes: str) -> Result:
        """Return a copy with the notes appended to its status message. Empty notes are ignored."""
        findings = [Finding(_NO_RULE, note) for note in notes if note]
        return self.adding(*findings)

    @property
    def reason(self) -> str:
        """The status message without the suggested commands for pausing the rollout."""
        return self.sentence.removesuffix(sentences.format_pause_commands(self.commands))

    @property
    def text(self) -> str:
        """The status message, followed by any commands that pause the rollout.

        It is meant for outputs that have no separate field for those commands, such as Argo's.
        """
        if not self.commands:
            return self.sentence
        return self.reason.removesuffix(".") + sentences.format_pause_commands(self.commands)

    def reason_within(self, limit: int) -> str:
        """Return `reason` as one line of at most `limit` bytes. No command is cut."""
        reason = self.reason
        if self.causes and len(reason.encode()) > limit:
            reason = sentences.format_failure(self.causes, self.label, limit)
        return truncate_bytes(printable(reason, limit), limit)

    def text_within(self, limit: int) -> str:
        """Return `text` as one line of at most `limit` bytes. No command is cut.

        The message is shortened first, but not below half of `limit`. If the commands that pause the rollout still do
        not fit, they are all left out.
        """
        reserved_for_reason = min(len(self.reason.encode()), limit // 2)
        pause_commands = sentences.format_pause_commands(self.commands, limit - reserved_for_reason)
        reason = self.reason_within(limit - len(pause_commands.encode()))
        if not pause_commands:
            return reason
        return reason.removesuffix(".") + printable(pause_commands, limit)


def sort_by_severity(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    worst_first = list(Level)
    return tuple(sorted(findings, key=lambda finding: worst_first.index(finding.level)))


def collect_remedies(findings: Iterable[Finding]) -> tuple[Remedy, ...]:
    """Return the remedies of all the findings, the least destructive first."""
    return sort_by_risk(remedy for finding in findings for remedy in finding.remedies)


def prepend_remedies(remedies: Iterable[Remedy], findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Return the findings with `remedies` put before those of the first finding. `findings` must not be empty."""
    first, *rest = findings
    distinct_remedies = tuple(dict.fromkeys((*remedies, *first.remedies)))
    return replace(first, remedies=distinct_remedies), *rest


def shrink_findings(findings: Iterable[Finding], limit: int) -> tuple[Finding, ...]:
    """Return the findings, reduced until their JSON takes at most `limit` bytes.

    Long causes are shortened first. Then findings without remedies are left out, then the most destructive remedies.
    """
    kept = list(findings)
    if _json_size(kept) > limit:
        kept = [_shorten(finding) for finding in kept[:_MAX_FINDINGS]]

    while kept and _json_size(kept) > limit:
        dispensable = [finding for finding in kept[_LEADING_FINDINGS:] if not finding.remedies]
        remedies = collect_remedies(kept)
        if dispensable:
            kept.remove(dispensable[-1])
        elif remedies:
            most_destructive = remedies[-1]
            kept = [_without_remedy(finding, most_destructive) for finding in kept]
        else:
            kept.remove(kept[-1])
    return tuple(kept)


def _shorten(finding: Finding) -> Finding:
    return replace(
        finding,
        text=truncate_bytes(finding.text, _MAX_TEXT_BYTES),
        gist=truncate_bytes(finding.gist, _MAX_TEXT_BYTES),
        summary=truncate_bytes(finding.summary, _MAX_TEXT_BYTES),
    )


def _json_size(findings: list[Finding]) -> int:
    return stored_size(findings, list[Finding])


def _without_remedy(finding: Finding, dropped: Remedy) -> Finding:
    return replace(finding, remedies=tuple(remedy for remedy in finding.remedies if remedy != dropped))
