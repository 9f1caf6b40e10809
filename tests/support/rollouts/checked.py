"""A simulated cluster in enforce mode with a health check."""

import math
from collections.abc import Callable

from guards.checks.monitor import CheckMonitor
from guards.checks.outcome import CheckOutcome, CheckState
from guards.shared.check_specs import Check, PrometheusCheck, encode_checks
from tests.support.driver import Killed
from tests.support.rollouts.harness import Cluster, Run

STABLE, REBUILD = 120, 900
"""The check's stableFor and the storage rebuild time, in seconds; a rebuild outlasts the harness's timeouts."""
CHECK = Check("storage", STABLE, PrometheusCheck("http://prometheus", "healthy"))


class Checked(Cluster):
    """A simulated cluster that evaluates one check every 5 s, like a pod's thread, with a new monitor for each pod."""

    def __init__(self, *changed: str, check: Check = CHECK, **options) -> None:
        super().__init__(*changed, **{"workers": {"w": 2}} | options)
        self.check = check
        self.healthy: Callable[[], bool] = lambda: True
        self.evaluates: Callable[[], bool] = lambda: True
        self.kill_at = math.inf
        self._monitor = CheckMonitor({}, self)
        self._tick()

    def readings_of_a_new_pod(self):
        def evaluate() -> CheckOutcome:
            return (
                CheckOutcome(CheckState.PASSING, "ok")
                if self.healthy()
                else CheckOutcome(CheckState.FAILING, "rebuilding")
            )

        self._monitor = CheckMonitor({self.check: evaluate}, self)
        return self._monitor.readings

    def _tick(self) -> None:
        if self._monitor.evaluators and self.evaluates():
            self._monitor.evaluate(self.check)
        self.after(5, self._tick)

    def wait(self, seconds):
        if self.seconds >= self.kill_at:
            self.kill_at = math.inf
            raise Killed
        return super().wait(seconds)

    def checked(self, seconds: float = math.inf, **parameters: str) -> Run:
        return self.run(seconds, **{"checks": encode_checks([self.check]), "scope": "workers"} | parameters)

    def rebuilds(self, *pools: str) -> None:
        """Make the storage unhealthy for REBUILD seconds after each removal from these pools."""
        noticed: dict[str, float] = {}
        self.healthy = lambda: all(
            self.seconds >= noticed.setdefault(name, self.seconds) + REBUILD
            for name in self.removed
            if name.startswith(pools)
        )

    @property
    def gaps(self) -> list[float]:
        """The seconds from each permit to the next one, or to the end of the run."""
        times = [grant.at for grant in self.grants]
        return [later - earlier for earlier, later in zip(times, [*times[1:], self.seconds], strict=True)]
