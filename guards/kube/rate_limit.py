"""Rate limits for requests to the API server.

A watch event only triggers a poll. Without limits, a flapping machine or a Cluster API upgrade that touches every
object would cause continuous relisting, and further slow an overloaded API server.

Each rate is a pair of the burst size and the requests per minute.
"""

import threading
from collections.abc import Callable

READ_RATE = (1, 120)
"""For gets, lists and new watches. A poll may be faster, and then sleeps until the average is within the limit."""
LIST_RATE = (25, 9)
"""For lists. With `WATCH_RATE`, at most 150 requests in ten minutes. A machine's progress refills the burst."""
WATCH_RATE = (9, 2)
"""For opening watches. Each normally lasts five to ten minutes, but a proxy may close watches after seconds."""
INTERACTIVE_RATE = (100, 120)
"""For the CLI's `watch`: generous, to show the latest state promptly. A machine's progress refills the burst."""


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
        self._interval = 60 / per_minute
        self._burst_seconds = (burst - 1) * self._interval

    def record_request(self) -> float:
        """Count one request, and return for how many seconds a caller that is able to wait should delay it."""
        with self._lock:
            now = self._now()
            delay = max(0.0, self._used_until - self._burst_seconds - now)
            self._used_until = max(self._used_until, now) + self._interval
            return delay

    def seconds_until_allowed(self) -> float:
        """Return the seconds to wait until the rate limit allows another request."""
        return max(0.0, self._used_until - self._burst_seconds - self._now())

    def reset(self) -> None:
        """Restore the full burst."""
        self._used_until = float("-inf")
