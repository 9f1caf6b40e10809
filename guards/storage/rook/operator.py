"""Make Rook's operator prepare a successor's disks again, and read what its prepare job said.

Rook turns a Node's empty disks into OSDs (disk daemons) with a *prepare job*, which the operator starts only when it
reconciles the CephCluster. After a replacement, there may be just one such reconcile, caused by deleting the old OSD's
Deployment. It can skip the new Node, or be stuck behind an earlier reconcile that still waits for the old Node.
Restarting the operator, as Rook's documentation advises, solves both cases.
"""

from dataclasses import dataclass
from functools import partial
from urllib.parse import quote

from guards.kube.errors import KubeError
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.messages.text import printable
from guards.storage.steps import StepContext, StorageAction
from guards.storage.volumes import POD

OPERATOR_SELECTOR = "app=rook-ceph-operator"
_PREPARE_JOB_SELECTOR = "app=rook-ceph-osd-prepare"
_CAUSE_PHRASES = ("skipping device", "failed", "no new devices")
"""The words of the lines in which a prepare job says why it made no OSD."""
_MAX_QUOTED_LINES = 3
MAX_LINE_LENGTH = 170
_MAX_LOG_BYTES = 1_000_000


@dataclass(frozen=True, slots=True)
class _Pod:
    name: str
    uid: str
    version: str
    node: str
    phase: str
    created: str


def _parse_pod(pod: Object) -> _Pod:
    return _Pod(
        name=get_str(pod, "metadata", "name"),
        uid=get_str(pod, "metadata", "uid"),
        version=get_str(pod, "metadata", "resourceVersion"),
        created=get_str(pod, "metadata", "creationTimestamp"),
        node=get_str(pod, "spec", "nodeName"),
        phase=get_str(pod, "status", "phase"),
    )


def plan_restart(call: StepContext) -> list[StorageAction]:
    """Return what restarts the operator. Empty if it is in another namespace, or is preparing the successor now."""
    namespace = call.entry.namespace
    if any(pod.phase == "Running" for pod in _list_prepare_pods(call)):
        return []

    actions = []
    for pod in call.reader.list(POD, namespace, OPERATOR_SELECTOR, _parse_pod):
        delete = partial(call.get_write_client().delete, POD, namespace, pod.name, pod.uid, pod.version)
        actions.append(StorageAction(f"restart Rook's operator by deleting Pod {namespace}/{pod.name}", delete))
    return actions


def describe_prepare_job(call: StepContext) -> str:
    """Return what the latest prepare job on the successor said about its disks, or that there was none."""
    pods = _list_prepare_pods(call)
    if not pods:
        return "Rook has run no prepare job there"

    latest = max(pods, key=lambda pod: pod.created)
    path = f"/api/v1/namespaces/{quote(call.entry.namespace)}/pods/{quote(latest.name)}/log?container=provision"
    try:
        log = call.get_write_client().get_raw(f"{path}&limitBytes={_MAX_LOG_BYTES}").decode(errors="replace")
    except KubeError as error:
        return f"the log of its prepare job {latest.name} is unreadable ({printable(str(error), MAX_LINE_LENGTH)})"

    causes = _extract_causes(log)
    if not causes:
        return f"its prepare job {latest.name} ({latest.phase}) names no cause"
    quoted_lines = [printable(cause, MAX_LINE_LENGTH) for cause in causes[-_MAX_QUOTED_LINES:]]
    return f"its prepare job said: {' / '.join(quoted_lines)}"


def _extract_causes(log: str) -> list[str]:
    """Return the distinct messages in which a prepare job explains why it made no OSD."""
    causes = []
    for line in log.splitlines():
        # A line starts with its time, level and package, as in `2026-01-05 10:00:00.000000 I | cephosd: `.
        _, _, after_level = line.partition(" | ")
        message = after_level or line
        if any(phrase in message for phrase in _CAUSE_PHRASES):
            causes.append(message)
    return list(dict.fromkeys(causes))


def _list_prepare_pods(call: StepContext) -> list[_Pod]:
    """Return the pods of Rook's prepare jobs on the successor's Node."""
    pods = call.reader.list(POD, call.entry.namespace, _PREPARE_JOB_SELECTOR, _parse_pod)
    return [pod for pod in pods if pod.node == call.hook_values["successor_node"]]
