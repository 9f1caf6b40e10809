"""Helpers that apply the manifests exported for a large fleet to a private API server, with schemaless third-party
CRDs.
"""

import json
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import yaml

from guards.kube.access import pluralize_kind
from guards.shared.naming import CLUSTER_LABEL
from tests.support.admission.case import LEAVING
from tests.system.cluster.support.admission import GROUP, Answer, Gate
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.management import wait_for
from workflows.exporter.overlay import render_overlay
from workflows.site import Cluster, Site

FOREIGN = {
    "argoproj.io/v1alpha1": ("WorkflowTemplate", "CronWorkflow", "Sensor", "EventSource"),
    "monitoring.coreos.com/v1": ("PrometheusRule",),
    "cluster.x-k8s.io/v1beta2": ("Machine", "MachineSet"),
}
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


def exported(site: Site) -> list[Object]:
    """Return the Namespaces and exported objects for a config without overlays, in the order to apply them."""
    texts = render_overlay(site).values()
    found = [each for text in texts for each in yaml.load_all(text, yaml.CSafeLoader) if "metadata" in each]
    for each in found:
        if each["kind"] == "ConfigMap":
            each["metadata"].setdefault("namespace", "argo")  # the patch of argocd-cm has none
    spaces = [_object("v1", "Namespace", name) for name in ("argo", *site.namespaces)]
    return [*spaces, *found]


class Server(Gate):
    def __init__(self, kubeconfig: Path) -> None:
        super().__init__(SimpleNamespace(kubeconfig=kubeconfig), GROUP)
        self.store(_stand_in(version, kind) for version, kinds in FOREIGN.items() for kind in kinds)

    def store(self, objects: Iterable[Object]) -> None:
        """Create or replace each object with the annotation that client-side `kubectl apply` adds."""
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(self._store, objects))

    def _store(self, item: Object) -> None:
        head = item["metadata"]
        annotations = head.get("annotations", {}) | {LAST_APPLIED: json.dumps(item, separators=(",", ":"))}
        body = item | {"metadata": head | {"annotations": annotations}}
        answer = wait_for(item["kind"], lambda: self._create(body), 60, 0.2)
        if answer.code == 409:
            path = f"{_collection(item)}/{head['name']}"
            stored = self.must("GET", path)["metadata"]
            if stored.get("annotations", {}).get(LAST_APPLIED) == annotations[LAST_APPLIED]:
                return
            body["metadata"]["resourceVersion"] = stored["resourceVersion"]
            answer = self.send("PUT", path, body)
        assert answer.code < 300, f"{item['kind']} {head['name']}: {answer.message[:500]}"

    def _create(self, body: Object) -> Answer | None:
        """Create the object and return the response, or None if its CRD or namespace does not exist yet."""
        answer = self.send("POST", _collection(body), body)
        return None if answer.code == 404 else answer

    def machine(self, cluster: Cluster, owner: str = "TalosControlPlane", hook: str = "") -> str:
        """Create a control-plane Machine, and return its path once the gate holds it."""
        found = _object("cluster.x-k8s.io/v1beta2", "Machine", cluster.name, spec={})
        found["metadata"] |= {
            "namespace": cluster.namespace,
            "labels": {CLUSTER_LABEL: cluster.name},
            "annotations": {hook: ""} if hook else {},
            "ownerReferences": [{"apiVersion": "test/v1", "kind": owner, "name": "cp", "uid": "1"}],
        }
        self._create(found)
        path = f"{_collection(found)}/{cluster.name}"
        wait_for("the gate", lambda: "held by capi-rollout" in self.annotate(path, LEAVING).message, 900, 1)
        return path

    def annotate(self, path: str, key: str) -> Answer:
        return self.send("PATCH", path, {"metadata": {"annotations": {key: "true"}}}, dry_run="All")

    def metrics(self) -> str:
        return str(self._client.request("GET", "/metrics", serialize=False).data.decode())


def _object(version: str, kind: str, name: str, **content: object) -> Object:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **content}


def _collection(item: Object) -> str:
    root = "/apis" if "/" in item["apiVersion"] else "/api"
    namespace = item["metadata"].get("namespace")
    return (
        f"{root}/{item['apiVersion']}{f'/namespaces/{namespace}' if namespace else ''}/{pluralize_kind(item['kind'])}"
    )


def _stand_in(api_version: str, kind: str) -> Object:
    group, version = api_version.split("/")
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": group,
        "names": {"kind": kind, "plural": pluralize_kind(kind)},
        "scope": "Namespaced",
        "versions": [{"name": version, "served": True, "storage": True, "schema": schema}],
    }
    return _object("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{pluralize_kind(kind)}.{group}", spec=spec)
