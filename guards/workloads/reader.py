"""Read the objects for a baseline or a comparison from the workload cluster's API.

The number of requests depends on the pods of one Node, and not on the size of the cluster.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import TypeVar

from guards.kube.access import ANY_LABELS, CLAIM, CLUSTER_WIDE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import NotFound
from guards.kube.fields import get_str, get_time
from guards.kube.ports import Object
from guards.storage.volumes import NODE, POD, VOLUME, Volume, read_volume
from guards.workloads.controllers import CONTROLLER_KINDS, Controller, read_controller
from guards.workloads.needs import HOSTNAME_LABEL, NodeCapabilities, read_node_capabilities
from guards.workloads.pods import Pod, read_pod

T = TypeVar("T")

KINDS = {name: Kind(name, "apps", f"{name.lower()}s", ("v1",)) for name in CONTROLLER_KINDS}


@dataclass
class WorkloadReader:
    """A `WorkloadView` that queries the API. It caches pod lists, so use a new one for each baseline or comparison."""

    client: Client
    now: datetime
    earlier_restarts: Mapping[str, int] | None = None
    """For a Node that has passed, its restarts until then. See `read_pod`."""
    _pods_by_query: dict[tuple[Kind, str, str], list[Pod]] = field(default_factory=dict)

    def node(self, name: str) -> NodeCapabilities:
        node = self._get_by_name(NODE, CLUSTER_WIDE, name, read=read_node_capabilities)
        if node is None:
            raise NotFound(f"Node {name} does not exist")
        return node

    def has_node(self, hostname: str) -> bool:
        return any(self.client.list(NODE, CLUSTER_WIDE, f"{HOSTNAME_LABEL}={hostname}", bool))

    def pods_on(self, node: str) -> list[Pod]:
        pods = self._list_pods(POD.where("spec.nodeName", node), CLUSTER_WIDE, ANY_LABELS)
        return [pod for pod in pods if pod.node_name == node]

    def unscheduled_pods(self, namespace: str) -> list[Pod]:
        return self._list_pods(POD.where("spec.nodeName", ""), namespace, ANY_LABELS)

    def pods_in(self, namespace: str, selector: str) -> list[Pod]:
        return self._list_pods(POD, namespace, selector)

    def controller(self, kind: str, namespace: str, name: str) -> Controller | None:
        controller = self._get_by_name(KINDS[kind], namespace, name, partial(read_controller, kind=kind))
        if controller is None or controller.is_deleting:
            return None
        return controller

    def controllers(self, kind: str, namespace: str) -> list[Controller]:
        controllers = self.client.list(KINDS[kind], namespace, ANY_LABELS, partial(read_controller, kind=kind))
        return [controller for controller in controllers if not controller.is_deleting]

    def volume_of(self, namespace: str, claim: str, created_before: datetime) -> Volume | None:
        """Return the claim's volume. None if the claim is missing, unbound, or newer than `created_before`."""
        manifest = self._get_by_name(CLAIM, namespace, claim, read=dict) or {}
        created_at = get_time(manifest, "metadata", "creationTimestamp")
        if created_at and created_at > created_before:
            return None
        volume_name = get_str(manifest, "spec", "volumeName")
        return self._get_by_name(VOLUME, CLUSTER_WIDE, volume_name, read=read_volume)

    def _list_pods(self, kind: Kind, namespace: str, selector: str) -> list[Pod]:
        key = kind, namespace, selector
        if key not in self._pods_by_query:
            read = partial(read_pod, now=self.now, earlier_restarts=self.earlier_restarts)
            self._pods_by_query[key] = self.client.list(kind, namespace, selector, read)
        return self._pods_by_query[key]

    def _get_by_name(self, kind: Kind, namespace: str, name: str, read: Callable[[Object], T]) -> T | None:
        """Return the object parsed by `read`, or None if it does not exist.

        It lists by name, which is as cheap as a `get`, so that the run needs only the `list` permission.
        """
        if not name:
            return None
        for manifest in self.client.list(kind.where("metadata.name", name), namespace, ANY_LABELS, dict):
            if get_str(manifest, "metadata", "name") == name:
                return read(manifest)
        return None


def require_access(client: Client) -> None:
    """Raise KubeError unless the client may list every kind that a `WorkloadReader` needs.

    Each request selects an arbitrary name, which keeps the response small. The objects are discarded unparsed.
    """
    for kind in (NODE, POD, CLAIM, VOLUME, *KINDS.values()):
        client.list(kind.where("metadata.name", "capi-rollout-drill"), CLUSTER_WIDE, ANY_LABELS, bool)
