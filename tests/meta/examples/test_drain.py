"""Tests of the example hook that drains a Node, with the real Kubernetes client and a loopback API server."""

import json
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import pytest

from examples.hooks import drain as example
from tests.support.api.faulty import Faulty, Reply, Request, failure, reply
from tests.support.api.kubeconfigs import kubeconfig
from tests.support.api.tls import HERE, ca_file, context, serving
from tests.support.talos.pki import Authority
from workflows import run_hook

pytestmark = pytest.mark.thorough
Object = dict[str, Any]
ANNOTATION = "capi-rollout/cordoned-by"
INSTANCE = {"cnpg.io/cluster": "db", "cnpg.io/podRole": "instance", "cnpg.io/instanceName": "db-1"}
PRIMARY = INSTANCE | {"cnpg.io/instanceRole": "primary"}


class Cluster(Faulty):
    """Two Nodes and their pods. Time passes only while the hook sleeps, and evicted pods end then."""

    def __init__(self) -> None:
        super().__init__()
        self.nodes = {name: ready_node(name) for name in ("cp1", "cp2")}
        self.pods: dict[str, Object] = {}
        self.volumes: list[Object] = []
        self.refusals: dict[str, int] = {}
        """The HTTP status with which the eviction of a pod fails, by its name."""
        self.evicted: list[str] = []
        self.meanwhile: list[Callable[[], object]] = []
        """What happens during each of the hook's next pauses."""
        self.now = 0.0

    def add_pod(self, name: str, owner: str = "ReplicaSet", node: str = "cp1", **metadata: Any) -> Object:
        owners = [{"apiVersion": "v1", "kind": owner, "name": name, "uid": "1", "controller": True}] if owner else []
        identity = {"name": name, "namespace": "shop", "uid": f"{name}-{self.now}"}
        self.pods[name] = {
            "metadata": identity | {"labels": {}, "ownerReferences": owners} | metadata,
            "spec": {"nodeName": node, "containers": []},
            "status": {"phase": "Running"},
        }
        return self.pods[name]

    def cordoned(self) -> list[str]:
        return [name for name, node in self.nodes.items() if node["spec"].get("unschedulable")]

    def sleep(self, seconds: float) -> None:
        self.now += seconds
        for name, pod in list(self.pods.items()):
            if "deletionTimestamp" in pod["metadata"] and "finalizers" not in pod["metadata"]:
                del self.pods[name]
        if self.meanwhile:
            self.meanwhile.pop(0)()

    def _answer(self, request: Request) -> Reply:
        url = urlsplit(request.path)
        match request.method, url.path.removeprefix("/api/v1/").split("/"):
            case "GET", ["nodes"]:
                return reply(200, {"items": list(self.nodes.values())})
            case "GET", ["persistentvolumes"]:
                return reply(200, {"items": self.volumes})
            case "GET", ["pods"]:
                return reply(200, {"items": [pod for pod in self.pods.values() if is_selected(pod, url.query)]})
            case "PATCH", ["nodes", name]:
                return self._patch(self.nodes[name], json.loads(request.body))
            case "POST", ["namespaces", _, "pods", name, "eviction"]:
                return self._evict(name, json.loads(request.body))
        return failure(403, "the hook's workloadRules do not allow this")

    def _patch(self, node: Object, patch: Object) -> Reply:
        annotations = node["metadata"]["annotations"] | patch["metadata"]["annotations"]
        node["metadata"]["annotations"] = {key: value for key, value in annotations.items() if value is not None}
        node["spec"] |= patch["spec"]
        return reply(200, node)

    def _evict(self, name: str, eviction: Object) -> Reply:
        metadata = self.pods[name]["metadata"]
        if eviction["deleteOptions"]["preconditions"]["uid"] != metadata["uid"]:
            return failure(409, "the UID differs")
        if name in self.refusals:
            return failure(self.refusals[name], "refused")
        self.evicted.append(name)
        metadata["deletionTimestamp"] = "2026-01-01T00:00:00Z"
        return reply(201, {})


def ready_node(name: str) -> Object:
    status = {"conditions": [{"type": "Ready", "status": "True"}]}
    return {"metadata": {"name": name, "annotations": {}}, "spec": {}, "status": status}


def is_selected(pod: Object, query: str) -> bool:
    fields = {"spec.nodeName": pod["spec"]["nodeName"], "metadata.namespace": pod["metadata"]["namespace"]}
    values = fields | pod["metadata"]["labels"]
    for _, selector in parse_qsl(query):
        for term in selector.split(","):
            key, value = term.split("=")
            is_equal = values.get(key.removesuffix("!")) == value
            if is_equal == key.endswith("!"):
                return False
    return True


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    server = Cluster()
    path = kubeconfig(tmp_path / "kubeconfig", server.url)
    monkeypatch.setattr("kubernetes.config.kube_config.KUBE_CONFIG_DEFAULT_LOCATION", str(path))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    handler = signal.getsignal(signal.SIGTERM)
    yield server
    signal.signal(signal.SIGTERM, handler)
    server.close()


def drain(cluster: Cluster, node: str = "cp1", **settings: str) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "sleep", cluster.sleep)
        patch.setattr(time, "monotonic", lambda: cluster.now)
        example.drain.wrapped_function(node, "run-1", seconds="12", **settings)


def test_applications_have_left_the_cordoned_node_when_the_hook_ends(cluster: Cluster) -> None:
    cluster.add_pod("web")
    cluster.add_pod("queue-0", "StatefulSet")
    cluster.add_pod("elsewhere", node="cp2")
    drain(cluster)
    assert list(cluster.pods) == ["elsewhere"]
    assert cluster.cordoned() == ["cp1"]


def test_pods_that_cannot_or_must_not_move_stay(cluster: Cluster) -> None:
    cluster.add_pod("agent", "DaemonSet")
    cluster.add_pod("static", "Node")
    cluster.add_pod("bare", "")
    cluster.add_pod("hook", "Workflow", labels={"workflows.argoproj.io/workflow": "run-1"})
    cluster.add_pod("osd", labels={"ceph_daemon_type": "osd"})
    cluster.add_pod("db-1", "Cluster", labels=INSTANCE)
    cluster.add_pod("excluded", labels={"cluster.x-k8s.io/drain": "skip"})
    cluster.add_pod("minio", namespace="minio")
    cluster.add_pod("done", "Job")["status"]["phase"] = "Succeeded"
    drain(cluster, keep_namespaces="vault, minio")
    assert cluster.evicted == []


def test_only_a_local_volume_keeps_its_pod(cluster: Cluster) -> None:
    sources = {"local": {"nodeAffinity": {}}, "host": {"hostPath": {"path": "/data"}}, "network": {}}
    for name, source in sources.items():
        cluster.add_pod(name)["spec"]["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]
        cluster.volumes.append({"spec": source | {"claimRef": {"namespace": "shop", "name": name}}})
    drain(cluster)
    assert cluster.evicted == ["network"]


def test_eviction_is_repeated_until_the_disruption_budget_allows_it(cluster: Cluster) -> None:
    cluster.add_pod("guarded")
    cluster.add_pod("web")
    cluster.refusals["guarded"] = 429
    cluster.meanwhile = [cluster.refusals.clear]
    drain(cluster)
    assert cluster.evicted == ["web", "guarded"]


@pytest.mark.parametrize(("status", "cause"), [(429, "PodDisruptionBudget"), (500, "500 .*refused")])
def test_lasting_refusal_fails_the_hook_and_uncordons(cluster: Cluster, status: int, cause: str) -> None:
    cluster.add_pod("web")
    cluster.refusals["web"] = status
    with pytest.raises(SystemExit, match=f"Node cp1 is not drained after 12 s: shop/web .*{cause}"):
        drain(cluster)
    assert list(cluster.pods) == ["web"]
    assert cluster.cordoned() == []


def test_pods_that_never_end_time_out(cluster: Cluster) -> None:
    cluster.add_pod("web", finalizers=["example.org/stuck"])
    cluster.add_pod("backup", "Job", labels={"cluster.x-k8s.io/drain": "wait-completed"})
    with pytest.raises(SystemExit, match="shop/web is still terminating; shop/backup has not completed"):
        drain(cluster)
    assert cluster.evicted == ["web"]
    assert cluster.cordoned() == []


def test_stop_in_the_middle_uncordons_and_the_next_run_finishes(cluster: Cluster) -> None:
    cluster.add_pod("web")
    cluster.add_pod("guarded")
    cluster.refusals["guarded"] = 429
    cluster.meanwhile = [lambda: signal.raise_signal(signal.SIGTERM), cluster.refusals.clear]
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # a hook without a handler must not end pytest
    with pytest.raises(SystemExit, match="was stopped"):
        drain(cluster)
    assert cluster.cordoned() == []
    drain(cluster)
    assert cluster.pods == {}


def test_cordon_of_somebody_else_is_never_lifted(cluster: Cluster) -> None:
    cluster.nodes["cp1"]["spec"]["unschedulable"] = True
    cluster.add_pod("web", finalizers=["example.org/stuck"])
    with pytest.raises(SystemExit):
        drain(cluster)
    drain(cluster, "cp2")
    example.uncordon.wrapped_function()
    assert cluster.evicted == ["web"]
    assert cluster.cordoned() == ["cp1"]


def test_repeat_keeps_the_cordon_and_another_drain_lifts_it(cluster: Cluster) -> None:
    drain(cluster)
    drain(cluster)
    assert cluster.cordoned() == ["cp1"]
    drain(cluster, "cp2")
    assert cluster.cordoned() == ["cp2"]
    assert cluster.nodes["cp1"]["metadata"]["annotations"] == {}


@pytest.mark.parametrize("node", ["cp1", "deleted", ""])
def test_machine_without_a_ready_node_is_not_drained(cluster: Cluster, node: str) -> None:
    cluster.nodes["cp1"]["status"]["conditions"][0]["status"] = "Unknown"
    cluster.add_pod("web")
    drain(cluster, node)
    assert cluster.evicted == cluster.cordoned() == []


def test_pod_that_tolerates_the_cordon_is_evicted_once(cluster: Cluster) -> None:
    cluster.add_pod("web")
    cluster.meanwhile = [lambda: cluster.add_pod("web")]
    drain(cluster)
    assert cluster.evicted == ["web"]


def test_nothing_is_evicted_until_the_primary_has_moved(cluster: Cluster) -> None:
    cluster.add_pod("operator")
    cluster.add_pod("db-1", "Cluster", labels=PRIMARY)
    cluster.add_pod("db-2", "Cluster", "cp2", labels=INSTANCE)
    with pytest.raises(SystemExit, match="shop/db-1 is still a primary"):
        drain(cluster)
    assert cluster.evicted == []
    cluster.meanwhile = [lambda: cluster.add_pod("db-1", "Cluster", labels=INSTANCE)]
    drain(cluster)
    assert cluster.evicted == ["operator"]


def test_primary_without_a_replica_is_not_awaited(cluster: Cluster) -> None:
    cluster.add_pod("db-1", "Cluster", labels=PRIMARY)
    cluster.add_pod("db-2", "Cluster", "cp2", labels=INSTANCE, namespace="staging")
    drain(cluster)
    assert cluster.now == 0


def test_exported_programs_cordon_and_uncordon(cluster: Cluster, tmp_path: Path) -> None:
    site = Path(example.__file__).parents[1] / "homelab/rollout.yaml"
    env = {"KUBECONFIG": str(tmp_path / "kubeconfig")}
    before = run_hook(site, "beforeMachine", example.drain, {"node": "cp1", "run": "run-1"}, env=env)
    assert before, before.log
    assert cluster.nodes["cp1"]["metadata"]["annotations"] == {ANNOTATION: "run-1"}
    assert run_hook(site, "afterRollout", example.uncordon, env=env)
    assert cluster.cordoned() == []


@pytest.mark.parametrize("is_trusted", [True, False])
def test_hook_accepts_a_trusted_ca_without_key_usage(is_trusted: bool, tmp_path: Path) -> None:
    authority = Authority()
    with serving(context(authority.machine(HERE))) as server:
        server.script = [reply(200, {"items": []})]
        path = kubeconfig(tmp_path / "kubeconfig", server.url)
        config = json.loads(path.read_text())
        trusted = ca_file(tmp_path, authority if is_trusted else Authority())
        config["clusters"][0]["cluster"]["certificate-authority"] = str(trusted)
        path.write_text(json.dumps(config))
        site = Path(example.__file__).parents[1] / "homelab/rollout.yaml"
        done = run_hook(site, "afterRollout", example.uncordon, env={"KUBECONFIG": str(path)})
    assert (bool(done), "VERIFY_FAILED" in done.log) == (is_trusted, not is_trusted)
