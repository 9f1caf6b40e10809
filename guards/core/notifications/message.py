"""Define a notification, and build one from findings or from the result of a run.

Each poll yields every notification that currently applies. A message's ID is derived from the run, the event and a key,
and the sender skips the IDs that it has delivered. The key thus decides how often a message is sent: one that contains
the number of days waited becomes a daily reminder.
"""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from enum import StrEnum

from guards.core.advice.remedies.other_runs import findings_with_start
from guards.core.notifications.stop_pages import is_quiet_stop
from guards.core.poll import Poll
from guards.core.rollout.tracking.attention import are_all_available
from guards.core.rollout.tracking.lost_quorum import heed_lost_quorum
from guards.core.rounds import WORKFLOW_FULL_KEY
from guards.core.run_state import RunState
from guards.core.verdict import Finding, Result, collect_remedies
from guards.core.wording.phrases import format_count
from guards.exits import Exit
from guards.parameters import Parameters
from guards.shared.messages import sentences
from guards.shared.messages.remedies import Remedy, Start, pause_remedy, sort_by_risk
from guards.shared.messages.text import printable
from guards.shared.runs import RunKind

_ID_HEX_DIGITS = 16
_MAX_CAUSE_LENGTH_IN_KEY = 200


class NotificationEvent(StrEnum):
    """The occasion of a notification. `TITLES` says what each one means."""

    STARTED = "started"
    WAITING = "waiting"
    HELD = "held"
    ACT = "act"
    FAILED = "failed"
    FINISHED = "finished"
    DRILL = "drill"
    FORECAST = "forecast"


TITLES = {
    NotificationEvent.STARTED: "machines are being replaced",
    NotificationEvent.WAITING: "the rollout needs attention",
    NotificationEvent.HELD: "the rollout waits as configured",
    NotificationEvent.ACT: "a stuck machine was rebooted or deleted",
    NotificationEvent.FAILED: "the run failed",
    NotificationEvent.FINISHED: "the rollout is done",
    NotificationEvent.DRILL: "test message",
    NotificationEvent.FORECAST: "one run may not finish the rollout",
}


@dataclass(frozen=True, slots=True)
class Message:
    """One notification, independent of the receiver. All text is plain and unescaped."""

    id: str  # stays the same when the notification is repeated
    event: NotificationEvent
    cluster: str  # `namespace/name`, like `run`
    run: str
    title: str
    text: str  # the cause and the remedies, without the commands that pause the rollout
    commands: tuple[str, ...]
    """The commands that pause the rollout. If there are none and the run has not failed, those of the first remedy."""
    at: datetime
    repeat: bool = False  # whether it was sent before without a delivery confirmation
    cause: str = ""  # what has happened, for a person: one sentence and a few lines of details, without remedies
    advice: tuple[tuple[Remedy, ...], ...] = ()
    """The remedies of each finding. The one that pauses the rollout comes first."""
    is_deliberate: bool = False
    """Whether it reports only a full Workflow, or a person's own wait or stop that needs no action."""

    @property
    def remedies(self) -> tuple[Remedy, ...]:
        return sort_by_risk(remedy for group in self.advice for remedy in group)

    @property
    def urgent(self) -> bool:
        return self.event in (NotificationEvent.WAITING, NotificationEvent.FAILED) and not self.is_deliberate


def build_message(
    parameters: Parameters, now: datetime, event: NotificationEvent, *causes: Finding, key: str = "", lead: str = ""
) -> Message:
    """Build a notification. `key` distinguishes it from others of the same event in the same run.

    `lead` is a sentence that is not about one cause, such as since when the rollout is held.
    """
    cluster = f"{parameters.cluster_namespace}/{parameters.cluster_name}"
    identity = f"{parameters.workflow_uid} {event} {key}"
    causes_with_remedies = sentences.format_findings(causes)
    commands_per_remedy = (remedy.commands for remedy in collect_remedies(causes) if remedy.commands)
    return Message(
        id=hashlib.sha256(identity.encode()).hexdigest()[:_ID_HEX_DIGITS],
        event=event,
        cluster=cluster,
        run=f"{parameters.workflow_namespace}/{parameters.workflow_name}",
        title=f"{cluster}: {TITLES[event]}",
        text=" ".join(filter(None, (lead, causes_with_remedies))),
        commands=next(commands_per_remedy, ()),
        at=now,
        cause=_describe_for_phone(causes, lead),
        advice=tuple(cause.remedies for cause in causes if cause.remedies),
    )


def _describe_for_phone(causes: Sequence[Finding], lead: str) -> str:
    """Return the causes as a command prints them, as far as they fit. The first two always get a line."""
    texts = [cause.cause + sentences.rule_tag(cause) for cause in causes]
    return sentences.format_for_phone([*texts[:1], lead, "; ".join(texts[1:])])


def urgent_message(poll: Poll, key: str, *causes: Finding, lead: str = "") -> Message:
    """Return a message that pages a person, once for each `key`."""
    causes = findings_with_start(poll, Start.UNKNOWN, heed_lost_quorum(poll, causes))
    return build_message(poll.parameters, poll.now, NotificationEvent.WAITING, *causes, key=key, lead=lead)


def forecast_message(poll: Poll, finding: Finding) -> Message:
    """Return the warning that one run may not finish the rollout. It pages nobody, because it is only an estimate."""
    return build_message(poll.parameters, poll.now, NotificationEvent.FORECAST, finding, key=finding.key)


def drill_message(parameters: Parameters, now: datetime) -> Message:
    text = "A drill sent this message. Nothing needs to be done."
    return build_message(parameters, now, NotificationEvent.DRILL, lead=text)


def result_message(
    parameters: Parameters, result: Result, now: datetime, run_state: RunState | None = None, poll: Poll | None = None
) -> Message:
    """Return the notification that announces the run's result.

    Both the last rollout step and the exit handler (`report`) may send it. It has the same ID in both cases, so that
    duplicates can be dropped. `run_state` has the run's counters, and is None if they are unknown. Without a `poll`,
    every failure is urgent.
    """
    if result.exit is Exit.DONE:
        return _success_message(parameters, result, now, run_state, poll)

    first_cause = result.findings[0].brief  # later steps may add findings
    key = f"{int(result.exit)} {printable(first_cause.text, _MAX_CAUSE_LENGTH_IN_KEY)}"
    message = build_message(parameters, now, NotificationEvent.FAILED, *result.findings, key=key)
    if result.label:
        message = replace(message, text=f"{result.label}: {message.text}")
    is_quiet = is_quiet_stop(poll, result)
    if result.is_stop:
        message = replace(message, title=f"{message.cluster}: the run was stopped", is_deliberate=is_quiet)
    elif is_quiet:
        message = replace(message, title=f"{message.cluster}: the run has made way for another", is_deliberate=True)
    elif poll and _has_ended_at_a_halt(poll, result) and are_all_available(poll):
        message = replace(message, title=f"{message.cluster}: the rollout is held", is_deliberate=True)
    elif result.exit is Exit.BUG and _will_be_continued(result.findings[0]):
        message = replace(message, is_deliberate=True)
    message = replace(message, commands=())  # the only `commands` of a failure are those that pause the rollout
    return with_pause_commands(message, result.commands)


def _success_message(
    parameters: Parameters, result: Result, now: datetime, run_state: RunState | None, poll: Poll | None
) -> Message:
    # The state of the last step's machines says little about the whole run, so its notes take its place.
    summary = result.sentence if result.notes is None else ""
    lead = sentences.format_success([_describe_counts(run_state) if run_state else "", summary])
    if lead and result.notes:
        lead += "."
    message = build_message(parameters, now, NotificationEvent.FINISHED, *(result.notes or ()), lead=lead)
    if parameters.kind is RunKind.REPLACE:
        return replace(message, title=f"{message.cluster}: {parameters.replace_machine} has been replaced")
    if parameters.kind is RunKind.REPAIR:
        return replace(message, title=f"{message.cluster}: the repair run is done")
    if parameters.kind is RunKind.RETRY and poll and any(map(poll.is_stopped, poll.snapshot.pools)):
        return replace(message, title=f"{message.cluster}: the retry is done")
    return message


def had_nothing_to_do(result: Result, run_state: RunState | None) -> bool:
    """Return whether the run has succeeded without any work or earlier message, so that its end is no news."""
    if result.exit is not Exit.DONE:
        return False
    if result.decision is not None:  # preflight has ended it
        return True
    return run_state is not None and not (
        run_state.tally.replaced_count
        or run_state.updates.updated_in_place_count
        or run_state.tally.has_inherited_work
        or run_state.notification_delivery
    )


def _describe_counts(run_state: RunState) -> str:
    replaced = f"replaced {format_count(run_state.tally.replaced_count, 'machine')}"
    updated = f"updated {format_count(run_state.updates.updated_in_place_count, 'machine')} in place"
    if not run_state.updates.updated_in_place_count:
        return f"This run {replaced}" if run_state.tally.replaced_count else "Nothing is left to replace"
    if not run_state.tally.replaced_count:
        return f"This run {updated}"
    return f"This run {replaced}, and {updated}"


def _will_be_continued(cause: Finding) -> bool:
    """Return whether the Workflow is full, and the backstop starts the next run."""
    return cause.key == WORKFLOW_FULL_KEY and any(remedy.start is Start.AUTOMATIC for remedy in cause.remedies)


def _has_ended_at_a_halt(poll: Poll, result: Result) -> bool:
    if result.exit is Exit.TIMED_OUT:
        return bool(poll.blocking_pauses)
    return any(finding.rule in ("hold", "paused") for finding in result.findings)


def backstop_message(poll: Poll, run: str, key: str, causes: Iterable[Finding], *, is_urgent: bool) -> Message:
    """Return a notification of the periodic `backstop` step. `run` names the Cluster's last run, or is empty."""
    causes = heed_lost_quorum(poll, causes)
    parameters = poll.parameters.model_copy(update={"workflow_name": run})
    event = NotificationEvent.WAITING if is_urgent else NotificationEvent.HELD
    message = build_message(parameters, poll.now, event, *causes, key=f"{poll.snapshot.cluster.uid} {key}")

    # A credential can expire while there is no rollout.
    title = "the cluster needs attention" if is_urgent else "the rollout is still held"
    if {cause.rule for cause in causes} == {"override"}:
        title = "the gate is still open"
    message = replace(message, title=f"{message.cluster}: {title}")
    return message if run else replace(message, run="")


def with_pause_commands(message: Message, commands: tuple[str, ...]) -> Message:
    """Return the message with the commands that pause the rollout as its first remedy."""
    if not commands:
        return message
    pause_advice = (pause_remedy(commands),)
    return replace(message, commands=commands, advice=(pause_advice, *message.advice))
