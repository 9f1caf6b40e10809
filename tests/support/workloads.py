"""Objects of a workload cluster for `preconditions.workloads`, and a client that lists them as an API server does."""

from contextlib import nullcontext

from guards.kube.errors import Unreachable
from guards.workloads.monitor import REFRESH_INTERVAL, WorkloadMonitor
from tests.support.rollouts.lab import Lab

HOSTNAME = "kubernetes.io/hostname"


def node(name, labels=None, resources=None):
    metadata = {"name": name, "labels": {HOSTNAME: name} | (labels or {})}
    return {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": {"allocatable": resources or {}}}


def controller(kind, name, replicas=1, ready=None, **pod_spec):
    """Return a DaemonSet, Deployment or StatefulSet in the namespace `shop`."""
    containers = [{"name": "main", "image": "example.org/main:1"}]
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": containers} | pod_spec}
    spec = {"selector": {"matchLabels": {"app": name}}, "template": template}
    item = {"apiVersion": "apps/v1", "kind": kind, "metadata": {"namespace": "shop", "name": name}, "spec": spec}
    if kind != "DaemonSet":
        spec["replicas"] = replicas
        item["status"] = {"readyReplicas": replicas if ready is None else ready}
    return item


def pod(owner, node_name, *, ready=True):
    """Return a pod of a controller. One that is not Ready crashes, or is unschedulable if it has no Node."""
    name = owner["metadata"]["name"]
    reference = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": name, "uid": name}
    if owner["kind"] == "Deployment":
        reference |= {"kind": "ReplicaSet", "name": f"{name}-5d4f8c"}
    metadata = {"namespace": "shop", "name": f"{name}-{node_name or 'pending'}", "labels": {"app": name}}
    metadata["ownerReferences"] = [reference | {"controller": True}]
    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(ready)}]}
    if not node_name:
        unschedulable = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "0/3 nodes"}
        status = {"phase": "Pending", "conditions": [unschedulable]}
    elif not ready:
        status["containerStatuses"] = [{"name": "main", "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]
    spec = owner["spec"]["template"]["spec"] | {"nodeName": node_name}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": status}


class Listing:
    def __init__(self, objects):
        self.objects = objects

    def list(self, kind, namespace, labels, read):
        return [read(item) for item in self.objects if is_listed(item, kind, namespace, labels)]


def is_listed(item, kind, namespace, labels):
    metadata = item["metadata"]
    if item["kind"] != kind.name or namespace not in ("", metadata.get("namespace")):
        return False
    fields = ("", f"metadata.name={metadata['name']}", f"spec.nodeName={item.get('spec', {}).get('nodeName', '')}")
    pairs = {"", *(f"{key}={value}" for key, value in metadata.get("labels", {}).items())}
    return kind.field_selector in fields and pairs.issuperset(labels.split(","))


DRIVER = controller("DaemonSet", "driver")


class WithWorkloads(Lab):
    """Runs have the precondition, and each Node has a pod of DRIVER, which crashes on the Nodes in `crashing`."""

    def __init__(self, *changed, **options):
        self.crashing = set()
        self.readable = True
        self._workloads = None
        super().__init__(*changed, **options)
        self._read_workloads()

    def start(self, *kind, **parameters):
        return super().start(*kind, **{"preconditions": "workloads"} | parameters)

    def node_names(self):
        return [machine.node.name for machine in self.machines() if machine.node]

    def workload_objects(self):
        pods = [pod(DRIVER, name, ready=name not in self.crashing) for name in self.node_names()]
        return [DRIVER, *map(node, self.node_names()), *pods]

    def workload_session(self):
        if not self.readable:
            raise Unreachable("https://workload:6443: connection refused")
        return nullcontext(Listing(self.workload_objects()))

    def workloads_of_a_new_pod(self, parameters):
        self._workloads = WorkloadMonitor(self.workload_session, parameters, self, lambda: self.changed.add("Machine"))
        return self._workloads

    def _read_workloads(self):
        if self._workloads:
            self._workloads.refresh()
        self.after(REFRESH_INTERVAL.total_seconds(), self._read_workloads)
