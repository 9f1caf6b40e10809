"""Pods: who owns them, whether they work, and Kubernetes' reason if they do not.

The Ready condition alone does not show that a pod works: a container without a readiness probe is Ready between
two crashes. So its restarts are examined too.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.core.workloads import STATIC_POD
from guards.kube.fields import (
    get_bool,
    get_controller_ref,
    get_dict,
    get_int,
    get_list,
    get_metadata_map,
    get_str,
    get_time,
    is_deleting,
    require_str,
)
from guards.kube.ports import Object
from guards.workloads.needs import NodeRequirements, read_node_requirements

_BACK_OFF_RESET = timedelta(minutes=10)
"""How long a container must run for the kubelet to forget its crashes."""
_CRASH_LOOP_RESTARTS = 3
"""The restarts from which a container counts as crashing in a loop. Fewer are common while a Node starts."""
_RECOVERY_MARGIN = timedelta(seconds=20)
"""By how much a container must outlast its last run to have left a crash loop."""
_RECENT_RESTART_PERIOD = timedelta(seconds=10)
"""How long a container counts as crashing after one of its first restarts.

The kubelet's first restart is immediate, so two reads could otherwise miss the crash.
"""
_REPEATED_CRASHES = 2
"""The restarts from which a container on a Node that has passed counts as crashing. One can be a lost election."""
_LONG_RUN = timedelta(minutes=30)
"""How long such a container must have run for its restart to be unrelated to the earlier ones."""
_VIRTUAL_MACHINE_KIND = "VirtualMachineInstance.kubevirt.io"
_MIRROR_ANNOTATION = "kubernetes.io/config.mirror"
"""Marks the copy of a static pod that its kubelet keeps in the API."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    """The parts of a pod that a baseline and a comparison need."""

    namespace: str
    name: str
    node_name: str
    labels: Mapping[str, str]
    owner_kind: str
    """Such as `ReplicaSet` or `Rollout.argoproj.io`. A pod without a controller is its own owner, of kind `Pod`."""
    owner_name: str
    owner_uid: str  # for a mirror pod, the UID of the Node whose kubelet created it
    is_recreated_on_eviction: bool
    """Whether it is meant to keep running, and its owner creates another one after an eviction."""
    has_ended: bool  # whether it has finished, or is being deleted
    is_healthy: bool  # whether it is Ready, has not ended, and has no container in a crash loop
    ready_duration: timedelta | None  # how long it has been Ready; None if it is not Ready, or the time is unknown
    awaits_volumes: bool
    """Whether it may be waiting for a volume: it is unscheduled, or has not started a container yet."""
    unhealthy_reason: str  # Kubernetes' explanation of why it does not work, for messages
    node_requirements: NodeRequirements
    claim_names: tuple[str, ...]  # the names of its PersistentVolumeClaims
    restart_counts: Mapping[str, int]  # the restarts of each container that has any, by `NAMESPACE/POD/CONTAINER`


def read_pod(pod: Object, now: datetime, earlier_restarts: Mapping[str, int] | None = None) -> Pod:
    """Parse a pod from its API object, and decide whether it works at the time `now`.

    If its Node has passed a comparison, `earlier_restarts` has the `restart_counts` of that time, which do not count.
    """
    namespace = require_str(pod, "metadata", "namespace")
    name = require_str(pod, "metadata", "name")
    phase = get_str(pod, "status", "phase")
    owner_kind, owner_name = _owner_of(pod)
    is_recreated = _is_recreated(pod, owner_kind)
    has_ended = phase in ("Succeeded", "Failed") or is_deleting(pod)

    ready_condition = _find_condition(pod, "Ready")
    is_ready = get_str(ready_condition, "status") == "True"
    ready_since = get_time(ready_condition, "lastTransitionTime") if is_ready else None

    containers = _container_statuses(pod)
    restart_counts = {}
    crashing = []
    for container in containers:
        key = f"{namespace}/{name}/{get_str(container, 'name')}"
        if count := get_int(container, "restartCount"):
            restart_counts[key] = count
        if earlier_restarts is None:
            is_crashing = _is_crash_looping(container, now)
        else:
            is_crashing = _has_crashed_repeatedly(container, now, earlier_restarts.get(key, 0))
        if is_crashing:
            crashing.append(container)

    is_healthy = is_ready and not has_ended and not crashing
    waiting_reasons = {get_str(container, "state", "waiting", "reason") for container in containers}
    is_being_set_up = waiting_reasons.issubset({"ContainerCreating", "PodInitializing"})
    volumes = get_list(pod, "spec", "volumes")
    claim_names = (get_str(volume, "persistentVolumeClaim", "claimName") for volume in volumes)
    return Pod(
        namespace=namespace,
        name=name,
        node_name=get_str(pod, "spec", "nodeName"),
        labels=get_metadata_map(pod, "labels"),
        owner_kind=owner_kind,
        owner_name=owner_name,
        owner_uid=get_str(get_controller_ref(pod) or {}, "uid"),
        is_recreated_on_eviction=is_recreated,
        has_ended=has_ended,
        is_healthy=is_healthy,
        ready_duration=now - ready_since if ready_since else None,
        awaits_volumes=phase == "Pending" and is_being_set_up,
        unhealthy_reason=_explain_status(pod, crashing),
        node_requirements=read_node_requirements(get_dict(pod, "spec")),
        claim_names=tuple(filter(None, claim_names)),
        restart_counts=restart_counts,
    )


def _is_recreated(pod: Object, owner_kind: str) -> bool:
    """Return whether the pod is meant to keep running, and is replaced after an eviction."""
    restart_policy = get_str(pod, "spec", "restartPolicy") or "Always"
    if owner_kind in ("Pod", "Node", "Job"):  # a pod that no controller recreates, or a task that ends
        return False
    # KubeVirt never restarts the container of a virtual machine, but starts the machine in another pod.
    return restart_policy == "Always" or owner_kind == _VIRTUAL_MACHINE_KIND


def _owner_of(pod: Object) -> tuple[str, str]:
    """Return the kind and name of the pod's owner.

    For a ReplicaSet of an Argo Rollout, return the Rollout, because each update creates another ReplicaSet.
    A static pod's owner is its manifest, which has the same name on every Node.
    """
    if _MIRROR_ANNOTATION in get_metadata_map(pod, "annotations"):
        return STATIC_POD, get_str(pod, "metadata", "name").removesuffix(f"-{get_str(pod, 'spec', 'nodeName')}")

    owner = get_controller_ref(pod)
    if not owner:
        return "Pod", get_str(pod, "metadata", "name")

    kind = _qualified_kind(owner)
    name = get_str(owner, "name")
    revision = get_metadata_map(pod, "labels").get("rollouts-pod-template-hash")
    if kind == "ReplicaSet" and revision:
        return "Rollout.argoproj.io", name.removesuffix(f"-{revision}")
    return kind, name


def _qualified_kind(owner: Object) -> str:
    """Return the owner's kind, with its API group unless it is built in.

    Other projects also have kinds named DaemonSet or StatefulSet.
    """
    group = get_str(owner, "apiVersion").rpartition("/")[0]
    kind = get_str(owner, "kind")
    return kind if group in ("", "apps", "batch") else f"{kind}.{group}"


def _find_condition(pod: Object, condition_type: str) -> Object:
    for condition in get_list(pod, "status", "conditions"):
        if get_str(condition, "type") == condition_type:
            return condition
    return {}


def _container_statuses(pod: Object) -> list[Object]:
    return [*get_list(pod, "status", "initContainerStatuses"), *get_list(pod, "status", "containerStatuses")]


def _is_crash_looping(container: Object, now: datetime) -> bool:
    """Return whether a container that is running now is likely to crash again.

    That applies only if its previous run was short. After its first few restarts, it is suspect for a fixed period.
    After more, it is suspect until it has run clearly longer than it did the last time.
    """
    started_at = get_time(container, "state", "running", "startedAt")
    last_start = get_time(container, "lastState", "terminated", "startedAt")
    last_end = get_time(container, "lastState", "terminated", "finishedAt")
    if not (started_at and last_start and last_end):  # it is not running, or has never restarted
        return False

    last_uptime = last_end - last_start
    if last_uptime >= _BACK_OFF_RESET:
        return False
    if (get_int(container, "restartCount") or 0) < _CRASH_LOOP_RESTARTS:
        return abs(now - started_at) < _RECENT_RESTART_PERIOD  # the Node's clock may be ahead
    return now - started_at < last_uptime + _RECOVERY_MARGIN


def _has_crashed_repeatedly(container: Object, now: datetime, earlier_count: int) -> bool:
    """Return whether a running container has restarted repeatedly since its Node passed, and has not recovered.

    It has recovered once the kubelet has forgotten its crashes, and it has outlasted its previous run.
    """
    count = get_int(container, "restartCount") or 0
    new_count = count - earlier_count if count >= earlier_count else count  # a recreated pod counts from zero
    is_stopped = get_dict(container, "state", "waiting") or get_dict(container, "state", "terminated")
    if new_count < _REPEATED_CRASHES or is_stopped:  # the pod's Ready condition covers a container that is stopped
        return False

    last_start = get_time(container, "lastState", "terminated", "startedAt")
    last_end = get_time(container, "lastState", "terminated", "finishedAt")
    last_uptime = last_end - last_start if last_start and last_end else timedelta(0)
    uptime = now - (get_time(container, "state", "running", "startedAt") or now)
    return last_uptime < _LONG_RUN and uptime < max(_BACK_OFF_RESET, last_uptime + _RECOVERY_MARGIN)


def _explain_status(pod: Object, crashing: list[Object]) -> str:
    """Return the most specific reason in the pod's status. A termination message is left out, as it can quote a log."""
    scheduled = _find_condition(pod, "PodScheduled")
    if get_str(scheduled, "status") == "False":
        return _format_reason(scheduled)

    for container in _container_statuses(pod):
        if problem := "it keeps restarting" if container in crashing else _container_problem(container):
            return f"container {get_str(container, 'name')}: {problem}"

    status = get_dict(pod, "status")
    reason = _format_reason(status) or _format_reason(_find_condition(pod, "Ready"))
    return reason or get_str(status, "phase") or "no status"


def _container_problem(container: Object) -> str:
    """Return why the container does not work, or "" if its status shows no problem."""
    if get_bool(container, "ready"):
        return ""

    waiting = get_dict(container, "state", "waiting")
    if get_str(waiting, "reason") == "CrashLoopBackOff":  # its message has only the delay, which keeps changing
        last_run = get_dict(container, "lastState", "terminated")
        return f"CrashLoopBackOff after {_describe_termination(last_run)}" if last_run else "CrashLoopBackOff"
    if terminated := get_dict(container, "state", "terminated"):
        return _describe_termination(terminated)
    return _format_reason(waiting)


def _describe_termination(terminated: Object) -> str:
    reason = get_str(terminated, "reason") or "Error"
    exit_code = get_int(terminated, "exitCode") or 0
    return f"{reason}, exit code {exit_code}"


def _format_reason(status: Object) -> str:
    return ": ".join(filter(None, (get_str(status, "reason"), get_str(status, "message"))))
