"""Read which of Argo's locks a run holds or waits for: its cluster's mutex, and the `maxConcurrentClusters` semaphore.

Each cluster has one mutex, so that its runs execute one at a time. Argo lists it in `status.synchronization`:

    mutex:  NAMESPACE/Mutex/NAME
    holder: NAMESPACE/WORKFLOW            if a whole Workflow holds it
    holder: NAMESPACE/WORKFLOW/NODE-ID    if only one of its templates does

Argo does not document these formats, so tests/system/cluster/gate/hooks/test_library.py checks them on a real Argo.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.kube.argo.nodes import descendant_prefix, find_queue_nodes, list_argo_nodes, nodes_by_id, sort_by_start_time
from guards.kube.fields import get_list, get_str, get_time
from guards.kube.ports import Object
from guards.shared.argo.step_names import SEMAPHORE_KEY
from guards.shared.durations import format_duration
from guards.shared.naming import LOCK_NAMESPACE

_MIN_REPORTED_WAIT = timedelta(seconds=3)  # Argo may need a moment between two steps even if the semaphore is free


def holds_mutex(workflow: Object, namespace: str, cluster: str) -> bool:
    """Return whether the Workflow, or one of its templates, holds the cluster's mutex."""
    return bool(_holders(workflow, "holding", namespace, cluster))


def find_blocking_workflow(workflow: Object, namespace: str, cluster: str) -> str:
    """Return the NAMESPACE/NAME of the Workflow that holds the mutex while `workflow` waits for it, or else ""."""
    holders = _holders(workflow, "waiting", namespace, cluster)
    if not holders:
        return ""
    return "/".join(holders[0].split("/")[:2])


def holds_mutex_during_node(workflow: Object, node_name: str, namespace: str, cluster: str) -> bool:
    """Return whether the Workflow keeps the cluster's mutex until its Argo node of this name has ended."""
    for holder in _holders(workflow, "holding", namespace, cluster):
        node_ids = holder.split("/")[2:]  # what follows NAMESPACE/WORKFLOW
        if not node_ids:
            return True  # the whole Workflow holds the mutex

        # Only a template that encloses the node counts. One in a parallel branch can release the mutex earlier.
        holder_node = nodes_by_id(workflow).get(node_ids[0], {})
        holder_name = get_str(holder_node, "name")
        if holder_name and _encloses(holder_name, node_name):
            return True
    return False


def _holders(workflow: Object, state: str, namespace: str, cluster: str) -> list[str]:
    """Return the holders of the cluster's mutex that the Workflow lists under `state`: `holding` or `waiting`."""
    key = f"{LOCK_NAMESPACE}/Mutex/{namespace}/{cluster}"
    rows = get_list(workflow, "status", "synchronization", "mutex", state)
    return [get_str(row, "holder") for row in rows if get_str(row, "mutex") == key]


def _encloses(outer: str, inner: str) -> bool:
    """Return whether the Argo node named `inner` is `outer` or lies below it, as `run[0].drain` lies below `run`."""
    return inner == outer or inner.startswith((f"{outer}.", f"{outer}[", f"{outer}("))


@dataclass(frozen=True, slots=True)
class QueuePeriod:
    """One period during which a run waited for the semaphore."""

    started_at: datetime
    ended_at: datetime | None  # None while the run is still waiting

    def __str__(self) -> str:
        waited = "is waiting"
        if self.ended_at:
            waited = f"waited {format_duration(self.ended_at - self.started_at)}"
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
        elif ended_at - started_at >= _MIN_REPORTED_WAIT:
            yield QueuePeriod(started_at, ended_at)


def _left_queue_at(node: Object, nodes: Iterable[Object]) -> datetime | None:
    prefix = descendant_prefix(node)
    children = sort_by_start_time(child for child in nodes if get_str(child, "name").startswith(prefix))
    if not children:  # the run is still in the queue, or was stopped there
        return get_time(node, "finishedAt")
    return get_time(children[0], "startedAt")  # the first child starts when the run gets its slot


def in_queue_since(workflow: Object) -> datetime | None:
    """Return since when the run has been in the queue; None if it is not. Raises Malformed."""
    return next((period.started_at for period in find_queue_periods(workflow) if period.ended_at is None), None)
