"""What is known about a health check: its latest result, and since when it has passed. Times are the step's own."""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta

INTERVAL = timedelta(seconds=5)
"""The pause between two evaluations of a check."""
FRESH = timedelta(seconds=30)
"""From the start of an evaluation until its result expires: two timeouts, the pause between them, and a margin."""


@dataclass(frozen=True, slots=True)
class Reading:
    started_at: datetime
    """When the evaluation began. What it saw is at least this recent."""
    seen: str
    passing_since: datetime | None = None
    """The end of the first evaluation in an unbroken row of passes; None if the latest one did not pass."""
    server_ahead: timedelta = timedelta(0)
    """The API server's clock offset at `passing_since`, for messages."""
    passed: tuple[datetime, datetime] | None = None
    """The start and the end of the latest row of passes, also after it has ended."""

    def is_fresh(self, now: datetime) -> bool:
        return now - self.started_at <= FRESH


def after(before: Reading | None, new: Reading, passed: bool, now: datetime, server_ahead: timedelta) -> Reading:
    """Continue the row of passes, unless the previous result expired before this one arrived."""
    if not passed:
        return replace(new, passed=before.passed if before else None)
    since = now
    if before and before.passing_since and before.is_fresh(now):
        since, server_ahead = before.passing_since, before.server_ahead
    return replace(new, passing_since=since, server_ahead=server_ahead, passed=(since, now))
