"""Whole applications as an API server lists them, before and after the Node OLD is replaced by NEW."""

from copy import deepcopy
from datetime import UTC, datetime, timedelta

from guards.core.workloads import BaselineComparison
from guards.storage.unguarded.policy import VolumePolicy
from guards.workloads.baseline import read_node_baseline
from guards.workloads.comparison import find_regressions
from guards.workloads.reader import WorkloadReader
from tests.support.workloads import Listing, controller, node

OLD, NEW, OTHER = "old-node", "new-node", "other-node"
BEFORE = datetime(2026, 3, 2, 10, tzinfo=UTC)
LONG_AGO = BEFORE - timedelta(days=9)
MEANWHILE = BEFORE + timedelta(minutes=5)
AFTER = BEFORE + timedelta(minutes=30)
API_VERSIONS = {
    "Cluster": "postgresql.cnpg.io/v1",
    "StrimziPodSet": "core.strimzi.io/v1beta2",
    "VirtualMachineInstance": "kubevirt.io/v1",
    "LinstorSatellite": "piraeus.io/v1",
    "InstanceManager": "longhorn.io/v1beta2",
    "Workflow": "argoproj.io/v1alpha1",
    "Job": "batch/v1",
    "Node": "v1",
}
NO_ROOM = "0/3 nodes are available: 3 Insufficient memory."


def stamp(moment, seconds=0):
    return f"{moment + timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%SZ}"


def _scheduled(node_name, phase, state, *, ready=False, since=LONG_AGO, **container):
    readiness = {"type": "Ready", "status": str(ready), "lastTransitionTime": stamp(since)}
    if not ready:
        readiness |= {"reason": "ContainersNotReady", "message": "containers with unready status: [main]"}
    main = {"name": "main", "ready": ready, "restartCount": 0, "state": state, "lastState": {}} | container
    conditions = [readiness, {"type": "PodScheduled", "status": "True"}]
    status = {"phase": phase, "conditions": conditions, "containerStatuses": [main]}
    return {"metadata": {}, "spec": {"nodeName": node_name}, "status": status}


def up(node_name):
    return _scheduled(node_name, "Running", {"running": {"startedAt": stamp(LONG_AGO)}}, ready=True)


def unready(node_name):
    return _scheduled(node_name, "Running", {"running": {"startedAt": stamp(LONG_AGO)}})


def down(node_name, reason="CrashLoopBackOff"):
    phase = "Running" if reason == "CrashLoopBackOff" else "Pending"
    return _scheduled(node_name, phase, {"waiting": {"reason": reason}})


def restarted(node_name, now, *, ago=3, count=40, ran=5):
    """Return a pod that has been Ready for `ago` seconds. Its previous container crashed after `ran` seconds."""
    start = now - timedelta(seconds=ago)
    crash = stamp(start, -min(300, 10 * (2 ** (count - 1) - 1)))
    last = {
        "exitCode": 1,
        "reason": "Error",
        "startedAt": stamp(datetime.fromisoformat(crash), -ran),
        "finishedAt": crash,
    }
    history = {"restartCount": count, "lastState": {"terminated": last}}
    return _scheduled(
        node_name, "Running", {"running": {"startedAt": stamp(start)}}, ready=True, since=start, **history
    )


def finished(node_name, phase="Failed"):
    ending = {"exitCode": 137, "reason": "Error"} if phase == "Failed" else {"exitCode": 0, "reason": "Completed"}
    return _scheduled(node_name, phase, {"terminated": ending})


def terminating(item):
    return item | {"metadata": item["metadata"] | {"deletionTimestamp": stamp(BEFORE)}}


def pending(message=NO_ROOM, **spec):
    condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message}
    return {"metadata": {}, "spec": spec, "status": {"phase": "Pending", "conditions": [condition]}}


def term(key, operator, *values):
    return {"key": key, "operator": operator} | ({"values": list(values)} if values else {})


def _required(terms):
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}


def affinity(*alternatives):
    return _required([{"matchExpressions": expressions} for expressions in alternatives])


def pinned_to(node_name):
    return _required([{"matchFields": [term("metadata.name", "In", node_name)]}])


def requesting(resource, amount="1"):
    resources = {"limits": {resource: amount}, "requests": {resource: amount}}
    return [{"name": "main", "image": "example.org/main:1", "resources": resources}]


def _pod(kind, name, index, state, spec, version):
    pod = deepcopy(state) | {"apiVersion": "v1", "kind": "Pod"}
    pod_name = f"{name}-{index}"
    labels = {"app": name}
    owner = {"apiVersion": API_VERSIONS.get(kind, "apps/v1"), "kind": kind, "name": name, "controller": True}
    if kind in ("Deployment", "Rollout"):
        digest = f"5d4f8c7b{version + 3}"
        labels["pod-template-hash" if kind == "Deployment" else "rollouts-pod-template-hash"] = digest
        owner |= {"kind": "ReplicaSet", "name": f"{name}-{digest}"}
    elif kind == "Cluster":
        role = "replica" if index else "primary"
        labels = {"cnpg.io/cluster": name, "cnpg.io/instanceName": pod_name, "role": role}
    elif kind == "StrimziPodSet":
        labels = {"strimzi.io/name": name, "strimzi.io/pod-name": pod_name}
    elif kind == "VirtualMachineInstance":
        labels = {"kubevirt.io": "virt-launcher", "vm.kubevirt.io/name": name}
    pod["metadata"] |= {"name": pod_name, "labels": labels}
    if kind:
        pod["metadata"]["ownerReferences"] = [owner | {"uid": f"uid-{owner['name']}"}]
    pod["spec"] = spec | pod["spec"]
    if kind == "DaemonSet" and "nodeName" in pod["spec"]:
        # The DaemonSet controller replaces the required terms of the template.
        pod["spec"]["affinity"] = pinned_to(pod["spec"]["nodeName"])
    return pod


def app(kind, *states, name="web", replicas=None, version=1, created=LONG_AGO, namespace="shop", **pod_spec):
    """Return the controller, if its kind is built in, and then one pod for each state."""
    containers = [{"name": "main", "image": f"example.org/{name}:{version}"}]
    spec = {"containers": containers, "restartPolicy": "Always"} | pod_spec
    objects = [_pod(kind, name, index, state, spec, version) for index, state in enumerate(states)]
    if kind in ("DaemonSet", "Deployment", "StatefulSet"):
        live = [state for state in states if "deletionTimestamp" not in state["metadata"]]
        ready = sum(state["status"]["conditions"][0]["status"] == "True" for state in live)
        owner = controller(kind, name, len(states) if replicas is None else replicas, ready, **spec)
        if not ready:
            owner["status"] = {}
        objects.insert(0, owner)
    for item in objects:
        item["metadata"] |= {"namespace": namespace, "creationTimestamp": stamp(created)}
    return objects


def static_pod(state, name="haproxy", namespace="kube-system", **pod_spec):
    """Return the mirror pod that a kubelet creates. Talos and kubeadm both give their components these labels."""
    node_name = state["spec"]["nodeName"]
    (pod,) = app("Node", state, name=node_name, namespace=namespace, **pod_spec)
    pod["metadata"] |= {
        "name": f"{name}-{node_name}",
        "labels": {"component": name, "tier": "control-plane"} if name.startswith("kube-") else {},
        "annotations": {"kubernetes.io/config.mirror": "0f3a", "kubernetes.io/config.source": "file"},
    }
    return [pod]


def baseline(objects, old=None):
    return read_node_baseline(WorkloadReader(Listing([old or node(OLD), node(OTHER), *objects]), BEFORE), OLD)


def compare(before, after, old=None, new=None, **policy):
    new = new or node(NEW)
    comparison = BaselineComparison(baseline(before, old), new["metadata"]["name"], AFTER)
    return find_regressions(
        WorkloadReader(Listing([new, node(OTHER), *after]), AFTER), comparison, VolumePolicy(**policy)
    )


def losses(before, after, old=None, new=None, **policy):
    return [regression.waiver_name for regression in compare(before, after, old, new, **policy)]
