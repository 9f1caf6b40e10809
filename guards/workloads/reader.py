"""Look up the objects for a baseline or a comparison in the workload cluster.

Both depend only on the read-only interface `WorkloadView`, which `WorkloadReader` implements with the API. The number
of requests depends on the pods of one Node, and not on the size of the cluster, except for those of `demand`.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial
from typing import Protocol
from urllib.parse import quote

from guards.core.workloads import STATIC_POD, RestartHistory, Workload
from guards.kube.access import ANY_LABELS, CLAIM, CLUSTER_WIDE, LEASE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import KubeError, NotFound, NotServed
from guards.kube.fields import get_list, get_str, get_time, is_deleting, require_str
from guards.kube.ports import Clock, Object
from guards.shared.workload_access import HEARTBEAT_ACCESS
from guards.storage.volumes import NODE, POD, VOLUME, Volume, read_volume
from guards.workloads.controllers import CONTROLLER_KINDS, Controller, read_controller
from guards.workloads.needs import HOSTNAME_LABEL, NodeCapabilities, read_node_capabilities
from guards.workloads.pods import Pod, describe_latest_event, read_pod

SessionFactory = Callable[[], AbstractContextManager[Client]]

KINDS = {name: Kind(name, "apps", f"{name.lower()}s", ("v1",)) for name in CONTROLLER_KINDS}
_EVENT = Kind("Event", "", "events", ("v1",))
_CSI_NODE = Kind("CSINode", "storage.k8s.io", "csinodes", ("v1",))
_DRA_VERSIONS = ("v1", "v1beta2", "v1beta1")
_RESOURCE_SLICE = Kind("ResourceSlice", "resource.k8s.io", "resourceslices", _DRA_VERSIONS)
_RESOURCE_CLAIM = Kind("ResourceClaim", "resource.k8s.io", "resourceclaims", _DRA_VERSIONS)
_MAX_EVENT_LISTS = 25
"""For each, the API server goes through all Events of a namespace. A survey can find thousands of stuck pods."""
_MAX_LOG_BYTES = 2 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class NodeState:
    name: str
    created_at: datetime | None
    is_ready: bool
    is_linux: bool


def read_node_state(node: Object) -> NodeState:
    conditions = [(get_str(each, "type"), get_str(each, "status")) for each in get_list(node, "status", "conditions")]
    return NodeState(
        name=require_str(node, "metadata", "name"),
        created_at=get_time(node, "metadata", "creationTimestamp"),
        is_ready=("Ready", "True") in conditions,
        is_linux=get_str(node, "metadata", "labels", "kubernetes.io/os") in ("linux", ""),
    )


class WorkloadView(Protocol):
    """A workload cluster at one moment. Any method can raise KubeError."""

    @property
    def now(self) -> datetime: ...

    def node(self, name: str) -> NodeCapabilities:
        """Raises NotFound if there is no such Node."""

    def with_drivers(self, node: NodeCapabilities) -> NodeCapabilities:
        """Add the CSI and DRA drivers that have registered on the Node."""

    def has_node(self, hostname: str) -> bool: ...

    def pods_on(self, node: str) -> list[Pod]: ...

    def unscheduled_pods(self, namespace: str) -> list[Pod]: ...

    def pods_in(self, namespace: str, selector: str) -> list[Pod]: ...

    def with_latest_event(self, pod: Pod) -> Pod:
        """Add the latest Event to the `unhealthy_reason` of a pod that its kubelet has not set up. Never raises."""

    def controller(self, kind: str, namespace: str, name: str) -> Controller | None:
        """Return None if it does not exist, or is being deleted."""

    def controllers(self, kind: str, namespace: str) -> list[Controller]: ...

    def has_claim(self, namespace: str, name: str) -> bool:
        """Return False if the PersistentVolumeClaim does not exist, or is being deleted."""

    def volume_of(self, namespace: str, claim: str, created_before: datetime) -> Volume | None:
        """Return the volume that is bound to a claim, unless the claim is newer than this time."""

    def volumes(self) -> list[Volume]: ...

    def allocated_device_drivers(self) -> list[tuple[str, frozenset[str]]]:
        """Return each ResourceClaim as `NAMESPACE/NAME`, with the drivers of the devices that it has."""

    def node_states(self) -> list[NodeState]: ...

    def lease_times(self, node: str = "") -> dict[str, datetime]:
        """Return the time in the Lease of this Node, or of each. It is from the Node's own clock."""

    def recent_log(self, pod: Pod, age: timedelta, max_lines: int) -> str:
        """Return the last lines that the pod's only container has printed within this time."""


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


@dataclass
class WorkloadReader:
    """A `WorkloadView` that queries the API. It caches lists, so use a new one for each baseline or comparison."""

    client: Client
    now: datetime
    history: RestartHistory | None = None  # see `read_pod`
    _pods_by_query: dict[tuple[Kind, str, str], list[Pod]] = field(default_factory=dict)
    _node_states: list[NodeState] | None = None
    _lease_times_by_query: dict[str, dict[str, datetime]] = field(default_factory=dict)
    _event_lists_left: int = _MAX_EVENT_LISTS
    _node_names_by_selector: dict[str, list[tuple[str, str]]] = field(default_factory=dict)

    def node(self, name: str) -> NodeCapabilities:
        node = self._get_by_name(NODE, CLUSTER_WIDE, name, read=read_node_capabilities)
        if node is None:
            raise NotFound(f"Node {name} does not exist")
        return node

    def with_drivers(self, node: NodeCapabilities) -> NodeCapabilities:
        registrations = [
            *self._list_if_served(_CSI_NODE.where("metadata.name", node.name), dict),
            *self._list_if_served(_RESOURCE_SLICE.where("spec.nodeName", node.name), dict),
        ]
        names: set[str] = set()
        for registration in registrations:
            owners = get_list(registration, "metadata", "ownerReferences")
            node_uids = [get_str(owner, "uid") for owner in owners if get_str(owner, "kind") == "Node"]
            if node_uids and node.uid not in node_uids:
                continue  # an earlier Node of that name has left it behind
            names.update(get_str(driver, "name") for driver in get_list(registration, "spec", "drivers"))
            if get_list(registration, "spec", "devices"):
                names.add(get_str(registration, "spec", "driver"))
        return replace(node, driver_names=frozenset(names))

    def has_node(self, hostname: str) -> bool:
        return any(self.client.list(NODE, CLUSTER_WIDE, f"{HOSTNAME_LABEL}={hostname}", bool))

    def node_names(self, selector: str) -> list[tuple[str, str]]:
        """Return the name and the hostname of each Node with these labels."""

        def read(manifest: Object) -> tuple[str, str]:
            node = read_node_capabilities(manifest)
            return node.name, node.hostname

        if selector not in self._node_names_by_selector:
            self._node_names_by_selector[selector] = self.client.list(NODE, CLUSTER_WIDE, selector, read)
        return self._node_names_by_selector[selector]

    def pods_on(self, node: str) -> list[Pod]:
        pods = self._list_pods(POD.where("spec.nodeName", node), CLUSTER_WIDE, ANY_LABELS)
        return [pod for pod in pods if pod.node_name == node]

    def unscheduled_pods(self, namespace: str) -> list[Pod]:
        return self._list_pods(POD.where("spec.nodeName", ""), namespace, ANY_LABELS)

    def pods_in(self, namespace: str, selector: str) -> list[Pod]:
        return self._list_pods(POD, namespace, selector)

    def pod(self, namespace: str, name: str) -> Pod | None:
        return self._get_by_name(POD, namespace, name, partial(read_pod, now=self.now))

    def with_latest_event(self, pod: Pod) -> Pod:
        if not (pod.node_name and pod.awaits_volumes and self._event_lists_left):
            return pod
        self._event_lists_left -= 1
        try:
            events = self.client.list(_EVENT.where("involvedObject.name", pod.name), pod.namespace, ANY_LABELS, dict)
            event = describe_latest_event(pod, events)
        except KubeError:  # the pod is broken either way
            self._event_lists_left = 0
            event = "unreadable"
        return replace(pod, unhealthy_reason=f"{pod.unhealthy_reason}; latest event: {event}") if event else pod

    def controller(self, kind: str, namespace: str, name: str) -> Controller | None:
        controller = self._get_by_name(KINDS[kind], namespace, name, partial(read_controller, kind=kind))
        if controller is None or controller.is_deleting:
            return None
        return controller

    def controllers(self, kind: str, namespace: str) -> list[Controller]:
        controllers = self.client.list(KINDS[kind], namespace, ANY_LABELS, partial(read_controller, kind=kind))
        return [controller for controller in controllers if not controller.is_deleting]

    def has_claim(self, namespace: str, name: str) -> bool:
        claim = self._get_by_name(CLAIM, namespace, name, read=dict)
        return claim is not None and not is_deleting(claim)

    def volume_of(self, namespace: str, claim: str, created_before: datetime) -> Volume | None:
        """Return the claim's volume. None if the claim is missing, unbound, or newer than `created_before`."""
        manifest = self._get_by_name(CLAIM, namespace, claim, read=dict) or {}
        created_at = get_time(manifest, "metadata", "creationTimestamp")
        if created_at and created_at > created_before:
            return None
        volume_name = get_str(manifest, "spec", "volumeName")
        return self._get_by_name(VOLUME, CLUSTER_WIDE, volume_name, read=read_volume)

    def volumes(self) -> list[Volume]:
        return self.client.list(VOLUME, CLUSTER_WIDE, ANY_LABELS, read_volume)

    def allocated_device_drivers(self) -> list[tuple[str, frozenset[str]]]:
        def read(claim: Object) -> tuple[str, frozenset[str]]:
            name = f"{get_str(claim, 'metadata', 'namespace')}/{get_str(claim, 'metadata', 'name')}"
            devices = get_list(claim, "status", "allocation", "devices", "results")
            return name, frozenset(get_str(device, "driver") for device in devices)

        return self._list_if_served(_RESOURCE_CLAIM, read)

    def node_states(self) -> list[NodeState]:
        if self._node_states is None:
            self._node_states = self.client.list(NODE, CLUSTER_WIDE, ANY_LABELS, read_node_state)
        return self._node_states

    def lease_times(self, node: str = "") -> dict[str, datetime]:
        def read(lease: Object) -> tuple[str, datetime | None]:
            return get_str(lease, "metadata", "name"), get_time(lease, "spec", "renewTime")

        if node not in self._lease_times_by_query:
            kind = LEASE.where("metadata.name", node) if node else LEASE
            leases = self.client.list(kind, HEARTBEAT_ACCESS[0].namespace, ANY_LABELS, read)
            self._lease_times_by_query[node] = {name: time for name, time in leases if time}
        return self._lease_times_by_query[node]

    def recent_log(self, pod: Pod, age: timedelta, max_lines: int) -> str:
        path = f"/api/v1/namespaces/{quote(pod.namespace, safe='')}/pods/{quote(pod.name, safe='')}/log"
        query = f"sinceSeconds={age.total_seconds():.0f}&tailLines={max_lines}&limitBytes={_MAX_LOG_BYTES}"
        log = self.client.get_raw(f"{path}?{query}")
        return log.decode(errors="replace")

    def _list_pods(self, kind: Kind, namespace: str, selector: str) -> list[Pod]:
        key = kind, namespace, selector
        if key not in self._pods_by_query:
            read = partial(read_pod, now=self.now, history=self.history)
            self._pods_by_query[key] = self.client.list(kind, namespace, selector, read)
        return self._pods_by_query[key]

    def _list_if_served[T](self, kind: Kind, read: Callable[[Object], T]) -> list[T]:
        """Kubernetes serves the kinds of dynamic resource allocation (DRA) by default only from 1.34 on."""
        try:
            return self.client.list(kind, CLUSTER_WIDE, ANY_LABELS, read)
        except NotServed:
            return []

    def _get_by_name[T](self, kind: Kind, namespace: str, name: str, read: Callable[[Object], T]) -> T | None:
        """Return the object parsed by `read`, or None if it does not exist.

        It lists by name, which is as cheap as a `get`, so that the run needs only the `list` permission.
        """
        if not name:
            return None
        for manifest in self.client.list(kind.where("metadata.name", name), namespace, ANY_LABELS, dict):
            if get_str(manifest, "metadata", "name") == name:
                return read(manifest)
        return None


def read_cluster[T](sessions: SessionFactory, clock: Clock, evaluate: Callable[[WorkloadReader], T]) -> T | Exception:
    """Call `evaluate` with a fresh view of the cluster. Return its result, or the error."""
    try:
        with sessions() as client:
            return evaluate(WorkloadReader(client, clock.now() + clock.server_ahead()))
    except Exception as error:  # a bug must hold the rollout, not end the thread unnoticed
        return error


def require_access(client: Client) -> None:
    """Raise KubeError unless the client may list every kind that a `WorkloadReader` needs.

    Each request selects an arbitrary name, which keeps the response small. The objects are discarded unparsed.
    """
    for kind in (NODE, POD, CLAIM, VOLUME, *KINDS.values()):
        client.list(kind.where("metadata.name", "capi-rollout-drill"), CLUSTER_WIDE, ANY_LABELS, bool)
    for kind in (_CSI_NODE, _RESOURCE_SLICE, _RESOURCE_CLAIM):
        with suppress(NotServed):
            client.list(kind.where("metadata.name", "capi-rollout-drill"), CLUSTER_WIDE, ANY_LABELS, bool)
