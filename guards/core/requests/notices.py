"""What the backstop announces: a run that has stopped polling, and work that waits for a person.

A run that polls sends its own notifications, and the backstop covers the time in which none does. Each execution of the
backstop, a "pass", can produce a `BackstopNotice`. The request record stores when its topic was last sent, so a notice is
repeated daily or weekly instead of at every pass.

A pass asks for `stalled_run_notice` if the Cluster has a queued or running Workflow. If it has none, and the backstop
does not start one for the remaining work, it asks for `waiting_work_notice`. That notice has one of three topics, each
with its own reminders:

- `RECOVERED_TOPIC`: what ended the last run is over. All machines are available again, or the hold annotation is gone.
- `ENDED_TOPIC`: the last run ended early, for the reason in `record.ending`.
- `HELD_TOPIC`: a change waits that no run has announced.

In this module, `record` is the request record in the Cluster's Lease, and not the record of a replacement.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import NamedTuple

from guards.core.explain.certificates import describe_due_expiry
from guards.core.gate import commands
from guards.core.gate.conditions.records import needs_run_to_complete
from guards.core.lease_state import LeaseState
from guards.core.poll import Poll, is_available
from guards.core.request_record import (
    ENDED_TOPIC,
    HELD_TOPIC,
    RECOVERED_TOPIC,
    Ending,
    RequestRecord,
    fingerprint_specs,
)
from guards.core.requests.continuation import have_specs_settled
from guards.core.rollout.preflight import preflight
from guards.core.rollout.rules.last_run import check_last_run
from guards.core.rollout.rules.outlook import scope_for_next_run
from guards.core.rollout.rules.stopping import replacements_to_finish
from guards.core.rollout.tracking.attention import REMINDER_INTERVAL
from guards.core.rollout.tracking.work_left import describe_work_left
from guards.core.verdict import Finding
from guards.core.wording import join_truncated
from guards.exits import Exit
from guards.shared.remedies import Remedy, Step, new_run_remedy, safe_remedy

MAX_LEASE_SILENCE = timedelta(minutes=15)
"""How long a run may leave its Lease unchanged before it is reported. A live run writes it every 15 seconds."""
START_GRACE = timedelta(minutes=40)
"""How long a run may take to reach its first poll, and how long a series of commits may delay a notice.

The value leaves room for two more passes of the backstop within an hour.
"""
WEEKLY_REMINDER = timedelta(days=7)

_ENDING_TEXTS = {
    Ending.FAILED: "the last run failed",
    Ending.STOPPED: "the rollout was stopped",
    Ending.CHANGED: "the last run left a later change to the next one",
    Ending.LOST_POD: "the last run lost its pod",
    Ending.FULL: "the last run's Workflow was full",
    Ending.HOLD: "the last run ended at the hold annotation",
}


@dataclass(frozen=True, slots=True)
class BackstopNotice:
    """A notification that the backstop may send."""

    topic: str
    """The key under which the request record stores when this notice was last sent."""
    findings: tuple[Finding, ...]
    is_deliberate: bool = False
    """Whether a person has chosen this state. It then pages nobody, and is repeated only weekly."""


@dataclass(frozen=True, slots=True)
class UnfinishedRun:
    """A Workflow of the Cluster that is queued or running."""

    name: str
    uid: str
    is_pending: bool
    is_queued_for_semaphore: bool
    """Whether it is waiting for its turn under `maxConcurrentClusters`."""
    last_activity_at: datetime
    """When its latest step began, or else when it was created."""


class _IdleState(NamedTuple):
    """Why no run is active, such as "the last run failed", and the topic of the notice that says so."""

    topic: str
    reason: str


def is_notice_due(notice: BackstopNotice, record: RequestRecord, now: datetime) -> bool:
    """Return whether the notice has never been sent, or was sent long enough ago for a reminder."""
    sent_at = record.notified_at_by_topic.get(notice.topic)
    interval = WEEKLY_REMINDER if notice.is_deliberate else REMINDER_INTERVAL
    # If the clock has been set back, `sent_at` can be far in the future.
    return sent_at is None or abs(now - sent_at) >= interval


def without_old_topics(record: RequestRecord, now: datetime) -> RequestRecord:
    """Return the record without the notifications that were sent a week ago or earlier."""
    recent = {
        topic: sent_at for topic, sent_at in record.notified_at_by_topic.items() if abs(now - sent_at) < WEEKLY_REMINDER
    }
    return replace(record, notified_at_by_topic=recent)


def stalled_run_notice(poll: Poll, runs: list[UnfinishedRun], lease_state: LeaseState) -> BackstopNotice | None:
    """Return a notice if the run at the head of the Cluster's queue shows no sign of life, or None."""
    # The head of the queue is a running Workflow if there is one, or else the one that has been pending longest.
    run = min(runs, key=lambda run: (run.is_pending, run.last_activity_at))
    if run.is_queued_for_semaphore:
        return None

    last_result = lease_state.last_run
    has_polled = False
    is_supervising = False
    idle_since = run.last_activity_at
    if last_result is not None:
        has_polled = last_result.run_uid == run.uid
        is_supervising = has_polled and last_result.exit is None
        # A run that was queued has had its turn only since the last poll of the run before it.
        idle_since = max(run.last_activity_at, last_result.recorded_at)

    timeout = MAX_LEASE_SILENCE if is_supervising else START_GRACE
    if poll.snapshot.server_time - idle_since < timeout:
        return None

    state = "has stopped polling" if has_polled else "has not begun to supervise the rollout"
    text = f"run {run.name} {state}, and has blocked every other run since {idle_since:%Y-%m-%d %H:%M} UTC"
    stop = Step("if it cannot go on, stop it", commands.cli(poll, "stop"))
    remedies = (commands.explain_remedy(poll), new_run_remedy(commands.submit(poll), stop))
    return BackstopNotice(f"stalled {run.uid}", (Finding("stalled-run", text, remedies=remedies),))


def waiting_work_notice(poll: Poll, record: RequestRecord, lease_state: LeaseState) -> BackstopNotice | None:
    """Return a notice about work that no run is going to do, or None if a run may be about to start."""
    snapshot = poll.snapshot
    if _may_start_soon(poll, record):
        return None  # the sync, the trigger or a person may be about to follow

    # Try the preflight of the run that the notice would suggest.
    needs_acknowledgement = any(check_last_run(poll, lease_state))
    next_run = _poll_of_next_run(poll, needs_acknowledgement=needs_acknowledgement)
    verdict = preflight(next_run, lease_state, newer_run=None, holder=None)
    is_healthy = all(is_available(machine) for machine in snapshot.machines)
    can_start = verdict.exit is Exit.DONE

    has_recovered = needs_acknowledgement and is_healthy and can_start
    idle_state = _describe_idle_state(poll, record, has_recovered=has_recovered)

    is_stopped = record.run_ending is Ending.STOPPED
    unfinished = _describe_open_replacements(poll, is_healthy=is_healthy)
    summary = _summarize_work(poll, unfinished)

    remedies: list[Remedy] = []
    if is_stopped and unfinished and can_start:
        remedies.append(safe_remedy("finish the current machine only", commands.cli(poll, "stop", "--after-machine")))

    # A slow host looks like a bad commit, so nobody is asked to acknowledge while a machine is down.
    if can_start and (is_healthy or not needs_acknowledgement):
        remedies.append(new_run_remedy(commands.submit(next_run)))
    remedies.append(commands.explain_remedy(poll))

    text = f"{idle_state.reason}: {summary}"
    finding = Finding("stopped" if is_stopped else "no-run", text, remedies=tuple(remedies))

    is_halted_by_operator = is_stopped or snapshot.cluster.hold_annotation is not None
    is_deliberate = is_halted_by_operator and is_healthy and not unfinished
    return BackstopNotice(idle_state.topic, (finding, *verdict.findings), is_deliberate=is_deliberate)


def _may_start_soon(poll: Poll, record: RequestRecord) -> bool:
    snapshot = poll.snapshot
    waiting_since = record.waiting_since or snapshot.server_time
    waiting_time = snapshot.server_time - waiting_since
    return not have_specs_settled(snapshot) and waiting_time < START_GRACE


def _poll_of_next_run(poll: Poll, *, needs_acknowledgement: bool) -> Poll:
    arguments = {"scope": scope_for_next_run(poll), "acknowledge": needs_acknowledgement}
    return replace(poll, parameters=poll.parameters.model_copy(update=arguments))


def _summarize_work(poll: Poll, unfinished: str) -> str:
    details = (unfinished, *describe_work_left(poll, poll.scopes_with_pools), describe_due_expiry(poll))
    return "; ".join(filter(None, details))


def _describe_idle_state(poll: Poll, record: RequestRecord, *, has_recovered: bool) -> _IdleState:
    if has_recovered:
        return _IdleState(RECOVERED_TOPIC, "the last run failed, and all machines are available again")
    if record.run_ending is Ending.HOLD and poll.snapshot.cluster.hold_annotation is None:
        return _IdleState(RECOVERED_TOPIC, "the hold annotation is gone, and no run continues the rollout")

    if record.run_ending in _ENDING_TEXTS:
        has_changed = record.request is not None and record.request.spec_fingerprints != fingerprint_specs(
            poll.snapshot
        )
        is_announced_by_run = not has_changed or record.run_ending is Ending.CHANGED
        topic = ENDED_TOPIC if is_announced_by_run else HELD_TOPIC
        return _IdleState(topic, _ENDING_TEXTS[record.run_ending])

    if poll.parameters.enforce:
        return _IdleState(HELD_TOPIC, "a change waits for a run")
    return _IdleState(HELD_TOPIC, "no run watches the rollout")


def _describe_open_replacements(poll: Poll, *, is_healthy: bool) -> str:
    """Describe the open replacements that may not complete without a run. Empty if there are none."""
    unfinished = []
    for replacement in replacements_to_finish(poll):
        if not replacement.removal_started_at:
            continue
        if needs_run_to_complete(poll, replacement) or not is_healthy:
            unfinished.append(f"{replacement} waits for {replacement.wait_message}")
    return join_truncated(unfinished) if unfinished else ""
