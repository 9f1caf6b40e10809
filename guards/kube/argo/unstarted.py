"""Find out why a Workflow's pod cannot start.

If a pod's volume cannot be mounted, Argo shows no cause. It does show other causes, such as a failed image pull, but
overwrites them with a timeout message at the pod's deadline. The pod's Kubernetes Events still have the cause, so this
module copies it from there.
"""

import re
from collections.abc import Callable, Iterable
from datetime import datetime, timedelta
from typing import NamedTuple, Protocol

from guards.kube.access import ANY_LABELS, EVENT, Kind
from guards.kube.argo.nodes import FAILED_PHASES, nodes_by_id
from guards.kube.errors import KubeError
from guards.kube.fields import get_str, get_time
from guards.kube.ports import Object
from guards.shared.messages.text import printable

CANNOT_START_PREFIX = "its pod cannot start: "
MAX_CAUSE_CHARS = 400
_CANNOT_START_KEY = "cannotStart"  # only in the copy of a node that `explain_unstarted_pods` returns
_TIMED_OUT = re.compile(r"^timeout$|(specified|exceeded its) deadline")
_NORMAL_STARTUP_MESSAGES = ("", "PodInitializing", "ContainerCreating")
_POD_FAILURES = ("FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox")
_CONTAINER_FAILURES = ("Failed", "InspectFailed", "ErrImageNeverPull")


class EventLister(Protocol):
    """The part of the ManagementCluster interface that is needed to list Events."""

    def list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> list[T]: ...


class _Event(NamedTuple):
    """A Kubernetes Event. `pod` and `container` are empty unless the Event is about one."""

    pod: str
    container: str
    reason: str
    note: str


def explain_unstarted_pods(
    cluster: EventLister | None, workflow: Object, should_examine: Callable[[Object], bool]
) -> Object:
    """Return the Workflow with the cause in the message of each Argo node whose pod cannot start.

    `should_examine` selects the nodes. Events are listed only if one of their pods is pending or has timed out.
    If `cluster` is None or the list fails, Argo's own message is used as the cause.
    """
    nodes = nodes_by_id(workflow)
    candidates = {}
    for node_id, node in nodes.items():
        if _may_not_have_started(node) and should_examine(node):
            candidates[node_id] = node
    if not candidates:
        return workflow

    events = _list_events(cluster, workflow) if cluster else []

    explained_nodes = dict(nodes)
    for node_id, node in candidates.items():
        cause = _find_cause(node_id, node, events)
        if cause not in _NORMAL_STARTUP_MESSAGES:
            message = CANNOT_START_PREFIX + printable(cause, MAX_CAUSE_CHARS)
            explained_nodes[node_id] = node | {"message": message, _CANNOT_START_KEY: True}
    status = workflow["status"] | {"nodes": explained_nodes}
    return workflow | {"status": status}


def cannot_start(node: Object) -> bool:
    """Return whether `explain_unstarted_pods` has found why the node's pod does not start."""
    return _CANNOT_START_KEY in node


def pending_duration(node: Object, now: datetime) -> timedelta:
    """Return for how long a node's pod has been waiting to start. Zero for any other node."""
    is_pending_pod = get_str(node, "type") == "Pod" and get_str(node, "phase") == "Pending"
    if not is_pending_pod or node.get("synchronizationStatus"):  # a node that waits for a lock has no pod yet
        return timedelta(0)
    pending_since = get_time(node, "startedAt")
    return now - pending_since if pending_since else timedelta(0)


def _list_events(cluster: EventLister, workflow: Object) -> list[_Event]:
    """Return the Events in the Workflow's namespace, or none if they cannot be read."""
    try:
        return cluster.list(EVENT, get_str(workflow, "metadata", "namespace"), ANY_LABELS, _parse_event)
    except KubeError:
        return []


def _find_cause(node_id: str, node: Object, events: list[_Event]) -> str:
    """Return the most detailed warning that still applies to the node's pod, or else Argo's message."""
    workflow_name, _, number = node_id.rpartition("-")  # the pod is named NAME-NUMBER or NAME-TEMPLATE-NUMBER
    pod_events = [event for event in events if event.pod.startswith(workflow_name) and event.pod.endswith(f"-{number}")]
    # Once the pod has timed out, Argo's message no longer gives the cause.
    argo_message = get_str(node, "message") if get_str(node, "phase") == "Pending" else ""
    return max(_unresolved_warnings(pod_events), key=len, default=argo_message)


def _may_not_have_started(node: Object) -> bool:
    """Return whether the node's pod is still pending, or has timed out, possibly without ever starting."""
    phase = get_str(node, "phase")
    if phase in FAILED_PHASES:
        may_be_stuck = _TIMED_OUT.search(get_str(node, "message")) is not None
    else:
        may_be_stuck = phase == "Pending"
    return get_str(node, "type") == "Pod" and may_be_stuck


def _parse_event(event: Object) -> _Event:
    pod = ""
    if get_str(event, "regarding", "kind") == "Pod":
        pod = get_str(event, "regarding", "name")
    return _Event(
        pod=pod,
        container=get_str(event, "regarding", "fieldPath"),
        reason=get_str(event, "reason"),
        note=get_str(event, "note"),
    )


def _unresolved_warnings(events: list[_Event]) -> Iterable[str]:
    """Yield a pod's warnings, except those that it has overcome, such as FailedScheduling once it is scheduled."""
    containers_by_reason: dict[str, set[str]] = {}
    for event in events:
        containers_by_reason.setdefault(event.reason, set()).add(event.container)
    started_containers = containers_by_reason.get("Started", set())
    pulled_containers = containers_by_reason.get("Pulled", set())
    has_container_events = any(event.container for event in events)

    for event in events:
        if event.reason == "FailedScheduling":
            is_resolved = "Scheduled" in containers_by_reason
        elif event.reason in _POD_FAILURES:
            is_resolved = has_container_events  # the kubelet turns to containers only after volumes and sandbox
        elif event.reason in _CONTAINER_FAILURES:
            is_about_pull = "pull" in event.note.lower()
            was_pulled_later = is_about_pull and event.container in pulled_containers
            is_resolved = event.container in started_containers or was_pulled_later
        else:
            continue
        if not is_resolved:
            yield event.note
