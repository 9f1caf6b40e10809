"""When a notice of the backstop is due.

News is announced at the next pass, and only repeats are limited. For that, the Cluster's request record stores when
each topic, each cause and each recovery from a cause was last sent. A notice is due if one of its parts has not been
sent for a day, or for a week if the wait is deliberate. A recovery clears its cause, so that a relapse is news again. A
machine that flaps thus causes three messages a day: it has failed, it has recovered, and it has failed again.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from guards.core.request_record import (
    HELD_TOPIC,
    RECOVERED_TOPIC,
    STOP_TOPIC_PREFIX,
    RequestRecord,
    with_notification,
)
from guards.core.rollout.tracking.attention import REMINDER_INTERVAL
from guards.core.verdict import Finding

_WEEKLY_REMINDER = timedelta(days=7)


@dataclass(frozen=True, slots=True)
class BackstopNotice:
    """A notification that the backstop may send."""

    topic: str  # the key under which the request record stores when this notice was last sent
    findings: tuple[Finding, ...]
    is_deliberate: bool = False  # a person has chosen this state, so it pages nobody and is repeated only weekly
    causes: tuple[str, ...] = ()  # what keeps the rollout from going on, such as `down w-1`; these are stored
    ended_causes: tuple[str, ...] = ()  # the announced causes that are over, if the rollout could now go on
    repeats_daily: bool = False  # even though it is deliberate


def is_notice_due(notice: BackstopNotice, record: RequestRecord, now: datetime) -> bool:
    """Return whether the notice has news, or was sent long enough ago for a reminder."""

    def is_due(topic: str, interval: timedelta) -> bool:
        sent_at = record.notified_at_by_topic.get(topic)
        # If the clock has been set back, `sent_at` can be far in the future.
        return sent_at is None or abs(now - sent_at) >= interval

    if any(is_due(f"{RECOVERED_TOPIC} {cause}", REMINDER_INTERVAL) for cause in notice.ended_causes):
        return True
    interval = _WEEKLY_REMINDER if notice.is_deliberate and not notice.repeats_daily else REMINDER_INTERVAL
    return any(is_due(topic, interval) for topic in (notice.topic, *_cause_topics(notice.causes)))


def with_delivery(record: RequestRecord, notice: BackstopNotice, now: datetime) -> RequestRecord:
    """Return the record after the notice has been sent."""
    ended = _cause_topics(notice.ended_causes)
    sent = {topic: at for topic, at in record.notified_at_by_topic.items() if topic not in ended}
    if notice.topic.startswith(STOP_TOPIC_PREFIX):  # each commit has such a topic
        sent = {topic: at for topic, at in sent.items() if not topic.startswith(STOP_TOPIC_PREFIX)}
    record = without_old_topics(replace(record, notified_at_by_topic=sent), now)
    recoveries = [f"{RECOVERED_TOPIC} {cause}" for cause in notice.ended_causes]
    for topic in (notice.topic, *_cause_topics(notice.causes), *recoveries):
        record = with_notification(record, topic, now)
    return record


def without_old_topics(record: RequestRecord, now: datetime) -> RequestRecord:
    """Return the record without the notifications that were sent a week ago or earlier."""
    sent = record.notified_at_by_topic
    recent = {topic: sent_at for topic, sent_at in sent.items() if abs(now - sent_at) < _WEEKLY_REMINDER}
    return replace(record, notified_at_by_topic=recent)


def announced_causes(record: RequestRecord) -> tuple[str, ...]:
    """Return the causes that have been announced, and whose end has not."""
    prefix = f"{HELD_TOPIC} "
    return tuple(topic.removeprefix(prefix) for topic in record.notified_at_by_topic if topic.startswith(prefix))


def _cause_topics(causes: Iterable[str]) -> list[str]:
    return [f"{HELD_TOPIC} {cause}" for cause in causes]
