"""Test helpers that create a namespace with the gate's admission policy and with inert Machines.

The Machines' Cluster does not exist, so no controller changes them.
"""

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from uuid import uuid4

from kubernetes import config
from kubernetes.client import ApiException
from kubernetes.dynamic import DynamicClient

from guards.kube.access import pluralize_kind
from tests.support.admission.case import DESIRED, REVISION
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.management import SITE, Management, wait_for
from workflows.manifests import rbac
from workflows.manifests.admission import objects
from workflows.manifests.admission.deletion import ALLOW_DELETION_ANNOTATION
from workflows.site import Site, load

GROUP, GATE_LABEL = "capi-rollout.github.io", "capi-rollout/gate"


@dataclass(frozen=True)
class Answer:
    code: int
    body: Object

    @property
    def message(self) -> str:
        return str(self.body.get("message", ""))


class Gate:
    """The gate's admission policy in a test namespace, with clusters `a` and `b` in enforce mode and `watched` in watch
    mode.

    A non-default API `group` creates a private copy of the RolloutPermit CRD. `provider` is the `controlPlaneProvider`
    of `a` and `watched`. `exempt` is the `exempt` setting of `a`. `keys` holds further config keys, by cluster name.
    """

    def __init__(
        self, management: Management, group: str, provider: str = "talos", exempt: Object | None = None, **keys: Object
    ) -> None:
        self._client = DynamicClient(config.new_client_from_config(str(management.kubeconfig)))
        self.group, self.namespace = group, f"policy-{uuid4().hex[:8]}"
        document = load(SITE).model_dump(by_alias=True) | {"controlPlaneProvider": None}
        base = {"namespace": self.namespace, "infrastructure": document["clusters"][0]["infrastructure"]}
        clusters = [base | {"name": name, "enforce": name != "watched"} for name in ("a", "b", "watched")]
        clusters = [each | keys.get(each["name"], {}) for each in clusters]
        for cluster, named in zip(clusters, (provider, "talos", provider), strict=True):
            cluster["controlPlaneProvider"] = named or None
        clusters[0]["exempt"] = exempt or {}
        self.site = Site.model_validate(document | {"argo": {"namespace": self.namespace}, "clusters": clusters})
        exported = json.loads(json.dumps(objects.build_gate_files(self.site)).replace(GROUP, group))
        (self.crd,), self.permits, (self.policy, *others) = exported.values()
        self.bindings, self.protection = others[:2], others[2:]

    def send(self, method: str, path: str, body: Object | None = None, user: str = "", **options: object) -> Answer:
        """Send one request; a PATCH is a merge patch."""
        options = {
            "content_type": "application/merge-patch+json" if method == "PATCH" else "application/json",
            "header_params": {"Impersonate-User": user} if user else {},
        } | options
        try:
            response = self._client.request(method, path, body=body, serialize=False, **options)
        except ApiException as error:
            text = error.body.decode() if isinstance(error.body, bytes) else error.body
            return Answer(error.status, json.loads(text) if text.startswith("{") else {"message": text})
        return Answer(response.status, response.json())

    def must(self, method: str, path: str, body: Object | None = None, **options: object) -> Object:
        answer = self.send(method, path, body, **options)
        assert answer.code < 300, answer.message
        return answer.body

    def apply(self, *manifests: Object) -> None:
        options = {"content_type": "application/apply-patch+yaml", "field_manager": "kubectl", "force_conflicts": True}
        for each in manifests:
            self.must("PATCH", path_of(each), each, query_params=[("fieldValidation", "Strict")], **options)

    def capi(self, target: str, version: str = "v1beta2") -> str:
        return f"/apis/cluster.x-k8s.io/{version}/namespaces/{self.namespace}/{target}"

    def attempt(self, target: str, change: Object, version: str = "v1beta2") -> Answer:
        """Patch a Cluster API object in a dry run."""
        return self.send("PATCH", self.capi(target, version), change, dry_run="All")

    @property
    def status_path(self) -> str:
        return f"{path_of(self.permits[0])}/status"

    def probe(self) -> Answer:
        return self.send("PATCH", self.status_path, {"status": {"probe": True}}, dry_run="All")

    def set_status(self, status: Object, user: str = "") -> None:
        """Replace the status of cluster `a`'s RolloutPermit, and wait until the admission policy
        sees the new version.
        """
        current = self.must("GET", path_of(self.permits[0]), user=user)
        version = self.must("PUT", self.status_path, current | {"status": status}, user=user)["metadata"]
        expected = f"capi-rollout gate is live at resourceVersion {version['resourceVersion']}."
        until(self.probe, expected)

    def delete_protected(self, manifest: Object) -> None:
        """Delete an object that `protect` may keep, if it exists."""
        if uid := self.send("GET", path_of(manifest)).body.get("metadata", {}).get("uid"):
            self.must("PATCH", path_of(manifest), {"metadata": {"annotations": {ALLOW_DELETION_ANNOTATION: uid}}})
            self.must("DELETE", path_of(manifest))

    def label(self, value: str | None) -> None:
        self.must("PATCH", f"/api/v1/namespaces/{self.namespace}", {"metadata": {"labels": {GATE_LABEL: value}}})

    def create(self, kind: str, name: str, cluster: str = "a", owned: bool = True, **metadata: object) -> None:
        self.apply(self.manifest(kind, name, cluster, owned, **metadata))

    def manifest(self, kind: str, name: str, cluster: str = "a", owned: bool = True, **metadata: object) -> Object:
        """Return a Machine of pool `cp`, or a MachineSet of pool `workers` with 3 of 3 desired replicas."""
        labels = {"cluster.x-k8s.io/cluster-name": cluster}
        spec: Object = {
            "clusterName": cluster,
            "bootstrap": {"dataSecretName": "none"},
            "infrastructureRef": {"apiGroup": "infrastructure.cluster.x-k8s.io", "kind": "DevMachine", "name": "none"},
        }
        owner = "TalosControlPlane", "cp"
        if kind == "MachineSet":
            template = {"metadata": {"labels": labels}, "spec": spec}
            spec = {"clusterName": cluster, "replicas": 3, "selector": {"matchLabels": labels}, "template": template}
            owner = "MachineDeployment", "workers"
            metadata |= {"annotations": {DESIRED: "3", REVISION: "1"}}
        owners = owned_by(*owner) if owned else owned_by("Cluster", cluster)
        head = {"name": name, "namespace": self.namespace, "labels": labels, "ownerReferences": owners, **metadata}
        return {"apiVersion": "cluster.x-k8s.io/v1beta2", "kind": kind, "metadata": head, "spec": spec}

    def install(self) -> None:
        self.apply(self.crd)
        collection = path_of(self.permits[0]).rpartition("/")[0]
        wait_for("the CRD", lambda: self.send("GET", collection).code == 200, 30, 0.1)
        self.apply(
            *self.permits, self.policy, *self.protection, *reversed(self.bindings), *rbac.build_manifests(self.site)
        )
        until(self.probe, "gate is live")

    def remove(self) -> None:
        self.send("PATCH", f"/api/v1/namespaces/{self.namespace}", {"metadata": {"labels": {GATE_LABEL: "disabled"}}})
        until(lambda: self.send("DELETE", self.capi("machinesets"), {"dryRun": ["All"]}), 200)
        for each in (*self.protection, *self.bindings, self.policy):
            self.send("DELETE", path_of(each))
        if self.group != GROUP:
            self.delete_protected(self.crd)
        for plural in ("machines", "machinesets"):
            for each in self.must("DELETE", self.capi(plural))["items"]:
                self._finalize(path_of(each))
        self.send("DELETE", f"/api/v1/namespaces/{self.namespace}")

    def _finalize(self, path: str) -> None:
        wait_for(path, lambda: self.send("PATCH", path, {"metadata": {"finalizers": None}}).code == 404, 30, 0.05)


def owned_by(kind: str, name: str) -> list[Object]:
    """Return ownerReferences whose API group the garbage collector cannot resolve, so that it keeps the object."""
    return [{"apiVersion": "test.invalid/v1", "kind": kind, "name": name, "uid": str(uuid4())}]


def path_of(manifest: Object) -> str:
    head, api = manifest["metadata"], manifest["apiVersion"]
    plural = pluralize_kind(manifest["kind"])
    namespace = f"/namespaces/{head['namespace']}" if "namespace" in head else ""
    return f"/{'api' if api == 'v1' else 'apis'}/{api}{namespace}/{plural}/{head['name']}"


def until(request: Callable[[], Answer], expected: int | str) -> None:
    """Repeat a request until it has this status code, or this text in its message: admission works from caches."""

    def answered() -> bool:
        answer = request()
        return answer.code == expected if isinstance(expected, int) else expected in answer.message

    try:
        wait_for(repr(expected), answered, 45, 0.1)
    except AssertionError as error:
        raise AssertionError(f"expected {expected!r}, got {request()}") from error


@contextmanager
def gated(
    management: Management, group: str = GROUP, provider: str = "talos", exempt: Object | None = None, **keys: Object
) -> Iterator[Gate]:
    """Install the gate in a new namespace and yield it once it is active.

    Each configured cluster gets one Machine and one MachineSet, both named after the cluster.
    """
    gate = Gate(management, group, provider, exempt, **keys)
    gate.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": gate.namespace}})
    try:
        gate.install()
        for cluster in gate.site.clusters:
            gate.create("Machine", cluster.name, cluster.name)
            gate.create("MachineSet", cluster.name, cluster.name)
        yield gate
    finally:
        gate.remove()
