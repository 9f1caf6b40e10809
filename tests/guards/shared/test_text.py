"""Sanitizing untrusted text, and parsing and formatting durations."""

from datetime import timedelta

import pytest

from guards.shared.durations import format_duration, parse_duration, parse_go_seconds
from guards.shared.messages.text import printable, truncate_bytes
from guards.shared.urls import split_login


@pytest.mark.parametrize(
    ("text", "line"),
    [("abcd", "abcd"), ("abcde", "abc…"), ("a\nb", "a b"), ("\x1b[m", " [m"), ("äöü€", "äöü€"), ("", "")],
)
def test_printable_replaces_control_characters_and_truncates(text: str, line: str) -> None:
    assert printable(text, 4) == line


@pytest.mark.parametrize(
    ("text", "kept"), [("abcdef", "abcdef"), ("abcdefg", "abc…"), ("äöü", "äöü"), ("äöüß", "ä…"), ("€€€", "€…")]
)
def test_cut_limits_bytes_without_splitting_a_character(text: str, kept: str) -> None:
    assert truncate_bytes(text, 6) == kept


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("1h2m3s", 3723), ("90m", 5400), ("45s", 45), ("0s", 0), ("2h", 7200), ("1.5h", 5400), ("1.1h0.5m", 3990)],
)
def test_duration_text_such_as_1h2m3s_is_converted_to_the_right_number_of_seconds(text: str, seconds: int) -> None:
    assert parse_duration(text) == timedelta(seconds=seconds)


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("30", "write 30s, 30m or 30h"),
        ("1.5", "write 1.5s, 1.5m or 1.5h"),
        ("1.5s", "write 2s"),
        ("1,5h", "write for example 30s"),
        ("", "write for example 30s"),
        ("1d", "write for example 30s"),
        ("1m1h", "write for example 30s"),
        ("1000000s", "write for example 30s"),
    ],
)
def test_invalid_duration_error_suggests_a_valid_form(text: str, hint: str) -> None:
    with pytest.raises(ValueError, match=f"^'{text}' is not a .*: {hint}"):
        parse_duration(text)


@pytest.mark.parametrize(
    ("text", "seconds"), [("0", 0), ("10m0s", 600), ("1.5h", 5400), ("20ms", 0.02), ("1h0m0.5s", 3600.5)]
)
def test_go_duration_is_parsed_to_seconds(text: str, seconds: float) -> None:
    assert parse_go_seconds(text) == seconds


@pytest.mark.parametrize("text", ["", "5", "x", "10m0", "-5m", "1m " + "x" * 90])
def test_invalid_go_duration_is_rejected_and_the_error_quotes_at_most_40_characters(text: str) -> None:
    with pytest.raises(ValueError, match=f"^'{text[:40]}' is not a duration like 10m0s$"):
        parse_go_seconds(text)


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(3723, "1h2m3s"), (5400, "1h30m"), (3600, "1h"), (60, "1m"), (59.9, "59s"), (0, "0s"), (-5, "0s"), (1, "1s")],
)
def test_duration_is_formatted_in_its_shortest_form(seconds: float, text: str) -> None:
    assert format_duration(timedelta(seconds=seconds)) == text


def test_zero_minutes_are_shown_between_hours_and_seconds() -> None:
    assert format_duration(timedelta(hours=1, seconds=40)) == "1h0m40s"


def test_credentials_in_a_url_are_removed_and_returned_as_a_basic_auth_header() -> None:
    assert split_login("http://m%40e:a@b@[::1]:3128/x?y") == ("http://[::1]:3128/x?y", "Basic bUBlOmFAYg==")
    assert split_login("https://:token@host") == ("https://host", "Basic OnRva2Vu")
    assert split_login("https://token@host") == ("https://host", "Basic dG9rZW46")
    assert split_login("https://host/a@b") == ("https://host/a@b", None)
