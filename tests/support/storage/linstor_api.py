"""The LINSTOR stand-in over HTTP, on loopback."""

import ssl
from collections.abc import Iterable, Mapping
from typing import Any
from urllib.parse import unquote, urlsplit

from guards.kube.api.client import Client
from guards.kube.api.endpoint import Connection, Endpoint
from guards.kube.api.exchange import Limits
from guards.shared.argo.hooks import HOOK_INPUTS, Phase
from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.shared.workload_access import AccessRule
from guards.storage.profile import STEP_READ_GRANTS, load_storage_profile
from guards.storage.sequence import StepSequence
from guards.storage.steps import StepContext, load_storage_system
from tests.support.cli.fakeapi import FakeApi, not_found, status
from tests.support.storage.grants import is_granted
from tests.support.storage.linstor import NAMESPACE, Json, Linstor
from tests.support.storage.linstor_metrics import metrics

WIPED = StorageEntry(StorageKind.LINSTOR, Disks.WIPED, NAMESPACE)
KEPT = StorageEntry(StorageKind.LINSTOR, Disks.KEPT, NAMESPACE)
PROXY = f"/api/v1/namespaces/{NAMESPACE}/services/linstor-controller:3370/proxy"


class LinstorApi(FakeApi):
    """LINSTOR's controller under `/v1`, and a workload cluster's API server that proxies to it.

    Behind a real API server, only the first is used. The second allows only what the entry's profile asks for.
    """

    def __init__(self, linstor: Linstor, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(tls)
        self.linstor = linstor
        self.grants: Iterable[AccessRule] = (*load_storage_profile(WIPED).read_access_rules, *STEP_READ_GRANTS)
        no_pods = {"apiVersion": "v1", "kind": "PodList", "metadata": {"resourceVersion": "1"}, "items": []}
        self.replies["GET", "/api/v1/pods"] = 200, no_pods  # so a run has nothing to drain

    def client(self) -> Client:
        """Return a client for the API server, if that has no TLS. The caller closes it."""
        endpoint = Endpoint(self.url)
        return Client(Connection("workload", "", lambda: endpoint), Limits(max_attempts=1))

    def answer(self, method: str, path: str, body: Any) -> tuple[int, Any]:
        self.requests.append((method, path, body))
        bare = unquote(urlsplit(path).path)
        if (method, bare) in self.replies:
            return self.replies[method, bare]
        if bare.endswith("/selfsubjectaccessreviews"):
            return 201, body | {"status": {"allowed": self._review(body["spec"]["resourceAttributes"])}}
        if method != "GET":
            return status(405, "the stand-in only reads")
        if bare.startswith(("/v1/", "/metrics")):
            return self._controller(bare)
        if bare.startswith(PROXY):
            if not self._may("get", "", "services/proxy", NAMESPACE, "linstor-controller:3370"):
                return status(403, "services/proxy is forbidden")
            return self._controller(bare.removeprefix(PROXY))
        return self._objects(bare)

    def _controller(self, path: str) -> tuple[int, Any]:
        if path == "/metrics":
            return 200, metrics(self.linstor)
        if "clientSecretName" in self.linstor.cluster_ref:
            return 302, ""
        return self.linstor.get(path)

    def _objects(self, path: str) -> tuple[int, Any]:
        contents, snapshots = self.linstor.snapshot_contents, "snapshot.storage.k8s.io"
        has_snapshots = path == f"/apis/{snapshots}" and contents is not None
        if has_snapshots or path in ("/apis/piraeus.io", "/apis/storage.k8s.io"):
            return 200, {"apiVersion": "v1", "kind": "APIGroup", "versions": [{"version": "v1"}]}
        lists = {
            "/api/v1/nodes": ("", "Node", self.linstor.kubernetes_nodes),
            "/api/v1/persistentvolumes": ("", "PersistentVolume", self.linstor.persistent_volumes),
            "/apis/piraeus.io/v1/linstorsatellites": ("piraeus.io", "LinstorSatellite", self.linstor.satellites),
            "/apis/piraeus.io/v1/linstorclusters": ("piraeus.io", "LinstorCluster", self.linstor.clusters),
            "/apis/storage.k8s.io/v1/storageclasses": ("storage.k8s.io", "StorageClass", self.linstor.storage_classes),
            f"/apis/{snapshots}/v1/volumesnapshotcontents": (snapshots, "VolumeSnapshotContent", lambda: contents),
        }
        parent, _, name = path.rpartition("/")
        if path not in lists and parent not in lists:
            return not_found(name)
        group, kind, objects = lists.get(path) or lists[parent]
        verb, resource = ("list", name) if path in lists else ("get", parent.rpartition("/")[2])
        if not self._may(verb, group, resource):
            return status(403, f"{kind} is forbidden")
        items = [_stored(item) for item in objects()]
        if path in lists:
            head = {"apiVersion": f"{group}/v1".lstrip("/"), "kind": f"{kind}List"}
            return 200, head | {"metadata": {"resourceVersion": "1"}, "items": items}
        return next(((200, item) for item in items if item["metadata"]["name"] == name), not_found(name))

    def _review(self, asked: Json) -> bool:
        resource = "/".join(filter(None, (asked["resource"], asked.get("subresource"))))
        return self._may(asked["verb"], asked["group"], resource, asked["namespace"], asked.get("name", ""))

    def _may(self, verb: str, group: str, resource: str, namespace: str = "", name: str = "") -> bool:
        return is_granted(self.grants, verb, group, resource, ("", namespace), name)


def run_step(client: Client, entry: StorageEntry, phase: Phase, values: Mapping[str, str]) -> str:
    """Run the real storage step without any patience, and return its result. Raises Refused."""

    def never(*_: object) -> Any:
        raise AssertionError("the step waits, or asks for the client that may write")

    call = StepContext(entry, dict.fromkeys(HOOK_INPUTS, "") | dict(values), client, never, never, print)
    return StepSequence(phase, call, load_storage_system(entry), load_storage_profile(entry), lambda: 0).run(0)


def _stored(item: Json) -> Json:
    return item | {"metadata": item["metadata"] | {"uid": f"uid-{item['metadata']['name']}", "resourceVersion": "1"}}
