"""Evaluate checks in the background, so that a slow endpoint delays neither a poll nor a Lease renewal."""

import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from guards.checks.outcome import MAX_OUTCOME_LENGTH, CheckOutcome, CheckState
from guards.core.readings import CHECK_INTERVAL, CheckReading, merge_check_reading
from guards.kube.ports import Clock
from guards.shared.check_specs import Check
from guards.shared.messages.text import printable


@dataclass
class CheckMonitor:
    """Runs health checks in background threads and keeps the latest result of each.

    Results are kept in memory only, so a new pod restarts every `stableFor` period.
    """

    evaluators: Mapping[Check, Callable[[], CheckOutcome]]
    clock: Clock
    on_change: Callable[[], object] = lambda: None  # called when a check starts or stops passing
    _latest: dict[Check, CheckReading] = field(default_factory=dict)
    _started: bool = False

    def readings(self) -> Mapping[Check, CheckReading]:
        """Return a copy of the latest readings, without waiting for running evaluations."""
        return self._latest.copy()

    def start_and_get_latest(self, stop: threading.Event) -> Mapping[Check, CheckReading]:
        """Return the latest readings. The first call starts one thread per check, which runs until `stop` is set.

        The threads need the step's clock, which is set from the API server's first response. So they must not start
        before the first poll.
        """
        if not self._started:
            for check in self.evaluators:
                thread = threading.Thread(
                    target=self._evaluate_until_stopped, args=(check, stop), name=f"check {check}", daemon=True
                )
                thread.start()
        self._started = True
        return self.readings()

    def evaluate(self, check: Check) -> None:
        """Evaluate one check, store the reading, and call `on_change` if the check started or stopped passing."""
        started_at = self.clock.now()
        previous = self._latest.get(check)
        try:
            outcome = self.evaluators[check]()
        except Exception as error:  # a bug must be seen as a failing check, not end the thread unnoticed
            outcome = CheckOutcome(CheckState.UNKNOWN, printable(f"internal error: {error!r}", MAX_OUTCOME_LENGTH))

        passed = outcome.state is CheckState.PASSING
        new_reading = CheckReading(started_at, outcome.message, is_failed_read=outcome.state is CheckState.UNKNOWN)
        reading = merge_check_reading(previous, new_reading, passed, self.clock.now(), self.clock.server_ahead())
        self._latest[check] = reading
        if previous is None or previous.passing_since != reading.passing_since:
            self.on_change()

    def _evaluate_until_stopped(self, check: Check, stop: threading.Event) -> None:
        while not stop.is_set():
            self.evaluate(check)
            stop.wait(CHECK_INTERVAL.total_seconds())
