"""Rate limits for requests to the API server.

A watch event only triggers a poll. Without limits, a flapping machine or a Cluster API upgrade that touches every
object would cause continuous relisting, and further slow an overloaded API server.
"""

import threading
from collections.abc import Callable

READ_RATE = (1, 120)
"""The rate limit for gets, lists and new watches, as (burst size, requests per minute): two requests a second.

A poll may send its requests faster. It then sleeps until the average is back within the limit.
"""
LIST_RATE = (25, 9)
"""The rate limit for list requests, as (burst size, requests per minute).

This limit and the one for watches together allow at most 150 requests in ten minutes. The burst allowance is
refilled whenever a machine makes progress.
"""
WATCH_RATE = (8, 2)
"""The rate limit for opening watches, as (burst size, requests per minute).

Normally each kind's watch is reopened every five to ten minutes, but a proxy may close watches after seconds.
"""
INTERACTIVE_RATE = (100, 120)
"""The rate limit for the API requests of the CLI's `watch` command, as (burst size, requests per minute).

It is generous so that the latest state is shown promptly after a burst of watch events. The burst allowance is refilled
whenever a machine makes progress.
"""


class RateLimiter:
    """A rate limiter that allows `burst` requests at once, and `per_minute` in the long run.

    It never blocks, but reports the delay. Thread-safe. `now` returns monotonic seconds.
    """

    def __init__(self, burst: int, per_minute: float, now: Callable[[], float]) -> None:
        self.set_rate(burst, per_minute)
        self._now = now
        self._used_until = float("-inf")
        """The time until which the requests so far would last if they were spaced evenly at the long-run rate."""
        self._lock = threading.Lock()

    def set_rate(self, burst: int, per_minute: float) -> None:
        """Set the burst size and the rate per minute for future requests."""
        self._interval = 60 / per_minute
        self._burst_seconds = (burst - 1) * self._interval

    def record_request(self) -> float:
        """Count one request against the rate limit, and return how many seconds it should be delayed.

        A caller that is able to wait should wait that long before sending it.
        """
        with self._lock:
            now = self._now()
            delay = max(0.0, self._used_until - self._burst_seconds - now)
            self._used_until = max(self._used_until, now) + self._interval
            return delay

    def seconds_until_allowed(self) -> float:
        """Return the seconds to wait until the rate limit allows another request."""
        return max(0.0, self._used_until - self._burst_seconds - self._now())

    def reset(self) -> None:
        """Reset the limiter, restoring the full burst."""
        self._used_until = float("-inf")
