"""Pods: who owns them, whether they work, and Kubernetes' reason if they do not.

The Ready condition alone does not show that a pod works: a container without a readiness probe is Ready between
two crashes. So `restarts` examines its containers too.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from guards.core.workloads import STATIC_POD, RestartHistory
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
from guards.workloads.restarts import read_container_runs, short_run_of

_VIRTUAL_MACHINE_KIND = "VirtualMachineInstance.kubevirt.io"
_MIRROR_ANNOTATION = "kubernetes.io/config.mirror"
"""Marks the copy of a static pod that its kubelet keeps in the API."""
_SANDBOX_ID = re.compile(r' "[0-9a-f]{64}"')
"""It differs with each attempt, and would leave little room for the cause that follows it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    """The parts of a pod that a baseline and a comparison need."""

    namespace: str
    name: str
    uid: str
    node_name: str
    labels: Mapping[str, str]
    owner_kind: str
    """Such as `ReplicaSet` or `Rollout.argoproj.io`. A pod without a controller is its own owner, of kind `Pod`."""
    owner_name: str
    owner_uid: str  # for a mirror pod, the UID of the Node whose kubelet created it
    workload_name: str  # `KIND NAMESPACE/NAME` of its owner, or of the Deployment that owns that
    is_recreated_on_eviction: bool
    """Whether it is meant to keep running, and its owner creates another one after an eviction."""
    has_ended: bool  # whether it has finished, or is being deleted
    is_healthy: bool  # whether it is Ready, has not ended, and has no container that is crashing
    is_crashing: bool
    long_run: timedelta  # the least `ContainerRuns.long_run` of its crashing containers
    usual_run: timedelta | None  # how long its containers run between two restarts; None if they rarely restart
    ready_duration: timedelta | None  # how long it has been Ready; None if it is not Ready, or the time is unknown
    awaits_volumes: bool
    """Whether it may be waiting for a volume: it is unscheduled, or has not started a container yet."""
    unhealthy_reason: str  # Kubernetes' explanation of why it does not work, for messages
    node_requirements: NodeRequirements
    claim_names: tuple[str, ...]  # the names of its PersistentVolumeClaims
    restart_counts: Mapping[str, int]  # the restarts of each container that has any, by `NAMESPACE/POD/CONTAINER`


def read_pod(pod: Object, now: datetime, history: RestartHistory | None = None) -> Pod:
    """Parse a pod from its API object, and decide whether it works at the time `now`.

    `history` is how the workloads behaved before. There is none yet while a baseline is read.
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
    workload_kind, workload_name = controller_of_owner(owner_kind, owner_name)
    workload = f"{workload_kind} {namespace}/{workload_name}"
    short_run = short_run_of(workload, history)
    earlier_counts = history.restart_counts if history else {}
    started_at = get_time(pod, "status", "startTime")
    restart_counts = {}
    usual_runs = []
    crashing = []
    restarting = []
    for container in containers:
        runs = read_container_runs(container, started_at, now)
        if runs is None:
            continue
        key = f"{namespace}/{name}/{get_str(container, 'name')}"
        restart_counts[key] = runs.restart_count
        usual_runs.append(runs.usual_run)
        crashes = runs.is_crashing(short_run, earlier_counts.get(key, 0))
        if crashes:
            crashing.append(runs)
        is_stopped = get_dict(container, "state", "waiting") or get_dict(container, "state", "terminated")
        if (crashes and not is_stopped) or runs.has_just_restarted:  # the kubelet explains a stopped one better
            restarting.append(container)

    is_healthy = is_ready and not has_ended and not crashing and not restarting
    waiting_reasons = {get_str(container, "state", "waiting", "reason") for container in containers}
    is_being_set_up = waiting_reasons.issubset({"ContainerCreating", "PodInitializing"})
    volumes = get_list(pod, "spec", "volumes")
    claim_names = (get_str(volume, "persistentVolumeClaim", "claimName") for volume in volumes)
    return Pod(
        namespace=namespace,
        name=name,
        uid=get_str(pod, "metadata", "uid"),
        node_name=get_str(pod, "spec", "nodeName"),
        labels=get_metadata_map(pod, "labels"),
        owner_kind=owner_kind,
        owner_name=owner_name,
        owner_uid=get_str(get_controller_ref(pod) or {}, "uid"),
        workload_name=workload,
        is_recreated_on_eviction=is_recreated,
        has_ended=has_ended,
        is_healthy=is_healthy,
        is_crashing=bool(crashing),
        long_run=min((runs.long_run for runs in crashing), default=timedelta(0)),
        usual_run=min(filter(None, usual_runs), default=None),
        ready_duration=now - ready_since if ready_since else None,
        awaits_volumes=phase == "Pending" and is_being_set_up,
        unhealthy_reason=_explain_status(pod, restarting),
        node_requirements=read_node_requirements(get_dict(pod, "spec")),
        claim_names=tuple(filter(None, claim_names)),
        restart_counts=restart_counts,
    )


def describe_latest_event(pod: Pod, events: Iterable[Object]) -> str:
    """Return the reason and message of the pod's latest Event, or "". Of those in one second, a warning wins."""

    def recency(event: Object) -> tuple[datetime, bool]:
        time = get_time(event, "series", "lastObservedTime") or get_time(event, "lastTimestamp")
        time = time or get_time(event, "eventTime") or datetime.min.replace(tzinfo=UTC)
        return time.replace(microsecond=0), get_str(event, "type") == "Warning"

    own_events = []
    for event in events:
        subject = get_dict(event, "involvedObject")
        is_own = (get_str(subject, "kind"), get_str(subject, "uid")) == ("Pod", pod.uid)  # a StatefulSet reuses names
        if is_own and get_str(event, "reason") != "SandboxChanged":  # that only announces the next attempt
            own_events.append(event)
    return _SANDBOX_ID.sub("", _format_reason(max(own_events, key=recency))) if own_events else ""


def controller_of_owner(kind: str, name: str) -> tuple[str, str]:
    """Return the kind and name of a pod's owner, or of the Deployment that its ReplicaSet is named after."""
    if kind == "ReplicaSet":
        return "Deployment", name.rpartition("-")[0]  # Kubernetes documents the name as DEPLOYMENT-HASH
    return kind, name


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


def _explain_status(pod: Object, restarting: list[Object]) -> str:
    """Return the most specific reason in the pod's status. A termination message is left out, as it can quote a log."""
    scheduled = _find_condition(pod, "PodScheduled")
    if get_str(scheduled, "status") == "False":
        return _format_reason(scheduled)

    for container in _container_statuses(pod):
        if problem := "it keeps restarting" if container in restarting else _container_problem(container):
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
