"""Compute when a replacement may start, so that it finishes inside a maintenance window.

For example, with a window from 01:00 to 05:00 and replacements that take 30 minutes, the pool may have a permit from
01:00 until shortly before 04:30. This is its permit period.
"""

from datetime import UTC, datetime, timedelta
from typing import NamedTuple
from zoneinfo import ZoneInfoNotFoundError

from guards.core.gate.conditions.checks import longest_stable_for
from guards.core.gate.conditions.replacement_times import estimate_replacement_time
from guards.core.gate.machines.accounting import WRITE_GRACE
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.shared.window_parsing import parse_windows
from guards.shared.windows import WindowOccurrence, upcoming_occurrences

RESUME_TIME = timedelta(minutes=2)
"""The time allowed for a suspended Workflow to resume and for its new pod to first evaluate the health checks."""


class PermitPeriod(NamedTuple):
    """The part of a maintenance window in which a replacement may start."""

    earliest_start_at: datetime
    latest_start_at: datetime


def next_permit_period(poll: Poll, pool: Pool) -> PermitPeriod | None:
    """Return the next period in which the pool may have a permit."""
    if not poll.parameters.windows:
        return None

    replacement_time = required_window_time(poll, pool)
    check_time = health_check_warm_up(poll, pool)
    for occurrence in poll.memoize(window_occurrences):
        opens_at, _ = occurrence
        earliest_start_at = opens_at.astimezone(UTC)
        latest_start_at = _closing_time(poll, occurrence) - replacement_time
        ready_at = max(earliest_start_at + check_time, poll.snapshot.server_time)
        if ready_at < latest_start_at:
            return PermitPeriod(earliest_start_at, latest_start_at)
    return None


def time_until_revocation(poll: Poll, pool: Pool) -> timedelta:
    """Return the time until the pool's permit must be revoked because its maintenance window is about to end."""
    period = next_permit_period(poll, pool)
    if period is None:
        return timedelta.max
    return period.latest_start_at - poll.snapshot.server_time


def earliest_start(poll: Poll, pool: Pool, after: datetime) -> datetime | None:
    """Forecast when the windows let a replacement begin that is ready at `after`. None if they never do."""
    if not poll.parameters.windows:
        return after
    if not poll.memoize(window_occurrences):
        return None

    for begin, end in upcoming_occurrences(parse_windows(poll.parameters.windows), after):
        start = max(begin.astimezone(UTC) + health_check_warm_up(poll, pool), after)
        if start + required_window_time(poll, pool) < end:
            return start
    return None


def required_window_time(poll: Poll, pool: Pool) -> timedelta:
    """Return how much time must be left in a maintenance window to start a machine replacement in this pool.

    With less time left, the pool's permit is revoked. The result is the estimated replacement time plus a margin,
    because a revoked permit stays usable for a short while.
    """
    return estimate_replacement_time(poll, pool).duration + WRITE_GRACE


def health_check_warm_up(poll: Poll, pool: Pool) -> timedelta:
    """Return how much time at the start of a maintenance window is spent waiting for the health checks.

    When the window opens and the suspended run resumes, the checks must first keep passing for their `stableFor` period
    again.
    """
    stable_for = longest_stable_for(poll, pool)
    return stable_for + RESUME_TIME if stable_for else timedelta(0)


def longest_window(poll: Poll) -> timedelta:
    """Return the length of the longest maintenance window."""
    return max(end.astimezone(UTC) - begin for begin, end in poll.memoize(window_occurrences))


def window_occurrences(poll: Poll) -> list[WindowOccurrence]:
    """Return the current and upcoming maintenance windows. Empty if their time zone is unknown."""
    try:
        return upcoming_occurrences(parse_windows(poll.parameters.windows), poll.snapshot.server_time)
    except ZoneInfoNotFoundError:
        return []


def _closing_time(poll: Poll, occurrence: WindowOccurrence) -> datetime:
    """Return when a window ends. Setting the clock back does not prolong it."""
    begin, end = occurrence
    clock = poll.run_state.clock_record
    jumped_while_open = clock.jumped_at is not None and begin <= clock.jumped_at < end
    closes_at = end.astimezone(UTC)
    if jumped_while_open:
        closes_at -= clock.set_back_duration
    return closes_at
