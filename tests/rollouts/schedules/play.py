"""Run one schedule."""

import traceback
from contextlib import redirect_stdout
from dataclasses import dataclass
from io import StringIO

from tests.rollouts.schedules.argo import Workflow
from tests.rollouts.schedules.cluster import HandoverCluster
from tests.rollouts.schedules.injector import Injector
from tests.rollouts.schedules.oracle import Finding
from tests.rollouts.schedules.schedule import Point, Schedule

TAIL = 12
"""The seconds for which the pods go on after the end of the last fault, if the handover is over."""
HORIZON = 300
"""The same if it is not. That outlasts an old pod, a takeover of its Lease and a replacement, one after the other."""
MAY_END_THE_ROLLOUT = ("commit", "revert", "dead-kubelet", "power-loss")


@dataclass(frozen=True, slots=True)
class Outcome:
    schedule: Schedule
    points: list[Point]
    findings: list[Finding]
    removals: dict[str, float]
    notes: list[tuple[float, str]]

    @property
    def violations(self) -> list[Finding]:
        return [finding for finding in self.findings if not finding.excuse]

    def timeline(self) -> str:
        lines = [*self.notes, *((at, f"REMOVAL of {name}") for name, at in self.removals.items())]
        for each in self.findings:
            verdict = f"excused ({each.excuse})" if each.excuse else "VIOLATION"
            lines.append((each.at, f"{verdict} {each.kind}: {each.text}"))
        return "\n".join(f"{at:7.2f} {text}" for at, text in sorted(lines, key=lambda line: line[0]))


def play(schedule: Schedule) -> Outcome:
    """Run the schedule until the second machine has gone. Beyond the oracle's, a finding is `bug` or `stuck`."""
    cluster = HandoverCluster(schedule)
    cluster.inject, oracle = Injector(cluster), cluster.oracle
    with redirect_stdout(StringIO()):
        try:
            Workflow(cluster, "all" if schedule.handover.scope == "control-plane" else "workers")
            while cluster.seconds < _end(cluster):
                cluster.advance(1)
        except Exception:
            oracle.found("bug", traceback.format_exc(limit=-4))
        finally:
            cluster.end_processes()
    if len(oracle.removals) < 2 and not any(fault.kind in MAY_END_THE_ROLLOUT for _, fault in schedule.faults):
        oracle.found("stuck", f"the handover has not ended {HORIZON} s after the last fault")
    return Outcome(schedule, cluster.points, oracle.findings, oracle.removals, cluster.notes)


def _end(cluster: HandoverCluster) -> float:
    times = [*cluster.oracle.removals.values()]
    if len(times) < 2:
        return max(cluster.busy_until, 0, *times) + HORIZON
    return max(cluster.busy_until + TAIL, times[1] + 1)
