"""The time that a run waits for the `maxConcurrentClusters` semaphore, read from its Workflow nodes."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.kube.argo.node_names import descendant_prefix
from guards.kube.argo.nodes import find_queue_nodes, list_argo_nodes, sort_by_start_time
from guards.kube.fields import get_str, get_time
from guards.kube.ports import Object
from guards.shared.durations import format_duration
from guards.shared.semaphore import SEMAPHORE_KEY

MIN_REPORTED_WAIT = timedelta(seconds=3)
"""The shortest delay that is reported as waiting for the `maxConcurrentClusters` semaphore.

Argo may need a moment between two steps even if the semaphore is free.
"""


@dataclass(frozen=True, slots=True)
class QueuePeriod:
    """One period during which a run waited for the semaphore."""

    started_at: datetime
    ended_at: datetime | None
    """The time at which the run left the queue. None while it is still waiting."""

    def __str__(self) -> str:
        waited = f"waited {format_duration(self.ended_at - self.started_at)}" if self.ended_at else "is waiting"
        return f"{waited} for a slot: other clusters use all of {SEMAPHORE_KEY}"


def find_queue_periods(workflow: Object) -> Iterator[QueuePeriod]:
    """Yield each period that the run spent waiting for the `maxConcurrentClusters` semaphore, oldest first.

    A run queues again after a suspension. Raises Malformed.
    """
    nodes = list_argo_nodes(workflow)
    for node in sort_by_start_time(find_queue_nodes(nodes)):
        started_at = get_time(node, "startedAt")
        ended_at = _left_queue_at(node, nodes)
        if started_at is None:
            continue
        if ended_at is None:
            if get_str(node, "synchronizationStatus", "waiting"):
                yield QueuePeriod(started_at, None)
        elif ended_at - started_at >= MIN_REPORTED_WAIT:
            yield QueuePeriod(started_at, ended_at)


def _left_queue_at(node: Object, nodes: Iterable[Object]) -> datetime | None:
    prefix = descendant_prefix(node)
    children = sort_by_start_time(child for child in nodes if get_str(child, "name").startswith(prefix))
    # The first child starts when the run gets its slot. A run that is stopped in the queue has none.
    return get_time(children[0], "startedAt") if children else get_time(node, "finishedAt")


def in_queue_since(workflow: Object) -> datetime | None:
    """Return since when the run has been in the queue; None if it is not. Raises Malformed."""
    return next((period.started_at for period in find_queue_periods(workflow) if period.ended_at is None), None)
