"""Read the end of a failed hook's log from its pod, with the operator's credentials.

A run cannot pass the log on without publishing it: Argo copies the message of every step and Workflow into an Event.
"""

from typing import NamedTuple, Protocol
from urllib.parse import quote, urlencode

from guards.kube.argo.unstarted import EventLister
from guards.kube.errors import KubeError
from guards.kube.fields import get_annotation, get_dict, get_list, get_str
from guards.kube.ports import Object
from guards.shared.messages.log_tail import MAX_LOG_LINES, tail_hook_log
from guards.shared.messages.text import printable
from guards.storage.volumes import POD
from workflows.live.base_document import Document
from workflows.live.run import Run

NODE_ID_ANNOTATION = "workflows.argoproj.io/node-id"
_MAX_ERROR_LENGTH = 400
_MAX_LOG_BYTES = 1024 * 1024
_TAIL_QUERY = {"tailLines": 10 * MAX_LOG_LINES, "limitBytes": _MAX_LOG_BYTES}
"""The request asks for more lines than are shown, because blank lines and those of Argo's executor are dropped."""


class LogSource(EventLister, Protocol):
    """An API client that can list pods and fetch their logs."""

    def get_raw(self, path: str) -> bytes: ...


class HookLog(Document):
    """The end of the log of a hook that has failed."""

    hook: str
    """The phase and the name, such as `afterMachine hook purge`."""
    lines: tuple[str, ...] = ()
    unread: str = ""
    """Why the log could not be read. Empty if it was."""


class _StepPod(NamedTuple):
    name: str
    node_id: str  # of the pod's node in the Argo Workflow, not of a Kubernetes Node
    container: str | None  # the one that has failed or timed out; None if none has started


def read_hook_log(cluster: LogSource, namespace: str, run: Run | None) -> HookLog | None:
    """Return the log of the first hook that failed in the run. None if none did, or if it has printed nothing."""
    if run is None or run.failed_hook_and_node_id is None:
        return None

    hook, node_id = run.failed_hook_and_node_id
    try:
        pods = cluster.list(POD, namespace, f"workflows.argoproj.io/workflow={run.name}", _read_pod)
        pod = next((pod for pod in pods if pod.node_id == node_id), None)
        if pod is None:
            return HookLog(hook=hook, unread="its pod no longer exists")
        if not pod.container:
            return None

        path = f"/api/v1/namespaces/{quote(namespace, safe='')}/pods/{quote(pod.name, safe='')}/log"
        query = urlencode({"container": pod.container, **_TAIL_QUERY})
        log = cluster.get_raw(f"{path}?{query}")
    except KubeError as error:
        return HookLog(hook=hook, unread=printable(str(error), _MAX_ERROR_LENGTH))

    lines = tail_hook_log(log.decode(errors="replace"))
    return HookLog(hook=hook, lines=lines) if lines else None


def format_hook_log(log: HookLog | None) -> list[str]:
    """Return the lines to print. Each log line gets a `|` prefix, so that it cannot pass for this tool's own advice."""
    if log is None:
        return []
    if log.unread:
        return [f"The log of {log.hook} cannot be read: {log.unread}"]
    return [f"The log of {log.hook} ends with:", *(f"  | {line}" for line in log.lines)]


def _read_pod(pod: Object) -> _StepPod:
    return _StepPod(
        name=get_str(pod, "metadata", "name"),
        node_id=get_annotation(pod, NODE_ID_ANNOTATION) or "",
        container=_failed_container(pod),
    )


def _failed_container(pod: Object) -> str | None:
    """Return the container whose log to show: `main` if it has failed, else the first that has, else None."""
    init_statuses = get_list(pod, "status", "initContainerStatuses")
    regular_statuses = get_list(pod, "status", "containerStatuses")
    failed = []
    for status in (*init_statuses, *regular_statuses):
        name = get_str(status, "name")
        is_argo_sidecar = name in ("wait", "supervisor")
        if not is_argo_sidecar and _has_not_succeeded(status):
            failed.append(name)

    if "main" in failed:
        return "main"
    return failed[0] if failed else None


def _has_not_succeeded(status: Object) -> bool:
    """Return whether the container has failed, or is still shown as running, as it can be after a timeout."""
    exit_code = get_dict(status, "state", "terminated").get("exitCode")
    is_running = bool(get_dict(status, "state", "running"))
    return bool(exit_code) or is_running
