"""An API server that is slow for a while, within what docs/design/safety.md assumes."""

from dataclasses import dataclass
from random import Random

from guards.simulator.admission import PermitRevision
from tests.rollouts.replicated.model.facts import Interval
from tests.support.rollouts.late_writes import PATIENCE, LateRemovals, LateWrite

LATEST_WRITE = 33.9


@dataclass(frozen=True, slots=True)
class Admitted:
    at: float
    cached: PermitRevision
    """The RolloutPermit as the policy saw it."""


class SlowApi(LateRemovals):
    def __init__(self, *changed: str, **options) -> None:
        self.slow_requests: Random | None = None
        """While set, it chooses the requests of pods that take about as long as the freshness limit, or longer."""
        self.late_writes: Random | None = None
        """While set, it chooses the writes of pods that are stored late."""
        self.delays: list[Interval] = []
        """From the sending of each slow request or late write until the API server has handled it."""
        self.late_removals: dict[tuple[str, float], Admitted] = {}
        """By the UID of the Machine or MachineSet, and the time at which the write was stored."""
        super().__init__(*changed, **options)

    def slow_down(self) -> None:
        """Let a pod's request take longer, if it is a slow one."""
        if self.slow_requests and self.slow_requests.random() < 0.2:
            self.advance(self._delayed(self.slow_requests.uniform(8, PATIENCE)))

    def stores_late(self) -> bool:
        return bool(self.late_writes) and self.late_writes.random() < 0.6

    def write_late(self, kind, namespace: str, body: dict) -> dict:
        self._count_request()
        seconds = round(self.late_writes.uniform(5, LATEST_WRITE), 3) if self.late_writes else 0
        write = LateWrite(self, kind, namespace, body, seconds)
        self._delayed(seconds)
        return write.answer()

    def deliver(self, record) -> bool:
        if not self.next_removal_delay:
            return True
        admitted = Admitted(self.seconds, self.admission.cached_revision)
        self._delayed(self.next_removal_delay)
        is_stored = super().deliver(record)
        self.late_removals[record.uid, self.seconds] = admitted
        return is_stored

    def _delayed(self, seconds: float) -> float:
        self.delays.append(Interval(self.seconds, self.seconds + seconds))
        return seconds
