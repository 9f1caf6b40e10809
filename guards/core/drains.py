"""The data types of the run's own drain, for a Node that Cluster API would delete without one."""

from dataclasses import dataclass
from datetime import datetime, timedelta

DRAIN_TIME_LIMIT = timedelta(minutes=8)
"""How long the pods have to leave, and the checks to pass again. It ends before a hook's work counts as worn off."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MovablePod:
    """A pod that a drain evicts."""

    namespace: str
    name: str
    uid: str
    workload: str  # its owner, as `Kind NAMESPACE/NAME`
    is_application: bool  # only such a pod is a reason to drain
    is_terminating: bool = False
    must_complete: bool = False  # it is awaited instead of evicted

    def __str__(self) -> str:
        return f"pod {self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True, kw_only=True)
class DrainReading:
    """What is on a Node that is about to go. A Node that is gone has nothing that could move."""

    pods: tuple[MovablePod, ...] = ()
    primaries: tuple[MovablePod, ...] = ()  # of CloudNativePG, if they have a replica on another Node
    error: str = ""  # why the Node cannot be read, or cannot be drained with the drain's account
    lacks_access: bool = False  # the error is one that `connect` fixes

    @property
    def needs_drain(self) -> bool:
        return bool(self.primaries) or any(pod.is_application for pod in self.pods)


@dataclass(frozen=True, slots=True)
class Drain:
    """A drain that has begun, and whose cordon has not been lifted. Times are the API server's."""

    started_at: datetime
    ended_at: datetime | None = None  # when the last pod had left
    workloads: tuple[str, ...] = ()  # the owners of the pods that it moves, the applications first
