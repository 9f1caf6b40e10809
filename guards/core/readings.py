"""A health check's latest result, and how long it has been passing.

All times are on the step pod's own monotonic clock.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta

CHECK_INTERVAL = timedelta(seconds=5)
"""The pause between two evaluations of the same health check."""
MAX_CHECK_AGE = timedelta(seconds=30)
"""How long a health check's result stays valid, counted from the start of its evaluation.

This covers two evaluations that both time out, the pause between them, and a margin.
"""


@dataclass(frozen=True, slots=True)
class CheckReading:
    """The latest result of one health check."""

    started_at: datetime
    """The time at which the latest evaluation of the health check began. Its result is no older than this."""
    seen: str
    """What the evaluation observed, for status messages."""
    passing_since: datetime | None = None
    """When the first of an unbroken series of passing evaluations finished. None if the latest did not pass."""
    server_ahead: timedelta = timedelta(0)
    """How far the API server's clock was ahead of the pod's when the health check began to pass.

    This affects only the times shown in messages.
    """
    passed: tuple[datetime, datetime] | None = None
    """The start and end of the latest period in which the health check passed without interruption.

    It is kept after the check fails. It ends when the last passing evaluation began, because its result may be that
    old. After a single evaluation, the end therefore precedes the start.
    """

    def is_fresh(self, now: datetime) -> bool:
        return now - self.started_at <= MAX_CHECK_AGE


def merge_check_reading(
    before: CheckReading | None, new: CheckReading, passed: bool, now: datetime, server_ahead: timedelta
) -> CheckReading:
    """Return the health check result `new`, with `passing_since` filled in if the check passed.

    If the previous result, `before`, also passed and has not expired, its `passing_since` is kept. Otherwise the check
    has been passing only since `now`.
    """
    if not passed:
        return replace(new, passed=before.passed if before else None)
    if before and before.passing_since and before.is_fresh(now):
        return _passing_since(new, before.passing_since, before.server_ahead)
    return _passing_since(new, now, server_ahead)


def _passing_since(reading: CheckReading, since: datetime, server_ahead: timedelta) -> CheckReading:
    return replace(reading, passing_since=since, server_ahead=server_ahead, passed=(since, reading.started_at))
