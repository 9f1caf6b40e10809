"""Find out why a Workflow's pod cannot start.

If a pod's volume cannot be mounted, Argo shows no cause. It does show other causes, such as a failed image pull, but
overwrites them with a timeout message at the pod's deadline. The pod's Kubernetes Events still have the cause, so this
module copies it from there.
"""

import re
from collections.abc import Callable, Iterable
from datetime import datetime, timedelta
from typing import NamedTuple, Protocol, TypeVar

from guards.kube.access import EVENT, Kind
from guards.kube.argo.nodes import FAILED, nodes_by_id
from guards.kube.argo.rounds import PHASES, is_referenced
from guards.kube.errors import KubeError
from guards.kube.fields import instant, items, mapping, text
from guards.kube.ports import Object
from guards.shared.hooks import PREFIX
from guards.shared.text import printable

T = TypeVar("T")

CANNOT_START = "its pod cannot start: "
_MAX_CAUSE_CHARS = 400
_TIMED_OUT = re.compile(r"^timeout$|(specified|exceeded its) deadline")
_HOOK_NODE_NAME = re.compile(rf"\.({'|'.join(PHASES)})\[\d+\]\.([a-z0-9-]+)")
"""Captures the phase and the hook in an Argo node's name, as in `.after-machine[0].smoke-test`."""
_NORMAL_STARTUP_MESSAGES = ("", "PodInitializing", "ContainerCreating")
_POD_FAILURES = ("FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox")
_CONTAINER_FAILURES = ("Failed", "InspectFailed", "ErrImageNeverPull")


class Lister(Protocol):
    """The part of the ManagementCluster interface that is needed to list Events."""

    def list(self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> "list[T]": ...


class _Event(NamedTuple):
    """A Kubernetes Event. `pod` and `container` are empty unless the Event is about one."""

    pod: str
    container: str
    reason: str
    note: str


def with_causes(cluster: Lister | None, workflow: Object, should_examine: Callable[[Object], bool]) -> Object:
    """Return the Workflow with the cause in the message of each Argo node whose pod cannot start.

    `should_examine` selects the nodes. Events are listed only if one of their pods is pending or has timed out.
    If `cluster` is None or the list fails, Argo's own message is used as the cause.
    """
    nodes = nodes_by_id(workflow)
    candidates = {
        node_id: node for node_id, node in nodes.items() if _may_not_have_started(node) and should_examine(node)
    }
    if not candidates:
        return workflow

    try:
        events = cluster.list(EVENT, text(workflow, "metadata", "namespace"), "", _parse_event) if cluster else []
    except KubeError:
        events = []

    for node_id, node in candidates.items():
        cause = _find_cause(node_id, node, events)
        if cause not in _NORMAL_STARTUP_MESSAGES:
            explained = node | {"message": CANNOT_START + printable(cause, _MAX_CAUSE_CHARS)}
            nodes = nodes | {node_id: explained}
    return workflow | {"status": workflow["status"] | {"nodes": nodes}}


def _find_cause(node_id: str, node: Object, events: list[_Event]) -> str:
    """Return the most detailed warning that still applies to the node's pod, or else Argo's message."""
    name, _, number = node_id.rpartition("-")  # the pod is named NAME-NUMBER or NAME-TEMPLATE-NUMBER
    pod_events = [event for event in events if event.pod.startswith(name) and event.pod.endswith(f"-{number}")]
    argo_message = text(node, "message") if text(node, "phase") == "Pending" else ""
    return max(_unresolved_warnings(pod_events), key=len, default=argo_message)


def is_hook(node: Object) -> bool:
    return text(node, "templateName").startswith(PREFIX) or is_referenced(node)


def is_failed_hook(node: Object) -> bool:
    return is_hook(node) and text(node, "phase") in FAILED


def unscheduled_hook(workflow: Object, nodes: Object, now: datetime) -> str:
    """Describe a hook whose pod is still unscheduled after the hook's timeout. Empty if there is none.

    The kubelet enforces that timeout, so a pod that never gets a Node would not fail by itself.
    """
    spec = mapping(workflow, "status", "storedWorkflowTemplateSpec")
    templates = {text(template, "name"): template for template in items(spec, "templates")}
    for node in nodes.values():
        if not is_hook(node) or text(node, "hostNodeName"):
            continue

        template = _hook_template(node, spec, templates)
        timeout_seconds = str(template.get("activeDeadlineSeconds"))
        name_match = _HOOK_NODE_NAME.search(text(node, "name"))
        if not name_match or not timeout_seconds.isdecimal():
            continue

        if pending_for(node, now).total_seconds() > int(timeout_seconds):
            cause = printable(text(node, "message"), _MAX_CAUSE_CHARS) or "it is not scheduled"
            phase_template, hook_name = name_match.groups()
            return f"{PHASES[phase_template]} hook {hook_name} failed ({CANNOT_START}{cause})"
    return ""


def _hook_template(node: Object, spec: Object, templates: dict[str, Object]) -> Object:
    """Return the template that sets a hook's timeout. A `templateRef` hook gets it from the spec's defaults."""
    if is_referenced(node):
        return mapping(spec, "templateDefaults")
    return templates.get(node["templateName"], {})


def pending_for(node: Object, now: datetime) -> timedelta:
    """Return for how long a node's pod has been waiting to start. Zero for any other node."""
    is_pending_pod = text(node, "type") == "Pod" and text(node, "phase") == "Pending"
    if not is_pending_pod or node.get("synchronizationStatus"):  # a node that waits for a lock has no pod yet
        return timedelta(0)
    since = instant(node, "startedAt")
    return now - since if since else timedelta(0)


def _may_not_have_started(node: Object) -> bool:
    """Return whether the node's pod is still pending, or has timed out, possibly without ever starting."""
    timed_out = text(node, "phase") in FAILED and _TIMED_OUT.search(text(node, "message"))
    return text(node, "type") == "Pod" and bool(text(node, "phase") == "Pending" or timed_out)


def _parse_event(item: Object) -> _Event:
    pod = text(item, "regarding", "name") if text(item, "regarding", "kind") == "Pod" else ""
    return _Event(
        pod=pod, container=text(item, "regarding", "fieldPath"), reason=text(item, "reason"), note=text(item, "note")
    )


def _unresolved_warnings(events: list[_Event]) -> Iterable[str]:
    """Yield a pod's warnings, except those that it has overcome, such as FailedScheduling once it is scheduled."""
    started = {event.container for event in events if event.reason == "Started"}
    pulled = {event.container for event in events if event.reason == "Pulled"}
    scheduled = any(event.reason == "Scheduled" for event in events)
    has_containers = any(event.container for event in events)

    for event in events:
        if event.reason == "FailedScheduling":
            is_resolved = scheduled
        elif event.reason in _POD_FAILURES:
            is_resolved = has_containers
        elif event.reason in _CONTAINER_FAILURES:
            is_about_pull = "pull" in event.note.lower()
            is_resolved = event.container in started or (is_about_pull and event.container in pulled)
        else:
            continue
        if not is_resolved:
            yield event.note
