"""A health check's latest result, and since when it has passed. All times use the step's clock."""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta

INTERVAL = timedelta(seconds=5)
"""The pause between two evaluations of a check."""
FRESH = timedelta(seconds=30)
"""The lifetime of a result, from the start of its evaluation: two timeouts, the pause between them and a margin."""


@dataclass(frozen=True, slots=True)
class Reading:
    started_at: datetime
    """The time at which the evaluation began. The result is at least this recent."""
    seen: str
    passing_since: datetime | None = None
    """The end of the first evaluation in the current series of passes. None if the latest evaluation did not pass."""
    server_ahead: timedelta = timedelta(0)
    """The API server's clock offset at `passing_since`, for messages."""
    passed: tuple[datetime, datetime] | None = None
    """The start and end of the latest series of consecutive passes, kept after the series ends."""

    def is_fresh(self, now: datetime) -> bool:
        return now - self.started_at <= FRESH


def after(before: Reading | None, new: Reading, passed: bool, now: datetime, server_ahead: timedelta) -> Reading:
    """Return the new reading, continuing the series of passes unless it failed or the previous result had expired."""
    if not passed:
        return replace(new, passed=before.passed if before else None)
    since = now
    if before and before.passing_since and before.is_fresh(now):
        since, server_ahead = before.passing_since, before.server_ahead
    return replace(new, passing_since=since, server_ahead=server_ahead, passed=(since, now))
