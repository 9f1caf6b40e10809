"""The time that a run waits for the `maxConcurrentClusters` semaphore, read from its Workflow nodes."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.kube.argo.nodes import nodes_of, oldest_first, queue_nodes
from guards.kube.fields import instant, text
from guards.kube.ports import Object
from guards.shared.durations import format_duration
from guards.shared.semaphore import LIMIT

NOTICEABLE = timedelta(seconds=3)
"""The shortest delay that is reported as waiting for the `maxConcurrentClusters` semaphore.

Argo may need a moment between two steps even if the semaphore is free.
"""


@dataclass(frozen=True, slots=True)
class Queued:
    """One period during which a run waited for the semaphore."""

    since: datetime
    until: datetime | None
    """The time at which the run left the queue. None while it is still waiting."""

    def __str__(self) -> str:
        waited = f"waited {format_duration(self.until - self.since)}" if self.until else "is waiting"
        return f"{waited} for a slot: other clusters use all of {LIMIT}"


def stays(workflow: Object) -> Iterator[Queued]:
    """Yield each period that the run spent waiting for the `maxConcurrentClusters` semaphore, oldest first.

    A run queues again after a suspension. Raises Malformed.
    """
    nodes = nodes_of(workflow)
    for node in oldest_first(queue_nodes(nodes)):
        since = instant(node, "startedAt")
        prefix = text(node, "name") + "["
        children = oldest_first(child for child in nodes if text(child, "name").startswith(prefix))
        # The first child starts when the run gets its slot. A run that is stopped in the queue has none.
        until = instant(children[0], "startedAt") if children else instant(node, "finishedAt")

        if since is None:
            continue
        if until is None:
            if text(node, "synchronizationStatus", "waiting"):
                yield Queued(since, None)
        elif until - since >= NOTICEABLE:
            yield Queued(since, until)


def waiting_since(workflow: Object) -> datetime | None:
    """Return since when the run has been in the queue; None if it is not. Raises Malformed."""
    return next((period.since for period in stays(workflow) if period.until is None), None)
