"""The notices of the backstop (the periodic resync): when one is due, and the notice about a stalled run.

A run that polls sends its own notifications, and the backstop covers the time in which none does. The Cluster's request
record stores when each topic was last sent, so a notice is repeated daily or weekly instead of at every resync.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from guards.core.gate import commands
from guards.core.lease_state import LeaseState
from guards.core.poll import Poll
from guards.core.request_record import (
    RequestRecord,
)
from guards.core.rollout.tracking.attention import REMINDER_INTERVAL
from guards.core.verdict import Finding
from guards.shared.remedies import Step, new_run_remedy

MAX_LEASE_SILENCE = timedelta(minutes=15)
"""How long a run may leave its Lease unchanged before it is reported. A live run writes it every 15 seconds."""
START_GRACE = timedelta(minutes=40)
"""How long a run may take to reach its first poll, and how long a series of commits may delay a notice.

The value leaves room for two more passes of the backstop within an hour.
"""
WEEKLY_REMINDER = timedelta(days=7)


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


def is_notice_due(notice: BackstopNotice, record: RequestRecord, now: datetime) -> bool:
    """Return whether the notice has never been sent, or was sent long enough ago for a reminder."""
    sent_at = record.notified_at_by_topic.get(notice.topic)
    interval = WEEKLY_REMINDER if notice.is_deliberate else REMINDER_INTERVAL
    # If the clock has been set back, `sent_at` can be far in the future.
    return sent_at is None or abs(now - sent_at) >= interval


def without_old_topics(record: RequestRecord, now: datetime) -> RequestRecord:
    """Return the record without the notifications that were sent a week ago or earlier."""
    sent = record.notified_at_by_topic
    recent = {topic: sent_at for topic, sent_at in sent.items() if abs(now - sent_at) < WEEKLY_REMINDER}
    return replace(record, notified_at_by_topic=recent)


def stalled_run_notice(poll: Poll, runs: list[UnfinishedRun], lease_state: LeaseState) -> BackstopNotice | None:
    """Return a notice if the run at the head of the Cluster's queue shows no sign of life, or None."""
    # The head of the queue is a running Workflow if there is one, or else the one that has been pending longest.
    run = min(runs, key=lambda run: (run.is_pending, run.last_activity_at))
    if run.is_queued_for_semaphore:
        return None

    last_run = lease_state.last_run
    # A run that was queued has had its turn only since the last poll of the run before it.
    idle_since = max(run.last_activity_at, last_run.recorded_at) if last_run else run.last_activity_at
    if last_run and last_run.run_uid == run.uid:
        state = "has stopped polling"
        is_supervising = last_run.exit is None
        timeout = MAX_LEASE_SILENCE if is_supervising else START_GRACE
    else:
        state = "has not begun to supervise the rollout"
        timeout = START_GRACE
    if poll.snapshot.server_time - idle_since < timeout:
        return None

    text = f"run {run.name} {state}, and has blocked every other run since {idle_since:%Y-%m-%d %H:%M} UTC"
    stop = Step("if it cannot go on, stop it", commands.cli(poll, "stop"))
    remedies = (commands.explain_remedy(poll), new_run_remedy(commands.submit(poll), stop))
    return BackstopNotice(f"stalled {run.uid}", (Finding("stalled-run", text, remedies=remedies),))
