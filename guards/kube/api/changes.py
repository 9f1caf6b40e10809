"""Pass watch events from the watch threads to the thread that polls."""

import threading
from collections.abc import Callable

from guards.kube.access import Kind

COALESCE_SECONDS = 0.2
"""The seconds after a first watch event during which further events are batched with it."""


class ChangedKinds:
    """A thread-safe set of the Kubernetes kinds that have changed.

    The watch threads add kinds with `mark`. `wait` waits for a change, then returns the kinds and empties the set.
    """

    def __init__(self, sleep: Callable[[float], object]) -> None:
        self._sleep = sleep
        self._changed: set[Kind] = set()
        self._has_changes = threading.Event()
        self._lock = threading.Lock()

    def mark(self, kind: Kind) -> None:
        with self._lock:
            self._changed.add(kind)
            self._has_changes.set()

    def wait(self, seconds: float) -> frozenset[Kind]:
        """Wait up to `seconds` for a watch event, and return the kinds that changed.

        After the first event, wait a little longer to collect those that follow it closely.
        """
        if self._has_changes.wait(seconds):
            self._sleep(min(COALESCE_SECONDS, seconds))
        with self._lock:
            changed = frozenset(self._changed)
            self._changed.clear()
            self._has_changes.clear()
            return changed
