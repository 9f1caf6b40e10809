"""A deadline that is set and cleared for every request, without starting a thread each time.

Starting a thread is a quarter of a request's CPU time. So a timer keeps running after its request has ended. When it
expires, it looks at the deadline that is set by then, and waits on for that one.
"""

import math
import threading
import time
from collections.abc import Callable

_NEVER = math.inf


class Alarm:
    """Calls `ring` in another thread at the time that was set last, unless it was cleared. Thread-safe."""

    def __init__(self, ring: Callable[[], None]) -> None:
        self._ring = ring
        self._lock = threading.RLock()  # a signal handler may call `close`
        self._rings_at = _NEVER
        self._timer: threading.Timer | None = None
        self._timer_expires_at = _NEVER  # never later than `_rings_at`

    def set(self, seconds: float) -> None:
        with self._lock:
            self._rings_at = time.monotonic() + seconds
            if self._rings_at < self._timer_expires_at:
                self._replace_timer(self._rings_at)

    def clear(self) -> None:
        """Once this has returned, the alarm does not ring until it is set again."""
        with self._lock:
            self._rings_at = _NEVER

    def close(self) -> None:
        """Clear the alarm, and end its thread. It can still be set again."""
        with self._lock:
            self.clear()
            self._replace_timer(_NEVER)

    def _ring_if_due(self) -> None:
        with self._lock:
            if time.monotonic() >= self._rings_at:
                self.clear()
                self._ring()
            self._replace_timer(self._rings_at)

    def _replace_timer(self, expires_at: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._timer_expires_at = None, _NEVER
        if expires_at != _NEVER:
            timer = threading.Timer(expires_at - time.monotonic(), self._ring_if_due)
            timer.daemon = True
            timer.start()
            self._timer, self._timer_expires_at = timer, expires_at
