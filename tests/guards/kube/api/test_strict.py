"""Strict JSON parsing, which rejects ambiguous or unbounded input, and the delays between retries."""

import json
from typing import Any

import pytest

from guards.kube.api.calls import Deadline, backoff_seconds, parse_retry_after
from guards.kube.api.strict import MAX_JSON_DEPTH, parse_strict_json


def nested(levels: int) -> bytes:
    """Return JSON of this depth, with alternating lists and objects."""
    value: Any = 1
    for level in range(levels):
        value = [value] if level % 2 else {"a": value}
    return json.dumps(value).encode()


@pytest.mark.parametrize(
    ("data", "value"),
    [
        (b'{"a": [1, 2.5, "\xc3\xa4", null, true]}', {"a": [1, 2.5, "ä", None, True]}),
        (b"1", 1),
        (b"[]", []),
        (b"1e308", 1e308),
    ],
)
def test_strict_parser_returns_the_value_of_valid_json(data: bytes, value: Any) -> None:
    assert parse_strict_json(data) == value


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b'{"b": 1, "a": 1, "a": 2}', "^the key 'a' appears twice in one object$"),
        (b"[NaN]", "^NaN is not a JSON number$"),
        (b"-Infinity", "^-Infinity is not a JSON number$"),
        (b"1" + b"0" * 50 + b"e999", f"^1{'0' * 39} is too large a number$"),
        (b"-1e999", "^-1e999 is too large a number$"),
        (b"[" * 100_000, "^nested too deeply$"),
        (b"\xff", "utf-8"),
        (b"{} {}", "Extra data"),
        (nested(MAX_JSON_DEPTH + 1), "^nested too deeply, expected at most 64 levels$"),
    ],
)
def test_strict_parser_raises_value_error_for_ambiguous_or_invalid_json(data: bytes, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        parse_strict_json(data)


def test_json_parser_accepts_nesting_up_to_its_limit_of_64_levels() -> None:
    assert parse_strict_json(nested(MAX_JSON_DEPTH))


def test_time_left_for_an_api_call_counts_down_and_stops_at_zero() -> None:
    now = [100.0]
    budget = Deadline(30, lambda: now[0])
    left = []
    for now[0] in (100, 129, 130, 200):
        left.append(budget.seconds_left())
    assert left == [30, 1, 0, 0]


@pytest.mark.parametrize(("attempt", "longest"), [(0, 0.2), (1, 0.4), (4, 3.2), (5, 5.0), (10_000, 5.0)])
def test_backoff_doubles_with_jitter_up_to_five_seconds(attempt: int, longest: float) -> None:
    pauses = [backoff_seconds(attempt) for _ in range(200)]
    assert longest / 2 <= min(pauses) < 0.6 * longest
    assert 0.9 * longest < max(pauses) <= longest


DATE = "Tue, 24 Nov 2026 12:00:00 GMT"


@pytest.mark.parametrize(
    ("headers", "seconds"),
    [
        ({}, None),
        ({"Retry-After": " 7 "}, 7),
        ({"Retry-After": "61"}, 60),
        ({"Retry-After": "9" * 30}, 60),
        ({"Retry-After": "soon", "Date": DATE}, None),
        ({"Retry-After": "Tue, 24 Nov 2026 12:00:09 GMT", "Date": DATE}, 9),
        ({"Retry-After": "Tue, 24 Nov 2026 12:02:00 GMT", "Date": DATE}, 60),
        ({"Retry-After": "Tue, 24 Nov 2026 11:00:00 GMT", "Date": DATE}, 0),
        ({"Retry-After": "Tue, 24 Nov 2026 12:00:09 GMT"}, None),
    ],
)
def test_retry_after_is_parsed_and_capped_at_one_minute(headers: dict[str, str], seconds: float | None) -> None:
    assert parse_retry_after(headers) == seconds
