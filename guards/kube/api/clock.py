"""A clock that never jumps, and an estimate of how far the API server's clock differs from it.

Durations between polls use only this monotonic clock, so setting the local or the server's clock cannot change them.
The clock starts from the local time, and is set to the API server's time when the first response arrives.
"""

import threading
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from pathlib import Path

from guards.shared.values import Boot

_PLAUSIBLE_YEARS = range(2000, 3000)  # a `Date` header with any other year, such as 1970, must not set the clock
_BOOTTIME_CLOCK = getattr(time, "CLOCK_BOOTTIME", None)
BOOT_ID_PATH = Path("/proc/sys/kernel/random/boot_id")


def monotonic_seconds() -> float:
    """Return monotonic seconds. On Linux they include the time during which the host is suspended."""
    return time.monotonic() if _BOOTTIME_CLOCK is None else time.clock_gettime(_BOOTTIME_CLOCK)


class ServerClock:
    """A UTC clock that is set once, from the API server's first response, and then advances monotonically.

    The API server's own time is `now() + server_ahead()`, and callers must expect it to jump. A server's clock may
    drift or be set, and servers with different clocks may share one address.
    """

    def __init__(
        self, monotonic: Callable[[], float] = monotonic_seconds, wall: Callable[[], float] = time.time
    ) -> None:
        self.monotonic = monotonic
        self._origin = datetime.fromtimestamp(wall(), UTC) - timedelta(seconds=monotonic())
        """The UTC time at which the monotonic clock read zero."""
        self._server_offset = timedelta(0)
        self._is_synchronized = False
        self._lock = threading.Lock()

    def now(self) -> datetime:
        with self._lock:
            return self._to_utc(self.monotonic())

    def server_ahead(self) -> timedelta:
        """Return the server clock's offset at the latest response. Negative if the server is behind."""
        with self._lock:
            return self._server_offset

    def boot(self) -> Boot | None:
        """Return the host's current boot. None unless the monotonic clock is Linux's, which counts from the boot."""
        if _BOOTTIME_CLOCK is None or self.monotonic is not monotonic_seconds:
            return None
        try:
            boot_id = BOOT_ID_PATH.read_text(encoding="ascii", errors="replace").strip()
        except OSError:
            return None
        with self._lock:
            return Boot(boot_id, self._origin) if boot_id else None

    def update_offset(self, date: str | None, sent: float) -> None:
        """Update the estimate of the server's clock offset from the `Date` header of a response that has just arrived.

        `sent` is the value of `monotonic()` before the request. The header has whole seconds and was written between
        then and now, so it gives a range of possible offsets. The estimate changes only if it is outside that range. A
        missing or invalid header is ignored.
        """
        server_time = parse_http_date(date)
        if server_time is None:
            return
        with self._lock:
            min_offset = server_time - self._to_utc(self.monotonic())
            max_offset = server_time + timedelta(seconds=1) - self._to_utc(sent)
            offset = min(max(self._server_offset, min_offset), max_offset)
            if self._is_synchronized:
                self._server_offset = offset
            else:
                self._origin += offset  # the first response sets this clock, so no offset remains
                self._is_synchronized = True

    def _to_utc(self, monotonic: float) -> datetime:
        return self._origin + timedelta(seconds=monotonic)


def parse_http_date(text: str | None) -> datetime | None:
    """Parse an HTTP date as UTC. Return None if it is invalid or implausible."""
    if not text:
        return None
    try:
        date = parsedate_to_datetime(text)
        if date.tzinfo is None:
            return None
        date = date.astimezone(UTC)
    except TypeError, ValueError, OverflowError:
        return None
    return date if date.year in _PLAUSIBLE_YEARS else None
