"""Weekly maintenance windows, and the periods during which they are open."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, time, timedelta, tzinfo
from typing import NamedTuple
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

DAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
MAX_WINDOW_DURATION = timedelta(days=7)

_DAYS_BACK = MAX_WINDOW_DURATION.days
"""How many days ago a window that is still open can have begun."""
_DAYS_AHEAD = 14


class WindowOccurrence(NamedTuple):
    """One occurrence of a window, in the window's time zone."""

    starts_at: datetime
    ends_at: datetime


@dataclass(frozen=True, slots=True)
class Window:
    """A maintenance window that recurs on one or more days of the week."""

    weekdays: tuple[int, ...]
    """The weekdays on which the window starts, with Monday as 0."""
    start_time: time
    duration: timedelta
    time_zone_name: str
    has_fixed_end: bool = False
    """Whether the window ends at a fixed local time instead of after a fixed duration.

    The two differ when daylight saving time starts or ends.
    """

    def occurrences_around(self, now: datetime) -> Iterator[WindowOccurrence]:
        """Yield the start and end of each occurrence of this window from a week ago until two weeks ahead.

        Raise ZoneInfoNotFoundError if the time zone is unknown.
        """
        zone = time_zone(self.time_zone_name)
        today = now.astimezone(zone).date()
        for offset in range(-_DAYS_BACK, _DAYS_AHEAD + 1):
            starts_at = datetime.combine(today + timedelta(days=offset), self.start_time, zone)
            ends_at = self._end_after(starts_at)
            # A short window can vanish when the clocks go forward.
            has_length = starts_at.timestamp() < ends_at.timestamp()
            if starts_at.weekday() in self.weekdays and has_length:
                yield WindowOccurrence(starts_at, ends_at)

    def _end_after(self, starts_at: datetime) -> datetime:
        if self.has_fixed_end:
            return starts_at + self.duration  # Python adds to the local time
        return _add_elapsed(starts_at, self.duration)


def time_zone(name: str) -> tzinfo:
    """Return the time zone of this name. Raises ZoneInfoNotFoundError."""
    try:
        return UTC if name == "UTC" else ZoneInfo(name)
    except (OSError, ValueError) as error:  # a folder of the database, a file that is no zone, or a malformed path
        raise ZoneInfoNotFoundError(f"No time zone found with key {name}") from error


def _add_elapsed(starts_at: datetime, elapsed: timedelta) -> datetime:
    """Return `starts_at` plus an elapsed duration, regardless of daylight saving changes in between."""
    return (starts_at.astimezone(UTC) + elapsed).astimezone(starts_at.tzinfo)


def upcoming_occurrences(windows: Iterable[Window], now: datetime) -> list[WindowOccurrence]:
    """Return the current and upcoming maintenance periods in order, merging windows that touch or overlap."""
    occurrences: list[WindowOccurrence] = []
    for window in windows:
        occurrences += window.occurrences_around(now)
    # Compare timestamps: within one zone, Python compares local times, which repeat when daylight saving time ends.
    occurrences.sort(key=lambda occurrence: occurrence.starts_at.timestamp())

    merged = occurrences[:1]
    for occurrence in occurrences[1:]:
        previous = merged[-1]
        if occurrence.starts_at.timestamp() <= previous.ends_at.timestamp():
            later_end = max(previous.ends_at, occurrence.ends_at, key=datetime.timestamp)
            merged[-1] = WindowOccurrence(previous.starts_at, later_end)
        else:
            merged.append(occurrence)
    return [occurrence for occurrence in merged if occurrence.ends_at.timestamp() > now.timestamp()]
