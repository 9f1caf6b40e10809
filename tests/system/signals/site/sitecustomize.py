"""Test overrides that Python loads before `python -m guards`, for three things that differ from a real pod.

They relocate the folder of the mounted Secrets, shorten real-time delays (a fifth of a second would be over a simulated
minute), and advance the monotonic clock to the server's simulated time.
"""

import os
from datetime import timedelta

from guards.kube import rate_limit
from guards.kube.api import watch
from guards.kube.api.clock import ServerClock
from guards.shared import naming

naming.TALOS_FOLDER = naming.NOTIFY_FOLDER = os.environ["FOLDER_OF_THE_TEST"]
watch.COALESCE_SECONDS = 0.01
rate_limit.READ_RATE = rate_limit.LIST_RATE = rate_limit.WATCH_RATE = (1_000_000, 1)

_observe = ServerClock.update_offset


def _keep_up(self: ServerClock, date: str | None, sent: float) -> None:
    _observe(self, date, sent)
    with self._lock:
        self._origin += max(self._server_offset, timedelta(0))
        self._server_offset = min(self._server_offset, timedelta(0))


ServerClock.update_offset = _keep_up  # type: ignore[method-assign]
