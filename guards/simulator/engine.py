"""The discrete-event engine that drives simulated time."""

import heapq
import math
from collections.abc import Callable
from datetime import datetime, timedelta

Action = Callable[[], object]

COALESCE_SECONDS = 0.2
"""Seconds a burst of changes is collected before a wait returns, as the real client does."""


class Engine:
    """An event queue, ordered by time and then by scheduling order. Events run only in `advance`."""

    def __init__(self, start: datetime) -> None:
        self.start = start
        self.elapsed_seconds = 0.0  # simulated, since `start`
        self._queue: list[tuple[float, int, Action]] = []  # a heap of (due second, sequence number, action)
        self._sequence_number = 0

    def now(self) -> datetime:
        return self.start + timedelta(seconds=self.elapsed_seconds)

    def after(self, seconds: float, action: Action) -> None:
        """Run `action` in `seconds`; an infinite delay means never."""
        if math.isinf(seconds):
            return
        self._sequence_number += 1
        due_at = round(self.elapsed_seconds + max(0.0, seconds), 3)
        heapq.heappush(self._queue, (due_at, self._sequence_number, action))

    def advance(self, seconds: float, interrupted: Callable[[], bool]) -> None:
        """Advance simulated time by up to `seconds`, running the events that are due.

        Once `interrupted` returns true, run for a short while longer, to collect a burst of changes.
        """
        deadline = round(self.elapsed_seconds + seconds, 3)
        stopping = False
        while True:
            if interrupted() and not stopping:  # called after every event, because it also records measurements
                stopping = True
                deadline = min(deadline, round(self.elapsed_seconds + COALESCE_SECONDS, 3))
            if not self._queue or self._queue[0][0] > deadline:
                break
            self.elapsed_seconds, _, action = heapq.heappop(self._queue)
            action()
        self.elapsed_seconds = deadline
