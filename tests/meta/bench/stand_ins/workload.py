"""A large workload cluster on loopback: 25 volumes and 30 pods for each Node, as large as an API server sends them.

A third of the volumes are on Ceph, a third are pinned to a Node, and a third are paths that only their pod locates.
With a namespace for each Node, that makes the preconditions list every volume, claim and pod.
The pods of three Nodes belong to 25 Deployments, so 600 Nodes have 18,000 pods and 5,000 workloads.
"""

import json
from threading import Event
from urllib.parse import parse_qs, urlsplit

from tests.support.api.faulty import Reply, Request, reply
from tests.support.checks.sources import Source
from tests.support.storage.cloudnativepg import HOSTNAME, on, ready

VOLUMES, PODS = 25, 30
SHAPES = {
    "nodes": ("Node", 12_000),
    "persistentvolumes": ("PersistentVolume", 2_500),
    "persistentvolumeclaims": ("PersistentVolumeClaim", 2_000),
    "pods": ("Pod", 7_000),
    "deployments": ("Deployment", 6_000),
    "daemonsets": ("DaemonSet", 6_000),
    "statefulsets": ("StatefulSet", 6_000),
}
"""The kind of each resource, and the bytes of one object."""


class Workload(Source):
    def __init__(self, nodes: list[str]) -> None:
        super().__init__()
        self.delay = 0.0
        self._lists: dict[tuple[str, str, str], list[str]] = {}
        self._fillers = {plural: _filler(size - 400) for plural, (_, size) in SHAPES.items()}
        for index, node in enumerate(nodes):
            self._add("nodes", {"name": node, "labels": {HOSTNAME: node}}, {}, ready(True))
            deployments = 8 if index % 3 else 9
            for number in range(deployments):
                self._add_deployment(node, f"app{number}", replicas=len(range(number, PODS, deployments)))
            for number in range(PODS):
                self._add_application(node, number, deployment=f"app{number % deployments}")

    def _add_deployment(self, node: str, name: str, replicas: int) -> None:
        template = {"spec": {"containers": [{"name": "main", "image": "example.org/main:1"}]}}
        spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
        self._add("deployments", {"name": name, "namespace": f"team-{node}"}, spec, {"readyReplicas": replicas})

    def _add_application(self, node: str, number: int, deployment: str) -> None:
        name = f"data-{node}-{number}"
        head = {"name": name, "namespace": f"team-{node}", "uid": f"uid-{name}"}
        mounts = [{"persistentVolumeClaim": {"claimName": name}}] if number < VOLUMES else []
        owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": f"{deployment}-5d4f8c", "controller": True}
        pod_head = head | {"labels": {"app": deployment}, "ownerReferences": [owner]}
        self._add("pods", pod_head, {"nodeName": node, "volumes": mounts}, ready(True))
        if not mounts:
            return
        sources = ({"csi": {"driver": "rbd.csi.ceph.com"}}, {"local": {}} | on(node), {"hostPath": {}})
        # No line of `volumes` covers the control plane's. They hold no worker.
        storage_class = "other" if node.startswith("cp-") and number % 3 else "scratch"
        spec = sources[number % 3] | {"claimRef": head, "storageClassName": storage_class}
        self._add("persistentvolumeclaims", head, {"volumeName": name}, {"phase": "Bound"})
        self._add("persistentvolumes", {"name": name, "uid": f"pv-{name}"}, spec, {"phase": "Bound"})

    def _add(self, plural: str, head: dict, spec: dict, status: dict) -> None:
        item = json.dumps({"metadata": head, "spec": spec, "status": status})
        selectors = ["", f"metadata.name={head['name']}"]
        if plural == "pods":
            selectors += [f"spec.nodeName={spec['nodeName']}", f"app={head['labels']['app']}"]
        for namespace in {"", head.get("namespace", "")}:
            for selector in selectors:
                self._lists.setdefault((plural, namespace, selector), []).append(item[:-1])

    def _answer(self, request: Request) -> Reply:
        Event().wait(self.delay)
        url = urlsplit(request.path)
        *_, scope, namespace, plural = url.path.split("/")
        if url.path == "/apis/apps":
            return reply(
                200, json.dumps({"apiVersion": "v1", "kind": "APIGroup", "versions": [{"version": "v1"}]}).encode()
            )
        if plural not in SHAPES:
            return super()._answer(request)
        query = parse_qs(url.query)
        selector = query.get("fieldSelector", query.get("labelSelector", [""]))[0]
        items = self._lists.get((plural, namespace if scope == "namespaces" else "", selector), [])
        start = int(query.get("continue", ["0"])[0])
        end = start + int(query["limit"][0])
        head = json.dumps({"resourceVersion": "1", "continue": str(end) if end < len(items) else ""})
        page = ",".join(f'{item},"filler":{self._fillers[plural]}}}' for item in items[start:end])
        version = "apps/v1" if url.path.startswith("/apis/apps") else "v1"
        body = f'{{"apiVersion":"{version}","kind":"{SHAPES[plural][0]}List","metadata":{head},"items":[{page}]}}'
        return reply(200, body.encode())


def _filler(size: int) -> str:
    """Return JSON of about that size. Half is shaped like managedFields, which is the slowest to parse."""
    fields = {f"f:someFieldName{number}": {} for number in range(5)}
    values = {f"someField{number}": "an-ordinary-value-here" for number in range(3)}
    part = json.dumps({"fieldsV1": fields, **values}, separators=(",", ":"))
    return f"[{','.join([part] * (size // len(part)))}]"
