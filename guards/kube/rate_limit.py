"""Rate limits for requests to the API server.

A watch event only triggers a poll. Without limits, a flapping machine or a Cluster API upgrade that touches every
object would cause continuous relisting, and further slow an overloaded API server.
"""

import threading
from collections.abc import Callable

READS = (1, 120)
"""The (burst, per minute) limit for gets, lists and new watches: two a second.

A poll's burst is repaid by waiting after it.
"""
LISTS = (25, 9)
"""The (burst, per minute) limit for list requests. It is reset whenever a machine makes progress.

Together with WATCHES, this allows at most 150 requests in any ten minutes, 15 a minute.
"""
WATCHES = (8, 2)
"""The (burst, per minute) limit for new watches.

Each kind needs one every five to ten minutes, but a proxy may end them after seconds.
"""
FOR_A_PERSON = (100, 120)
"""The (burst, per minute) limit for API requests of the CLI's `watch` command, reset when a machine progresses.

Events arrive in bursts, and the relevant one comes last.
"""


class Pace:
    """A rate limiter with a burst of `at_once` and a sustained rate of `a_minute`.

    It never blocks, but reports the delay. Thread-safe. `now` returns monotonic seconds.
    """

    def __init__(self, at_once: int, a_minute: float, now: Callable[[], float]) -> None:
        self.allow(at_once, a_minute)
        self._now = now
        self._paid_until = float("-inf")
        self._lock = threading.Lock()

    def allow(self, at_once: int, a_minute: float) -> None:
        """Set the burst size and the rate per minute for future requests."""
        self._each = 60 / a_minute
        self._ahead = (at_once - 1) * self._each

    def count(self) -> float:
        """Count one request, and return the seconds until it is due. Callers that can wait should do so."""
        with self._lock:
            now = self._now()
            due = max(0.0, self._paid_until - self._ahead - now)
            self._paid_until = max(self._paid_until, now) + self._each
            return due

    def owed(self) -> float:
        """Return the seconds until the next request is due."""
        return max(0.0, self._paid_until - self._ahead - self._now())

    def forgive(self) -> None:
        """Reset the limiter, restoring the full burst."""
        self._paid_until = float("-inf")
