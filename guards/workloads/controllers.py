"""DaemonSets, Deployments and StatefulSets: the owners of pods whose objects a run may read."""

import hashlib
import json
from dataclasses import dataclass
from datetime import datetime

from guards.kube.fields import (
    get_dict,
    get_int,
    get_list,
    get_replicas,
    get_selector,
    get_str,
    get_time,
    is_deleting,
    require_str,
)
from guards.kube.ports import Object
from guards.shared.labels import Selector
from guards.workloads.needs import NodeRequirements, read_node_requirements
from guards.workloads.pods import Pod

DAEMON_SET = "DaemonSet"
DEPLOYMENT = "Deployment"
CONTROLLER_KINDS = (DAEMON_SET, DEPLOYMENT, "StatefulSet")
_PLACEMENT_FIELDS = ("nodeName", "nodeSelector", "affinity", "tolerations")
_REPLICA_COUNTS = ("readyReplicas", "updatedReplicas", "replicas")
_DAEMON_SET_COUNTS = ("numberReady", "updatedNumberScheduled", "currentNumberScheduled")
_RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"
_DIGEST_CHARS = 8
"""The length of `Controller.scheduling_digest`. It is stored with each baseline, whose size is limited."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Controller:
    """The parts of a DaemonSet, Deployment or StatefulSet that a baseline and a comparison need."""

    kind: str
    namespace: str
    name: str
    created_at: datetime | None
    is_deleting: bool
    has_owner: bool  # whether it belongs to another object, such as an operator's resource
    replicas: int  # `spec.replicas`; not meaningful for a DaemonSet
    ready_replicas: int  # `status.readyReplicas`; not meaningful for a DaemonSet
    has_all_pods: bool  # for a DaemonSet, whether every Node that its current spec selects has a pod
    selector: Selector
    scheduling_digest: str  # a digest of the fields of the pod template that select its Nodes
    node_requirements: NodeRequirements  # what the pod template requires of a Node
    pod_creation_error: str  # why it cannot create a pod, if its status has a reason
    wanted_pods: int
    ready_pods: int
    is_rolled_out: bool  # whether all its pods have the current template
    template_digest: str
    pinned_node: str  # the name or hostname of the only Node that its template accepts, or ""

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}"

    def owns(self, pod: Pod) -> bool:
        if pod.namespace != self.namespace or not self.selector.matches(pod.labels):
            return False
        return pod.workload_name == str(self)


def read_controller(manifest: Object, kind: str) -> Controller:
    """Parse a DaemonSet, Deployment or StatefulSet from its API object."""
    pod_spec = get_dict(manifest, "spec", "template", "spec")
    status = get_dict(manifest, "status")
    is_observed = get_int(status, "observedGeneration") == get_int(manifest, "metadata", "generation")
    has_all_pods = get_int(status, "currentNumberScheduled") == get_int(status, "desiredNumberScheduled")
    failure = _find_replica_failure(status)
    requirements = read_node_requirements(pod_spec)
    replicas = get_replicas(manifest, "spec", "replicas")
    ready_key, updated_key, total_key = _DAEMON_SET_COUNTS if kind == DAEMON_SET else _REPLICA_COUNTS
    is_updated = (get_int(status, updated_key) or 0) == (get_int(status, total_key) or 0)

    return Controller(
        kind=kind,
        namespace=require_str(manifest, "metadata", "namespace"),
        name=require_str(manifest, "metadata", "name"),
        created_at=get_time(manifest, "metadata", "creationTimestamp"),
        is_deleting=is_deleting(manifest),
        has_owner=bool(get_list(manifest, "metadata", "ownerReferences")),
        replicas=replicas,
        ready_replicas=get_int(status, "readyReplicas") or 0,
        has_all_pods=is_observed and has_all_pods,
        selector=get_selector(manifest, "spec", "selector"),
        scheduling_digest=_digest_placement(pod_spec),
        node_requirements=requirements,
        pod_creation_error=failure,
        wanted_pods=get_int(status, "desiredNumberScheduled") or 0 if kind == DAEMON_SET else replicas,
        ready_pods=get_int(status, ready_key) or 0,
        is_rolled_out=is_observed and is_updated,
        template_digest=_digest_template(get_dict(manifest, "spec", "template")),
        pinned_node=get_str(pod_spec, "nodeName") or requirements.pinned_hostname,
    )


def _digest_template(template: Object) -> str:
    """Return a hash of the pod template. `kubectl rollout restart` does not change it."""
    annotations = get_dict(template, "metadata", "annotations")
    kept = {key: value for key, value in annotations.items() if key != _RESTARTED_AT}
    encoded = json.dumps([get_dict(template, "metadata", "labels"), kept, get_dict(template, "spec")], sort_keys=True)
    return hashlib.sha256(encoded.encode()).hexdigest()[:16]


def _digest_placement(pod_spec: Object) -> str:
    """Return a short hash of the fields that decide on which Nodes the pod may run."""
    placement = [pod_spec.get(field) for field in _PLACEMENT_FIELDS]
    encoded = json.dumps(placement, sort_keys=True).encode()
    return hashlib.sha256(encoded).hexdigest()[:_DIGEST_CHARS]


def _find_replica_failure(status: Object) -> str:
    """Return why the controller cannot create a pod, or "" if its status gives no reason."""
    conditions = get_list(status, "conditions")
    failures = [condition for condition in conditions if get_str(condition, "type") == "ReplicaFailure"]
    return get_str(failures[0], "message") if failures else ""
