"""Evaluate checks in the background, so that a slow endpoint delays neither a poll nor a Lease renewal."""

import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from guards.checks.outcome import SEEN_LIMIT, Outcome, State
from guards.core.readings import INTERVAL, Reading, after
from guards.kube.ports import Clock
from guards.shared.check_specs import Check
from guards.shared.text import printable


@dataclass
class Monitor:
    """Runs health checks in background threads and keeps the latest result of each.

    Results are kept in memory only, so a new pod restarts every `stableFor` period.
    """

    evaluators: Mapping[Check, Callable[[], Outcome]]
    clock: Clock
    wake: Callable[[], object] = lambda: None
    """Called when a check starts or stops passing."""
    _latest: dict[Check, Reading] = field(default_factory=dict)
    _started: bool = False

    def readings(self) -> Mapping[Check, Reading]:
        """Return a copy of the latest readings, without waiting for running evaluations."""
        return self._latest.copy()

    def follow(self, stop: threading.Event) -> Mapping[Check, Reading]:
        """Return the latest readings. The first call starts one thread per check, which runs until `stop` is set.

        The threads need the step's clock, which is set from the API server's first response. So they must not start
        before the first poll.
        """
        if not self._started:
            for check in self.evaluators:
                threading.Thread(target=self._repeat, args=(check, stop), name=f"check {check}", daemon=True).start()
        self._started = True
        return self.readings()

    def evaluate(self, check: Check) -> None:
        """Evaluate one check, store the reading, and call `wake` if the check started or stopped passing."""
        started = self.clock.now()
        before = self._latest.get(check)
        try:
            outcome = self.evaluators[check]()
        except Exception as error:  # a bug must be seen as a failing check, not end the thread unnoticed
            outcome = Outcome(State.UNKNOWN, printable(f"internal error: {error!r}", SEEN_LIMIT))
        passed = outcome.state is State.PASSING
        reading = after(before, Reading(started, outcome.seen), passed, self.clock.now(), self.clock.server_ahead())
        self._latest[check] = reading
        if before is None or before.passing_since != reading.passing_since:
            self.wake()

    def _repeat(self, check: Check, stop: threading.Event) -> None:
        while not stop.is_set():
            self.evaluate(check)
            stop.wait(INTERVAL.total_seconds())
