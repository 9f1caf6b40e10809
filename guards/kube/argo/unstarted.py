"""Find out why a Workflow's pod cannot start.

Argo shows no cause for a volume that cannot be mounted, and replaces any other when the pod's deadline has passed.
The pod's Events keep it.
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
_TIMED_OUT = re.compile(r"^timeout$|(specified|exceeded its) deadline")
_HOOK = re.compile(rf"\.({'|'.join(PHASES)})\[\d+\]\.([a-z0-9-]+)")
_STARTING = ("", "PodInitializing", "ContainerCreating")
_OF_THE_POD = ("FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox")
_OF_A_CONTAINER = ("Failed", "InspectFailed", "ErrImageNeverPull")


class Lister(Protocol):
    def list(self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> "list[T]": ...


class _Event(NamedTuple):
    pod: str
    container: str
    reason: str
    note: str


def with_causes(cluster: Lister | None, workflow: Object, wanted: Callable[[Object], bool]) -> Object:
    """Return the Workflow, with CANNOT_START and the cause as the message of each `wanted` node whose pod has one.

    Events are listed only if such a pod is pending or has timed out. Without them, Argo's own message must do.
    """
    nodes = nodes_by_id(workflow)
    suspects = {key: node for key, node in nodes.items() if _may_not_have_started(node) and wanted(node)}
    if not suspects:
        return workflow
    try:
        events = cluster.list(EVENT, text(workflow, "metadata", "namespace"), "", _event) if cluster else []
    except KubeError:
        events = []
    for key, node in suspects.items():
        name, _, number = key.rpartition("-")  # a pod's name may have the template's between these
        own = [each for each in events if each.pod.startswith(name) and each.pod.endswith(f"-{number}")]
        shown = text(node, "message") if text(node, "phase") == "Pending" else ""
        if (cause := max(_unresolved(own), key=len, default=shown)) not in _STARTING:
            nodes = nodes | {key: node | {"message": CANNOT_START + printable(cause, 400)}}
    return workflow | {"status": workflow["status"] | {"nodes": nodes}}


def is_hook(node: Object) -> bool:
    return text(node, "templateName").startswith(PREFIX) or is_referenced(node)


def is_failed_hook(node: Object) -> bool:
    return is_hook(node) and text(node, "phase") in FAILED


def unscheduled_hook(workflow: Object, nodes: Object, now: datetime) -> str:
    """Describe a hook whose pod has no Node after its timeout, which only a kubelet enforces. Empty if none has."""
    spec = mapping(workflow, "status", "storedWorkflowTemplateSpec")
    templates = {text(each, "name"): each for each in items(spec, "templates")}
    for node in (each for each in nodes.values() if is_hook(each) and not text(each, "hostNodeName")):
        own = mapping(spec, "templateDefaults") if is_referenced(node) else templates.get(node["templateName"], {})
        limit, hook = str(own.get("activeDeadlineSeconds")), _HOOK.search(text(node, "name"))
        if hook and limit.isdecimal() and pending_for(node, now).total_seconds() > int(limit):
            cause = printable(text(node, "message"), 400) or "it is not scheduled"
            return f"{PHASES[hook[1]]} hook {hook[2]} failed ({CANNOT_START}{cause})"
    return ""


def pending_for(node: Object, now: datetime) -> timedelta:
    """Return for how long a node's pod has been waiting to start. Zero for any other node."""
    waits = (text(node, "type"), text(node, "phase")) == ("Pod", "Pending") and not node.get("synchronizationStatus")
    return now - since if waits and (since := instant(node, "startedAt")) else timedelta(0)


def _may_not_have_started(node: Object) -> bool:
    timed_out = text(node, "phase") in FAILED and _TIMED_OUT.search(text(node, "message"))
    return text(node, "type") == "Pod" and bool(text(node, "phase") == "Pending" or timed_out)


def _event(item: Object) -> _Event:
    pod = text(item, "regarding", "name") if text(item, "regarding", "kind") == "Pod" else ""
    return _Event(pod, text(item, "regarding", "fieldPath"), text(item, "reason"), text(item, "note"))


def _unresolved(events: list[_Event]) -> Iterable[str]:
    """Yield the warnings about a step of starting a pod that it has not got past since."""
    started = {each.container for each in events if each.reason == "Started"}
    pulled = {each.container for each in events if each.reason == "Pulled"}
    scheduled = any(each.reason == "Scheduled" for each in events)
    for each in events:
        past = started | pulled if re.search("pull", each.note, re.IGNORECASE) else started
        if (
            (each.reason == "FailedScheduling" and not scheduled)
            or (each.reason in _OF_THE_POD and not any(other.container for other in events))
            or (each.reason in _OF_A_CONTAINER and each.container not in past)
        ):
            yield each.note
