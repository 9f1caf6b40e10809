"""A simulated workload cluster: the machines' Nodes, one DaemonSet, and the static pods of the control plane."""

from collections.abc import Callable, Iterator

from guards.kube.access import Kind
from guards.kube.ports import Object
from guards.simulator.records import Node
from guards.simulator.state import ClusterState

NAMESPACE = "simulated"
DAEMON_SET = "node-driver"
_COMPONENTS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
_NODE_NAME_FIELDS = {"Node": "metadata.name", "Pod": "spec.nodeName"}
_LABELS = {"app": DAEMON_SET}
_POD_SPEC: Object = {"containers": [{"name": "driver", "image": "node-driver"}]}


class SimulatedWorkloads:
    """The workload cluster's API, as far as a run needs it to compare a new Node's pods with its predecessor's."""

    def __init__(self, world: ClusterState) -> None:
        self._world = world
        self.crashes_on_new_nodes = False
        """Whether the DaemonSet's pod never becomes Ready on a machine that has replaced another."""
        self._old_machines = set(world.machines())

    def has_new_node(self) -> bool:
        return any(machine.is_serving and machine not in self._old_machines for machine in self._world.machines())

    def list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> list[T]:
        candidates = self._render(kind.name, kind.field_selector)
        return [read(each) for each in candidates if _is_selected(each, namespace, labels, kind.field_selector)]

    def _render(self, kind_name: str, fields: str) -> Iterator[Object]:
        """Yield the objects of a kind. If `fields` names a Node, skip those of the other Nodes."""
        if kind_name == "DaemonSet":
            yield _render_daemon_set()
        if kind_name not in _NODE_NAME_FIELDS:
            return
        field, _, value = fields.partition("=")
        machines = self._world.machines()
        if field == _NODE_NAME_FIELDS[kind_name]:
            machines = [machine for machine in machines if machine.hostname == value]
        for machine in machines:
            node = machine.node
            if node is None or node.removed:
                continue
            if kind_name == "Node":
                yield _render_node(node)
                continue
            is_new = machine not in self._old_machines
            yield _render_daemon_pod(node, crashes=self.crashes_on_new_nodes and is_new)
            if machine.pool is self._world.control_plane:
                for component in _COMPONENTS:
                    yield _render_mirror_pod(node, component)


def _is_selected(api_object: Object, namespace: str, labels: str, fields: str) -> bool:
    """Evaluate a list request. Only equality is simulated, and only the fields `metadata.name` and `spec.nodeName`."""
    metadata = api_object["metadata"]
    own_labels = {f"{key}={value}" for key, value in metadata.get("labels", {}).items()}
    own_fields = (f"metadata.name={metadata['name']}", f"spec.nodeName={api_object['spec'].get('nodeName')}")
    has_labels = not labels or own_labels.issuperset(labels.split(","))
    return namespace in ("", metadata.get("namespace")) and has_labels and fields in ("", *own_fields)


def _render_daemon_set() -> Object:
    template = {"metadata": {"labels": _LABELS}, "spec": _POD_SPEC}
    return {
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"namespace": NAMESPACE, "name": DAEMON_SET},
        "spec": {"selector": {"matchLabels": _LABELS}, "template": template},
    }


def _render_node(node: Node) -> Object:
    metadata = {"name": node.name, "labels": {"kubernetes.io/hostname": node.name}}
    return {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": {}}


def _render_daemon_pod(node: Node, *, crashes: bool) -> Object:
    owner = {"apiVersion": "apps/v1", "kind": "DaemonSet", "name": DAEMON_SET, "uid": DAEMON_SET, "controller": True}
    metadata = {"namespace": NAMESPACE, "labels": _LABELS, "ownerReferences": [owner]}
    return _render_pod(node, DAEMON_SET, metadata, "driver", crashes=crashes)


def _render_mirror_pod(node: Node, component: str) -> Object:
    owner = {"apiVersion": "v1", "kind": "Node", "name": node.name, "uid": node.name, "controller": True}
    metadata = {
        "namespace": "kube-system",
        "labels": {"component": component, "tier": "control-plane"},
        "annotations": {"kubernetes.io/config.mirror": component},
        "ownerReferences": [owner],
    }
    return _render_pod(node, component, metadata, component, crashes=False)


def _render_pod(node: Node, name: str, metadata: Object, container: str, *, crashes: bool) -> Object:
    is_ready = node.status == "True" and not crashes
    state = {"waiting": {"reason": "CrashLoopBackOff"}} if crashes else {"running": {}}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata | {"name": f"{name}-{node.name}"},
        "spec": {"containers": [{"name": container, "image": name}], "nodeName": node.name},
        "status": {
            "phase": "Running",
            "conditions": [{"type": "Ready", "status": str(is_ready)}],
            "containerStatuses": [{"name": container, "ready": is_ready, "state": state}],
        },
    }
