"""Weekly maintenance windows, such as `sat,sun 22:00 6h Europe/Berlin`, and the periods during which they are open.

The defaults are every day and UTC.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, time, timedelta, tzinfo
from itertools import takewhile
from typing import NamedTuple
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from guards.shared.durations import parse_duration

DAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
_MAX_WINDOW_DURATION = timedelta(days=7)

_DAYS_BACK = _MAX_WINDOW_DURATION.days  # how many days ago a window that is still open can have begun
_DAYS_AHEAD = 14

_DAY = timedelta(days=1)
_FULL_DAY_NAMES = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_DAY_NUMBERS = {name: number % len(DAYS) for number, name in enumerate(DAYS + _FULL_DAY_NAMES)}
_TIME = re.compile(r"([01]?[0-9]|2[0-3]):([0-5][0-9])")
_DASH = re.compile(r"[\u2010-\u2015\u2212]")  # what an editor or a calendar writes instead of a hyphen
_ZONE = re.compile(r"[A-Za-z][\w+/-]*")


class WindowOccurrence(NamedTuple):
    """One occurrence of a window, in the window's time zone."""

    starts_at: datetime
    ends_at: datetime


@dataclass(frozen=True, slots=True)
class Window:
    """A maintenance window that recurs on one or more days of the week."""

    weekdays: tuple[int, ...]  # on which the window starts, with Monday as 0
    start_time: time
    duration: timedelta
    time_zone_name: str
    has_fixed_end: bool = False  # it ends at a local time, not after a duration; they differ when the clocks change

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


@dataclass(frozen=True, slots=True)
class Schedule:
    """The maintenance windows of a run. It is false if the run has no such setting, and prints as it was written."""

    text: str
    windows: tuple[Window, ...]

    def __iter__(self) -> Iterator[Window]:
        return iter(self.windows)

    def __bool__(self) -> bool:
        return bool(self.text)  # a setting that lists no window is never open

    def __str__(self) -> str:
        return self.text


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


def parse_windows(text: str) -> Schedule:
    """Parse a semicolon-separated list of maintenance windows. Raises ValueError."""
    return Schedule(text, tuple(parse_window(part.strip()) for part in text.split(";") if part.strip()))


def parse_window(text: str) -> Window:
    """Parse one maintenance window. If it is invalid, raise a ValueError that explains what is wrong."""
    normalized = " ".join(_DASH.sub("-", text).split())
    normalized = re.sub(r" ?([,-]) ?", r"\1", normalized)  # makes one word of `sat, sun` and of `22:00 - 04:00`
    try:
        return _parse_words(normalized.split())
    except ValueError as error:
        raise ValueError(f"{text!r} is not a maintenance window: {error}") from error


def _parse_words(words: list[str]) -> Window:
    """Parse the words of `[DAYS] START DURATION [ZONE]` or `[DAYS] START-END [ZONE]`."""
    time_index = _index_of_start_time(words)
    days = _parse_days(",".join(words[:time_index]))
    start_text, dash, end_text = words[time_index].partition("-")
    rest = words[time_index + 1 :]

    start = _parse_time_of_day(start_text)
    if dash:
        zone_words = rest
        duration = _duration_until(end_text, start)
        if not duration:
            raise ValueError(f"it starts and ends at {start_text}; for a whole day write {start_text} 24h")
    elif rest and _is_duration(rest[0]):
        # A duration may consist of several words, as in `1h 30m`.
        parts = list(takewhile(lambda word: word[0].isdigit(), rest))
        duration = _parse_duration_words(parts)
        zone_words = rest[len(parts) :]
    else:
        raise ValueError(f"it has no duration or end; write for example {start_text} 6h or 22:00-04:00")

    return Window(
        weekdays=days,
        start_time=(datetime.min + start).time(),
        duration=duration,
        time_zone_name=_parse_zone_name(zone_words),
        has_fixed_end=bool(dash),
    )


def _index_of_start_time(words: list[str]) -> int:
    for index, word in enumerate(words):
        if word[0].isdigit() and ":" in word:
            return index
    problem = "it has no start time as HH:MM; write for example sat,sun 22:00 6h Europe/Berlin"
    if " ".join(words).lower() in _DAY_NUMBERS:  # a lone day: YAML has split the window at its comma
        problem += "; in a [list], quote a window that contains a comma"
    raise ValueError(problem)


def _parse_days(text: str) -> tuple[int, ...]:
    """Return the listed days. A range may wrap around the end of the week."""
    days: list[int] = []
    for part in (text or "mon-sun").split(","):
        first, dash, last = part.partition("-")
        begin = _parse_day(first)
        end = _parse_day(last) if dash else begin
        day_count = (end - begin) % len(DAYS) + 1
        days += [(begin + offset) % len(DAYS) for offset in range(day_count)]
    return tuple(days)


def _parse_day(name: str) -> int:
    if name.lower() not in _DAY_NUMBERS:
        raise ValueError(f"{name!r} is not a day; use {','.join(DAYS)} or a range like mon-fri")
    return _DAY_NUMBERS[name.lower()]


def _parse_time_of_day(text: str) -> timedelta:
    """Parse `HH:MM` into the time since midnight."""
    match = _TIME.fullmatch(text)
    if not match:
        raise ValueError(f"{text!r} is not a time from 0:00 to 23:59")
    return timedelta(hours=int(match[1]), minutes=int(match[2]))


def _duration_until(end_text: str, start: timedelta) -> timedelta:
    """Return the time from `start` to the end `HH:MM`. An end before the start is on the next day."""
    if end_text == "24:00":
        return _DAY - start
    return (_parse_time_of_day(end_text) - start) % _DAY


def _is_duration(word: str) -> bool:
    return word[0].isdigit() and ":" not in word


def _parse_duration_words(parts: list[str]) -> timedelta:
    """Parse a window's duration from words such as `["1h", "30m"]`."""
    text = "".join(parts)
    for part in parts:  # each needs a unit, or `1 30m` would be read as 130 minutes
        parse_duration(part.lower())
    duration = parse_duration(text.lower())
    if not timedelta(0) < duration <= _MAX_WINDOW_DURATION:
        raise ValueError(f"it lasts {text}, expected more than 0s and 7 days at most")
    return duration


def _parse_zone_name(words: list[str]) -> str:
    zone = " ".join(words) or "UTC"
    if not _ZONE.fullmatch(zone):
        raise ValueError(f"{zone!r} is not a time zone like Europe/Berlin")
    return "UTC" if zone.upper() == "UTC" else zone
