"""Tests of how maintenance windows are parsed, and of finding the window that is open or comes next."""

from datetime import UTC, datetime, time, timedelta

import pytest

from guards.shared.windows import Window, parse_window, parse_windows, upcoming_occurrences

HOUR = timedelta(hours=1)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("sat,sun 22:00 6h Europe/Berlin", Window((5, 6), time(22), 6 * HOUR, "Europe/Berlin")),
        ("mon 09:30 90m", Window((0,), time(9, 30), 1.5 * HOUR, "UTC")),
        ("00:00 24h Etc/GMT+1", Window((0, 1, 2, 3, 4, 5, 6), time(0), 24 * HOUR, "Etc/GMT+1")),
    ],
)
def test_window_text_is_parsed_into_days_start_duration_and_zone(text: str, expected: Window) -> None:
    assert parse_window(text) == expected


@pytest.mark.parametrize(
    "text", ["22:00", "sat 24:00 1h", "sat 22:00 6", "sa 22:00 6h", "22:00 0s", "22:00 169h", "22:00 1h ../x"]
)
def test_parsing_a_malformed_maintenance_window_raises_value_error(text: str) -> None:
    with pytest.raises(ValueError, match="is not a maintenance window"):
        parse_window(text)


@pytest.mark.parametrize(
    ("text", "same"),
    [
        ("Sat , SUN  2:00 6H utc", "sat,sun 02:00 6h"),
        ("Saturday sunday 02:00 6h", "sat,sun 02:00 6h"),
        ("mon-fri 02:00 3h", "mon,tue,wed,thu,fri 02:00 3h"),
        ("wed, fri - mon 02:00 3h Etc/GMT-1", "wed,fri,sat,sun,mon 02:00 3h Etc/GMT-1"),
        ("sat 22:00 - 4:00 Europe/Berlin", "sat 22:00 6h Europe/Berlin"),
        ("Saturday 22:00 \u2013 04:00 Europe/Berlin", "sat 22:00 6h Europe/Berlin"),
        ("mon\u2014wed 22:00\u221204:00", "mon,tue,wed 22:00 6h"),
        ("0:00-24:00", "00:00 24h"),
        ("sat 22:00 1h 30m Europe/Berlin", "sat 22:00 90m Europe/Berlin"),
    ],
)
def test_alternative_notations_of_a_window_give_the_same_opening_times(text: str, same: str) -> None:
    assert (
        upcoming_occurrences([parse_window(text)], at(5, 12))
        == upcoming_occurrences([parse_window(same)], at(5, 12))
        != []
    )


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("mon-fry 22:00 6h", "'fry' is not a day"),
        ("1-5 22:00 6h", "'1' is not a day"),
        ("sat 25:00 6h", "'25:00' is not a time"),
        ("sat 22:00-4", "'4' is not a time"),
        ("sat 22:00 6x", "'6x' is not a duration"),
        ("sat 22:00 1h 30", "'30' is not a duration"),
        ("sat 22:00 1 30m", "'1' is not a duration"),
        ("sat 22:00 6h 6h", "'6h6h' is not a duration"),
        ("sat 22:00", "no duration or end"),
        ("sat 22:00 to 04:00", "22:00 6h or 22:00-04:00"),
        ("sat 22:00 04:00", "22:00 6h or 22:00-04:00"),
        ("sat 22:00 Europe/Berlin", "no duration or end"),
        ("sat 6h", "no start time"),
        ("22:00-22:00", "write 22:00 24h"),
        ("22:00-04:00 6h", "'6h' is not a time zone"),
    ],
)
def test_window_parse_error_names_the_invalid_day_time_duration_or_zone(text: str, cause: str) -> None:
    with pytest.raises(ValueError, match=cause):
        parse_window(text)


def test_window_with_an_end_time_closes_at_that_local_time_across_a_dst_change() -> None:
    _, end = upcoming_occurrences(parse_windows("sat 22:00-04:00 Europe/Berlin"), datetime(2026, 3, 28, tzinfo=UTC))[0]
    assert end.astimezone(UTC) == datetime(2026, 3, 29, 2, tzinfo=UTC)


def at(day: int, hour: int, minute: int = 0) -> datetime:
    """Return a UTC time in January 2026, in which the 5th is a Monday."""
    return datetime(2026, 1, day, hour, minute, tzinfo=UTC)


@pytest.mark.parametrize(
    ("now", "begin", "end"),
    [
        (at(5, 0), at(10, 22), at(11, 4)),
        (at(11, 3, 59), at(10, 22), at(11, 4)),
        (at(11, 4), at(17, 22), at(18, 4)),
        (at(10, 22), at(10, 22), at(11, 4)),
    ],
    ids=["next", "open", "just-over", "just-open"],
)
def test_list_of_upcoming_windows_starts_with_the_open_window_or_else_the_next(
    now: datetime, begin: datetime, end: datetime
) -> None:
    assert upcoming_occurrences(parse_windows("sat 22:00 6h"), now)[0] == (begin, end)


def test_week_long_window_is_always_open() -> None:
    ((begin, end),) = upcoming_occurrences(parse_windows("mon 12:00 168h"), at(12, 11, 59))
    assert begin < at(12, 0) < at(26, 0) < end


def test_window_starts_at_local_time_and_keeps_its_duration_across_dst() -> None:
    """The window spans the night when clocks in Berlin go from 2:00 to 3:00."""
    begin, end = upcoming_occurrences(parse_windows("sun 01:00 3h Europe/Berlin"), datetime(2026, 3, 28, tzinfo=UTC))[0]
    assert (begin.astimezone(UTC).hour, end - begin.astimezone(UTC), end.hour) == (0, 3 * HOUR, 5)


def test_adjacent_or_overlapping_windows_are_merged() -> None:
    several = parse_windows("sat 22:00 6h; sat 23:00 2h;sun 04:00 3h; wed 22:00 1h;")
    assert upcoming_occurrences(several, at(10, 23, 30))[0] == (at(10, 22), at(11, 7))
    assert upcoming_occurrences(several, at(5, 0))[0] == (at(7, 22), at(7, 23))
    assert parse_windows("").windows == ()


def test_utc_window_needs_no_time_zone_database() -> None:
    begin, _ = upcoming_occurrences(parse_windows("22:00 1h"), datetime(2026, 1, 1, tzinfo=UTC))[0]
    assert begin.tzinfo is UTC


def test_weekday_is_evaluated_in_the_windows_time_zone() -> None:
    """In the window's zone it is Monday and the window is over, while in UTC it is still Sunday."""
    begin, _ = upcoming_occurrences(parse_windows("mon 00:00 1h Etc/GMT-12"), datetime(2026, 1, 4, 14, tzinfo=UTC))[0]
    assert begin == datetime(2026, 1, 11, 12, tzinfo=UTC)


def test_week_long_window_is_found_as_open_even_if_it_starts_just_after_a_daylight_saving_change() -> None:
    """Daylight saving time began during the window, so it overlaps the next one, which closes later."""
    begin, _ = upcoming_occurrences(
        parse_windows("sun 23:30 168h Europe/Berlin"), datetime(2026, 3, 29, 22, 15, tzinfo=UTC)
    )[0]
    assert begin == datetime(2026, 3, 29, 21, 30, tzinfo=UTC)
