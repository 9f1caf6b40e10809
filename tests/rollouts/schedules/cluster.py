"""The simulated cluster of a handover, which numbers the pods' requests as points."""

import math
from collections.abc import Callable

from guards.simulator.state import SIDEROLABS
from tests.rollouts.schedules.oracle import Oracle
from tests.rollouts.schedules.schedule import Fault, Point, Schedule
from tests.support.rollouts.late_writes import LateRemovals

IDLE = 108
"""The seconds for which the controller backs off after the first grant. The permit must be renewed to last so long."""
RETRY = 2
"""The seconds after which a controller that does not back off repeats a rejected write."""
SOAK = 10


class HandoverCluster(LateRemovals):
    """Three control-plane machines, and the pools `a` and `b` with one and two workers.

    The workers' handover is from `a` to `b`, because two pools have controllers that do not wait for each other.
    """

    def __init__(self, schedule: Schedule) -> None:
        self.schedule, handover = schedule, schedule.handover
        self.outdated = ("cp",) if handover.scope == "control-plane" else ("a", "b")
        self.points: list[Point] = []
        self.notes: list[tuple[float, str]] = []
        self.inject: Callable[[Fault], object] = lambda fault: None
        self.pods: dict = {}
        """The run and the client of each process that is a pod, oldest first."""
        self.backs_off = True
        self.busy_until = -math.inf
        """The time at which the last fault ends."""
        super().__init__(*self.outdated, workers={"a": 1, "b": 2}, provider=handover.provider)
        self.event_callbacks.clear()  # the harness's own judge is not used
        self.oracle = Oracle(self, SOAK, deletes=handover.provider != SIDEROLABS)
        self.schedule_when(lambda: bool(self.oracle.permits), lambda: self.after(IDLE, self.end_back_off))

    def note(self, text: str) -> None:
        self.notes.append((self.seconds, text))

    def end_back_off(self) -> None:
        self.backs_off = False

    def requeue(self, pool, seconds: float) -> None:
        super().requeue(pool, min(seconds, RETRY))

    def deliver(self, record) -> bool:
        if self.backs_off:
            return False
        if self.next_removal_delay:
            self.note(f"the write to {record.kind} {record.name} is admitted")
            self.lasts("late-removal", self.next_removal_delay)
        return super().deliver(record)

    @property
    def due(self) -> list[Fault]:
        """The faults of the next point."""
        return [fault for number, fault in self.schedule.faults if number == len(self.points)]

    def reach(self, name: str) -> None:
        """Pass the next point, and inject its faults."""
        due = self.due
        self.points.append(Point(name, self.oracle.admits_a_permit))
        for fault in due:
            self.note(f"FAULT {fault} at point {len(self.points) - 1}, {name}")
            self.busy_until = max(self.busy_until, self.seconds)
            self.inject(fault)

    def lasts(self, kind: str, seconds: float) -> None:
        """Note that a fault lasts for this time, and add a point early enough for a controller to react in it."""
        self.busy_until = max(self.busy_until, self.seconds + seconds)
        if seconds > 2 * RETRY:
            self.after(seconds - 2 * RETRY, self.reach, f"end of {kind}")
