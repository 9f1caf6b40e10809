"""A health check's latest result, and how long it has been passing.

All times are on the step pod's own monotonic clock.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import NamedTuple

CHECK_INTERVAL = timedelta(seconds=5)  # the pause between two evaluations of the same health check
_MAX_CHECK_AGE = timedelta(seconds=30)
"""How long a health check's result stays valid, counted from the start of its evaluation.

This covers two evaluations that both time out, the pause between them, and a margin.
"""


class PassingPeriod(NamedTuple):
    """An unbroken series of passing evaluations.

    An evaluation may observe its result at any moment while it runs, so only the time between these two is certain.
    """

    first_finished_at: datetime
    last_started_at: datetime


@dataclass(frozen=True, slots=True)
class CheckReading:
    """The latest result of one health check."""

    started_at: datetime  # when the latest evaluation began, so its result is no older
    seen: str  # what the evaluation observed, for status messages
    passing_since: datetime | None = None
    """When the first of an unbroken series of passing evaluations finished. None if the latest did not pass."""
    server_ahead: timedelta = timedelta(0)
    """How far the API server's clock was ahead of the pod's when the health check began to pass.

    This affects only the times shown in messages.
    """
    last_passing_period: PassingPeriod | None = None  # it is kept after the check fails
    is_failed_read: bool = False  # the check's source could not be queried

    def is_fresh(self, now: datetime) -> bool:
        return now - self.started_at <= _MAX_CHECK_AGE


def merge_check_reading(
    previous: CheckReading | None, new: CheckReading, passed: bool, now: datetime, server_ahead: timedelta
) -> CheckReading:
    """Return the new reading, completed with how long the check has been passing.

    A pass continues the previous reading's period if that also passed and is still fresh. Otherwise it starts one now.
    """
    if not passed:
        return replace(new, last_passing_period=previous.last_passing_period if previous else None)
    if previous and previous.passing_since and previous.is_fresh(now):
        return _mark_passing(new, previous.passing_since, previous.server_ahead)
    return _mark_passing(new, now, server_ahead)


def _mark_passing(reading: CheckReading, since: datetime, server_ahead: timedelta) -> CheckReading:
    period = PassingPeriod(first_finished_at=since, last_started_at=reading.started_at)
    return replace(reading, passing_since=since, server_ahead=server_ahead, last_passing_period=period)
