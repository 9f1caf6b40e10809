"""A simulated workload cluster: the Nodes of the machines, and one DaemonSet with a pod on each."""

from collections.abc import Callable, Iterator
from typing import TypeVar

from guards.kube.access import Kind
from guards.kube.ports import Object
from guards.simulator.records import Node
from guards.simulator.state import ClusterState

T = TypeVar("T")

NAMESPACE = "simulated"
DAEMON_SET = "node-driver"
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

    def list(self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> list[T]:
        """List by kind and field selector. All pods have the same namespace and labels, so those are ignored."""
        results = []
        for api_object in self._objects():
            if api_object["kind"] == kind.name and _matches_field_selector(api_object, kind.field_selector):
                results.append(read(api_object))
        return results

    def _objects(self) -> Iterator[Object]:
        yield _render_daemon_set()
        for machine in self._world.machines():
            if machine.node is None or machine.node.removed:
                continue
            yield _render_node(machine.node)
            is_new = machine not in self._old_machines
            yield _render_pod(machine.node, crashes=self.crashes_on_new_nodes and is_new)


def _matches_field_selector(api_object: Object, selector: str) -> bool:
    """Evaluate a selector on `metadata.name` or `spec.nodeName`. No other fields are simulated."""
    if not selector:
        return True
    name = api_object["metadata"]["name"]
    node_name = api_object["spec"].get("nodeName")
    return selector in (f"metadata.name={name}", f"spec.nodeName={node_name}")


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


def _render_pod(node: Node, *, crashes: bool) -> Object:
    owner = {"apiVersion": "apps/v1", "kind": "DaemonSet", "name": DAEMON_SET, "uid": DAEMON_SET, "controller": True}
    is_ready = node.status == "True" and not crashes
    state = {"waiting": {"reason": "CrashLoopBackOff"}} if crashes else {"running": {}}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "namespace": NAMESPACE,
            "name": f"{DAEMON_SET}-{node.name}",
            "labels": _LABELS,
            "ownerReferences": [owner],
        },
        "spec": _POD_SPEC | {"nodeName": node.name},
        "status": {
            "phase": "Running",
            "conditions": [{"type": "Ready", "status": str(is_ready)}],
            "containerStatuses": [{"name": "driver", "ready": is_ready, "state": state}],
        },
    }
