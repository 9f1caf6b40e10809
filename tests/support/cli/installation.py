"""A simulated management cluster with a complete installation, served as an API server on loopback.

Cluster API objects come from the simulator and the orchestrator's from `export`. Other components have only the objects
that `doctor` reads.
"""

import base64
import re
import threading
from typing import Any
from urllib.parse import parse_qs, urlsplit

import yaml

from guards.shared.naming import triggered_workflow_name
from guards.shared.workload_access import KUBECONFIGS_SECRET, connected_marker_key
from guards.simulator import Simulation
from guards.simulator.wire.render import render
from tests.support.cli.fakeapi import not_found, status
from tests.support.simulator.management import Management
from workflows.exporter.overlay import render_overlay
from workflows.manifests.admission import protection
from workflows.site import Site

Document = dict[str, Any]
STORED = re.compile(
    r"/(?:api|apis/(?P<group>apps|(?:admissionregistration|apiextensions)\.k8s\.io|argoproj\.io))/(?P<version>v\w+)"
    r"(?:/namespaces/(?P<namespace>[^/]+)(?=/))?/(?P<plural>[a-z]+)(?:/(?P<name>[^/]+))?"
)
EVERYWHERE = re.compile(r"^(/apis/[^/]+/v\w+)(/[a-z]+\?)")
"""Matches a list request across all namespaces. It is redirected to the simulator's only namespace."""
PLURALS = {"EventBus": "eventbus", "ValidatingAdmissionPolicy": "validatingadmissionpolicies"}
READY = {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}
"""The status of a Ready pod or Argo Events resource."""


class Installation(Management):
    """A fake API server with a complete installation.

    Tests change `objects`, which holds everything outside the simulator, and `replies`, which overrides responses by
    path.
    """

    def __init__(self, site: Site, provider: str = "talos") -> None:
        super().__init__(Simulation(enforce=bool(site.enforced), provider=provider), threading.RLock(), str)
        self.replies: dict[str, tuple[int, Any]] = {}
        self.works = lambda: True  # no time passes
        ours = _exported(site)
        self.objects = [*ours, *_programs(), *_alive(site, ours), _run(self.simulation)]
        self._applied = ours
        if provider == "kubeadm":
            self.provider_pod["containers"][0]["image"] = "registry.k8s.io/kubeadm-control-plane-controller:v1.14.2"

    @property
    def provider_pod(self) -> Document:
        return self.the("Deployment", "cacppt")["spec"]["template"]["spec"]

    def apply(self, site: Site) -> None:
        """Replace the orchestrator's objects with those of another config file."""
        others = [item for item in self.objects if item not in self._applied]
        self._applied = _exported(site)
        self.objects = [*self._applied, *others]

    def in_git(self) -> list[Document]:
        """Return the manifests of the Cluster, its control plane and its provider."""
        records = (self.simulation.cluster, self.simulation.control_plane)
        return [*(render(record, "v1beta2", "default") for record in records), self.the("Deployment", "cacppt")]

    def the(self, kind: str, name: str) -> Document:
        """Return the only object of this kind whose name starts with `name`."""
        (found,) = (each for each in self.objects if each["kind"] == kind and _name(each).startswith(name))
        return found

    def connect(self, kubeconfig: bytes) -> None:
        """Store what `connect` does for the cluster."""
        data = {"default.homelab": kubeconfig, connected_marker_key("default", "homelab"): b"true"}
        encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
        self.objects.append(_object("Secret", KUBECONFIGS_SECRET, "argo", data=encoded))

    def remove(self, kind: str, name: str) -> None:
        self.objects.remove(self.the(kind, name))

    def answer(self, method: str, path: str, body: Any) -> tuple[int, Any]:
        url = urlsplit(path)
        if url.path in self.replies:
            return self.replies[url.path]
        if url.path.endswith("/subjectaccessreviews"):
            return 201, body | {"status": {"allowed": self._may(**body["spec"])}}
        if url.path in ("/apis/apps", "/apis/apiextensions.k8s.io", "/apis/admissionregistration.k8s.io"):
            return 200, {"apiVersion": "v1", "kind": "APIGroup", "versions": [{"version": "v1"}]}
        if "/rolloutpermits/" in url.path:
            return self._permit(method, path, body)
        found = STORED.fullmatch(url.path)
        if method != "GET" or found is None:
            return super().answer(method, EVERYWHERE.sub(r"\1/namespaces/default\2", path), body)
        return self._stored(parse_qs(url.query).get("labelSelector", [""])[0], **found.groupdict())

    def _permit(self, method: str, path: str, body: Any) -> tuple[int, Any]:
        """Answer a RolloutPermit request, emulating the `protect` option, which the simulator lacks.

        The response gets the exported permit's metadata, and the test write that probes the protection policy is
        rejected.
        """
        bound = any(_name(each).startswith(protection.binding_name("default", "")) for each in self.objects)
        if method == "PUT" and bound and body["status"].get("message") == protection.PROBE_MESSAGE:
            return status(422, f"denied request: {protection.PROBE_MESSAGE} rejected")
        code, answer = super().answer(method, path, body)
        for each in (each for each in self.objects if code == 200 and each["kind"] == "RolloutPermit"):
            if _name(each) == _name(answer):
                answer = answer | {"metadata": answer["metadata"] | each["metadata"]}
        return code, answer

    def _stored(
        self, selector: str, group: str | None, version: str, namespace: str | None, plural: str, name: str | None
    ) -> tuple[int, Any]:
        there = [each for each in self.objects if _plural(each) == plural and _in(each, namespace)]
        if name:
            return next(((200, each) for each in there if _name(each) == name), not_found(name))
        chosen = [each for each in there if _selected(each["metadata"].get("labels", {}), selector)]
        kind = next(kind for kind in KINDS if _plural({"kind": kind}) == plural)
        head = {"apiVersion": f"{group}/{version}" if group else version, "kind": f"{kind}List"}
        return 200, head | {"metadata": {"resourceVersion": "7"}, "items": chosen}

    def _may(self, user: str, groups: list[str], resourceAttributes: Document) -> bool:
        """Return whether the stored Roles and RoleBindings allow the request, as Kubernetes RBAC would decide."""
        asked = resourceAttributes
        here = [each for each in self.objects if each["metadata"].get("namespace") in (None, asked["namespace"])]
        bound = {
            each["roleRef"]["name"]
            for each in here
            if each["kind"] in ("RoleBinding", "ClusterRoleBinding")
            for who in each["subjects"]
            if user == f"system:serviceaccount:{who['namespace']}:{who['name']}"
        }
        return any(
            asked["verb"] in rule["verbs"]
            and asked["group"] in rule["apiGroups"]
            and "/".join(filter(None, (asked["resource"], asked.get("subresource")))) in rule["resources"]
            and asked.get("name") in rule.get("resourceNames", [asked.get("name")])
            for each in here
            if each["kind"] in ("Role", "ClusterRole") and _name(each) in bound
            for rule in each["rules"]
        )


KINDS = (
    *("Namespace", "ServiceAccount", "Secret", "ConfigMap", "Pod", "Deployment", "StatefulSet", "Node"),
    *("Workflow", "WorkflowTemplate", "Sensor", "EventSource", "EventBus"),
    *("PersistentVolume", "PersistentVolumeClaim", "ValidatingAdmissionPolicyBinding"),
)


def _name(item: Document) -> str:
    return str(item["metadata"]["name"])


def _plural(item: Document) -> str:
    return PLURALS.get(item["kind"], f"{item['kind'].lower()}s")


def _in(item: Document, namespace: str | None) -> bool:
    return namespace in (None, item["metadata"].get("namespace"))


def _selected(labels: dict[str, str], selector: str) -> bool:
    def matches(term: str) -> bool:
        key, _, value = term.partition("=")
        if key.endswith("!"):
            return labels.get(key.removesuffix("!")) != value
        return key in labels and value in ("", labels[key])

    return all(map(matches, filter(None, selector.split(","))))


def _exported(site: Site) -> list[Document]:
    """Return the orchestrator's exported objects, without the Cluster API ones, and with the Lua health checks in
    argocd-cm.
    """
    files = {str(path): list(yaml.load_all(text, yaml.CSafeLoader)) for path, text in render_overlay(site).items()}
    objects = [
        document
        for path, documents in files.items()
        for document in documents
        if re.search("/(argo-workflows|capi-rollout|argo-cd)/", path) and "metadata" in document
    ]
    for each in objects:
        each.update(READY if each["kind"] in ("Sensor", "EventSource") else {})
        if each["kind"] == "CronWorkflow":
            each["metadata"]["creationTimestamp"] = "2020-01-01T00:00:00Z"
    (settings,) = (each for each in objects if each["kind"] == "ConfigMap")
    settings["metadata"] |= {"namespace": "argocd", "labels": {"app.kubernetes.io/part-of": "argocd"}}
    return objects


def _object(kind: str, name: str, namespace: str | None = None, **content: Any) -> Document:
    group = {"Deployment": "apps/v1", "Workflow": "argoproj.io/v1alpha1", "EventBus": "argoproj.io/v1alpha1"}
    metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
    return {"apiVersion": group.get(kind, "v1"), "kind": kind, "metadata": metadata, **content}


def _programs() -> list[Document]:
    """Return the controller Deployments, with their upstream names and the test cluster's versions."""
    images = {
        "capi-controller-manager": "registry.k8s.io/cluster-api/cluster-api-controller:v1.14.2",
        "cacppt-controller-manager": "ghcr.io/siderolabs/cluster-api-control-plane-talos-controller:v0.5.13",
        "workflow-controller": "quay.io/argoproj/workflow-controller:v4.1.8",
        "controller-manager": "quay.io/argoproj/argo-events:v1.9.11",
    }
    args = {"capi-controller-manager": ["--sync-period=1m"]}
    accounts = {"capi-controller-manager": {"serviceAccountName": "capi-manager"}}
    return [
        _object(
            "Deployment",
            name,
            "programs",
            spec={
                "template": {
                    "spec": {
                        "containers": [{"name": "manager", "image": image, "args": args.get(name, [])}],
                        **accounts.get(name, {}),
                    }
                }
            },
            status={"readyReplicas": 1},
        )
        for name, image in images.items()
    ]


def _alive(site: Site, ours: list[Document]) -> list[Document]:
    """Return the namespaces, the EventBus, and the pods that Argo's controllers would create for
    the exported objects.
    """
    argo, events = site.argo.namespace, site.trigger_namespace
    template = next(each for each in ours if each["kind"] == "WorkflowTemplate")
    image = next(each["script"]["image"] for each in template["spec"]["templates"] if "script" in each)
    step = _object(
        "Pod",
        "capi-homelab-preflight",
        argo,
        spec={"nodeName": "rack-1", "containers": [{"name": "main", "image": image}]},
        status={"containerStatuses": [{"name": "main", "state": {"terminated": {"exitCode": 0}}}]},
    )
    parts = [_object("Pod", f"{part}-pod", events, **READY) for part in ("eventbus", "sensor", "eventsource")]
    for pod, name in zip(parts, ("default", "capi-rollout", "capi-rollout"), strict=True):
        pod["metadata"]["labels"] = {_name(pod).replace("-pod", "-name"): name}
    namespaces = [_object("Namespace", name) for name in {argo, events, *site.namespaces}]
    return [*namespaces, step, *parts, _object("EventBus", "default", events, **READY)]


def _run(simulation: Simulation) -> Document:
    """Return a succeeded Workflow for the current generation of the TalosControlPlane."""
    control_plane = simulation.control_plane
    name = triggered_workflow_name(control_plane.name, control_plane.uid, control_plane.generation)
    run = _object("Workflow", name, "argo", status={"phase": "Succeeded"})
    run["metadata"] |= {"labels": {"capi-rollout/cluster": "homelab"}, "creationTimestamp": "2026-01-01T00:00:00Z"}
    return run
