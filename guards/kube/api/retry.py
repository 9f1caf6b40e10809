"""Retry delays and time limits for API reads."""

import random
from collections.abc import Callable, Mapping

from guards.kube.api.clock import parse_http_date

MAX_RETRY_AFTER_SECONDS = 60.0
"""The maximum Retry-After delay in seconds. A longer one is capped at this."""
_MAX_DOUBLINGS = 30
"""The maximum number of times that a retry delay doubles.

The delay is capped far earlier, so this only avoids overflow.
"""


class Deadline:
    """The time limit in seconds of one call, across all its attempts and pages."""

    def __init__(self, total_seconds: float, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._end = monotonic() + total_seconds

    def seconds_left(self) -> float:
        return max(0.0, self._end - self._monotonic())


def backoff_seconds(attempt: int, first: float = 0.2, cap: float = 5.0) -> float:
    """Return the seconds to wait after this attempt (from 0): exponential back-off with up to 50% jitter."""
    return min(cap, first * 2.0 ** min(attempt, _MAX_DOUBLINGS)) * random.uniform(0.5, 1.0)  # noqa: S311


def parse_retry_after(headers: Mapping[str, str]) -> float | None:
    """Return the seconds from a Retry-After header, given as a number or a date. None if it is missing or invalid."""
    header = headers.get("Retry-After")
    if header is None:
        return None
    if header.strip().isdecimal():
        return min(float(header), MAX_RETRY_AFTER_SECONDS)

    retry_at = parse_http_date(header)
    server_time = parse_http_date(headers.get("Date"))
    if retry_at is None or server_time is None:
        return None
    return min(max(0.0, (retry_at - server_time).total_seconds()), MAX_RETRY_AFTER_SECONDS)
