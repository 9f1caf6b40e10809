"""The one definition of a crashing container. Without a readiness probe, it is Ready between two crashes.

A container is crashing if all of this is true:

1. It has restarted at least twice. One restart can be a lost election.
2. Its last run was short, compared with how its workload behaved before.
3. It has not recovered: its current run has not yet outlasted the last one, and its average one.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.core.workloads import RestartHistory
from guards.kube.fields import get_bool, get_dict, get_int, get_str, get_time
from guards.kube.ports import Object

_MIN_RESTARTS = 2
_BACK_OFF_RESET = timedelta(minutes=10)
"""How long a container must run for the kubelet to forget its crashes. One with shorter runs has never worked."""
_LONG_RUN = timedelta(minutes=30)
"""How long a container must have run for its restart to be unrelated to the earlier ones."""
_RECOVERY_MARGIN = timedelta(seconds=20)
_SETTLE_TIME = timedelta(seconds=10)
"""How long a restarted container does not count as working. The first restart is immediate, so a read could miss it."""


@dataclass(frozen=True, slots=True)
class ContainerRuns:
    """What a container's status shows of its restarts."""

    restart_count: int
    last_run: timedelta | None  # None if it is unknown
    average_run: timedelta | None  # with the kubelet's back-off; None if it is unknown
    uptime: timedelta | None  # None if it is not running

    @property
    def has_just_restarted(self) -> bool:
        if self.last_run is None or self.uptime is None or self.last_run >= _BACK_OFF_RESET:
            return False
        return abs(self.uptime) < _SETTLE_TIME  # the Node's clock may be ahead

    @property
    def long_run(self) -> timedelta:
        """Its last run if that was long, and it is running again. Such restarts may just follow the replacements."""
        if self.uptime is not None and self.last_run and self.last_run >= _BACK_OFF_RESET:
            return self.last_run
        return timedelta(0)

    def is_crashing(self, short_run: timedelta, earlier_count: int = 0) -> bool:
        """`earlier_count` restarts do not count, unless the pod has been recreated and counts from zero again."""
        count = self.restart_count - earlier_count if self.restart_count >= earlier_count else self.restart_count
        last_run = self.last_run or timedelta(0)
        if count < _MIN_RESTARTS or last_run >= short_run:
            return False
        average = min(self.average_run or timedelta(0), _BACK_OFF_RESET)
        return self.uptime is None or self.uptime < max(last_run + _RECOVERY_MARGIN, average)

    @property
    def usual_run(self) -> timedelta | None:
        """How long it runs between restarts, if that is short enough to make a difference to `short_run_of`."""
        if self.restart_count < _MIN_RESTARTS:
            return None
        runs = []
        if self.average_run is not None:  # the current run counts too, since the restarts may lie far back
            runs.append(self.average_run + (self.uptime or timedelta(0)) / self.restart_count)
        if self.last_run is not None and self.is_crashing(2 * _LONG_RUN):
            runs.append(self.last_run)
        if not runs or min(runs) >= 2 * _LONG_RUN:
            return None
        return max(min(runs), _BACK_OFF_RESET)  # a few crashes at a Node's start must not excuse a crash loop


def short_run_of(workload_name: str, history: RestartHistory | None) -> timedelta:
    """Return the length below which a run of the workload's containers is short. Without a history, it is its own."""
    if history is None:
        return _BACK_OFF_RESET
    if workload_name not in history.usual_run_seconds:
        return _LONG_RUN
    return min(timedelta(seconds=history.usual_run_seconds[workload_name]) / 2, _LONG_RUN)


def read_container_runs(container: Object, pod_started_at: datetime | None, now: datetime) -> ContainerRuns | None:
    """Parse an entry of a pod's `containerStatuses` or `initContainerStatuses`. None if it has no restarts to judge."""
    count = get_int(container, "restartCount") or 0
    ended = get_dict(container, "state", "terminated")
    if not count or (ended and get_bool(container, "ready")):  # the latter is an init container that has succeeded
        return None

    ended = ended or get_dict(container, "lastState", "terminated")
    last_start, last_end = get_time(ended, "startedAt"), get_time(ended, "finishedAt")
    last_run = last_end - last_start if last_start and last_end else None
    if get_str(ended, "reason") == "StartError":  # the runtime reports 1970 as its start
        last_run = timedelta(0)

    started_at = get_time(container, "state", "running", "startedAt")
    return ContainerRuns(
        count,
        last_run=last_run,
        average_run=(last_end - pod_started_at) / count if last_end and pod_started_at else None,
        uptime=now - started_at if started_at else None,
    )
