"""DaemonSets, Deployments and StatefulSets: the owners of pods whose objects a run may read."""

import hashlib
import json
from dataclasses import dataclass
from datetime import datetime

from guards.kube.fields import instant, is_deleting, items, mapping, replicas, required, selector, text, whole
from guards.kube.ports import Object
from guards.shared.labels import Selector
from guards.workloads.needs import Needs, read_needs
from guards.workloads.pods import Pod

DAEMON_SET = "DaemonSet"
DEPLOYMENT = "Deployment"
CONTROLLER_KINDS = (DAEMON_SET, DEPLOYMENT, "StatefulSet")
_PLACEMENT_FIELDS = ("nodeName", "nodeSelector", "affinity", "tolerations")


@dataclass(frozen=True, slots=True, kw_only=True)
class Controller:
    """The parts of a DaemonSet, Deployment or StatefulSet that a baseline and a comparison need."""

    kind: str
    namespace: str
    name: str
    created_at: datetime | None
    is_deleting: bool
    replicas: int
    """`spec.replicas`. Not meaningful for a DaemonSet."""
    ready: int
    """`status.readyReplicas`. Not meaningful for a DaemonSet."""
    has_all_pods: bool
    """For a DaemonSet, whether every Node that its current spec selects has a pod."""
    selector: Selector
    template: str
    """A digest of the fields of the pod template that select its Nodes."""
    needs: Needs
    """What the pod template requires of a Node."""
    failure: str
    """Why it cannot create a pod, if its status has a reason."""

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}"

    def owns(self, pod: Pod) -> bool:
        if pod.namespace != self.namespace or not self.selector.matches(pod.labels):
            return False
        return controller_of(pod) == (self.kind, self.name)


def controller_of(pod: Pod) -> tuple[str, str]:
    """Return the kind and name of a pod's owner, or of the Deployment that its ReplicaSet is named after."""
    if pod.owner_kind == "ReplicaSet":
        return DEPLOYMENT, pod.owner_name.rpartition("-")[0]  # Kubernetes documents the name as DEPLOYMENT-HASH
    return pod.owner_kind, pod.owner_name


def read_controller(item: Object, kind: str) -> Controller:
    """Parse a DaemonSet, Deployment or StatefulSet from its API object."""
    pod_spec = mapping(item, "spec", "template", "spec")
    placement = [pod_spec.get(field) for field in _PLACEMENT_FIELDS]
    placement_digest = hashlib.sha256(json.dumps(placement, sort_keys=True).encode()).hexdigest()[:8]

    status = mapping(item, "status")
    is_observed = whole(status, "observedGeneration") == whole(item, "metadata", "generation")
    has_all_pods = whole(status, "currentNumberScheduled") == whole(status, "desiredNumberScheduled")
    conditions = items(status, "conditions")
    failures = [condition for condition in conditions if text(condition, "type") == "ReplicaFailure"]
    return Controller(
        kind=kind,
        namespace=required(item, "metadata", "namespace"),
        name=required(item, "metadata", "name"),
        created_at=instant(item, "metadata", "creationTimestamp"),
        is_deleting=is_deleting(item),
        replicas=replicas(item, "spec", "replicas"),
        ready=whole(status, "readyReplicas") or 0,
        has_all_pods=is_observed and has_all_pods,
        selector=selector(item, "spec", "selector"),
        template=placement_digest,
        needs=read_needs(pod_spec),
        failure=text(failures[0], "message") if failures else "",
    )
