"""The read-only interface through which baselines and comparisons look up objects in the workload cluster."""

from datetime import datetime
from typing import Protocol

from guards.core.workloads import STATIC_POD, Workload
from guards.storage.volumes import Volume
from guards.workloads.controllers import Controller
from guards.workloads.needs import NodeCapabilities
from guards.workloads.pods import Pod


class WorkloadView(Protocol):
    """A workload cluster at one moment. Any method can raise KubeError."""

    @property
    def now(self) -> datetime: ...

    def node(self, name: str) -> NodeCapabilities:
        """Raises NotFound if there is no such Node."""

    def has_node(self, hostname: str) -> bool: ...

    def pods_on(self, node: str) -> list[Pod]: ...

    def unscheduled_pods(self, namespace: str) -> list[Pod]: ...

    def pods_in(self, namespace: str, selector: str) -> list[Pod]: ...

    def controller(self, kind: str, namespace: str, name: str) -> Controller | None:
        """Return None if it does not exist, or is being deleted."""

    def controllers(self, kind: str, namespace: str) -> list[Controller]: ...

    def volume_of(self, namespace: str, claim: str, created_before: datetime) -> Volume | None:
        """Return the volume that is bound to a claim, unless the claim is newer than this time."""


def pods_of_controller(view: WorkloadView, controller: Controller) -> list[Pod]:
    """Return the controller's pods on all Nodes, except those that have finished or are being deleted."""
    selector = ",".join(f"{key}={value}" for key, value in controller.selector.match_labels.items())
    pods = view.pods_in(controller.namespace, selector)
    return [pod for pod in pods if controller.owns(pod) and not pod.has_ended]


def pods_of_controller_on(view: WorkloadView, controller: Controller, node: str) -> list[Pod]:
    """Return the controller's pods on one Node, except those that have finished or are being deleted."""
    return [pod for pod in view.pods_on(node) if controller.owns(pod) and not pod.has_ended]


def static_pods_on(view: WorkloadView, workload: Workload, node: NodeCapabilities) -> list[Pod]:
    """Return the mirror pod of a static pod on one Node, unless an earlier Node of that name has left it behind."""
    owner = (STATIC_POD, workload.namespace, workload.name)
    pods = [pod for pod in view.pods_on(node.name) if (pod.owner_kind, pod.namespace, pod.owner_name) == owner]
    return [pod for pod in pods if not node.uid or pod.owner_uid in ("", node.uid)]


def pods_of_owner(view: WorkloadView, kind: str, namespace: str, name: str, selector: str) -> list[Pod]:
    """Return the long-running pods of an owner that is not a `Controller`, such as an operator's custom resource."""
    pods = []
    for pod in view.pods_in(namespace, selector):
        is_owned = (pod.owner_kind, pod.owner_name) == (kind, name)
        if is_owned and pod.is_recreated_on_eviction and not pod.has_ended:
            pods.append(pod)
    return pods
