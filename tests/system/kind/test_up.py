"""`scripts/cluster up --provider kind` completes the cluster from any starting state, or reports the problem."""

import fcntl

import pytest

from ci.cluster import lifecycle
from ci.cluster.kind import cluster, docker, pulled
from ci.cluster.settings import ClusterError, pins
from tests.system.kind.conftest import ARGO, Machine

FLAGS = ("--node-ready", "15s")


def test_cluster_up_command_runs_the_install_steps_in_order_when_no_kind_cluster_exists(machine: Machine) -> None:
    cluster.up("capi", FLAGS)
    order = ["kind create cluster", "kubectl apply", "docker build", "clusterctl init", "kubectl wait deployments"]
    firsts = [next(n for n, line in enumerate(machine.called) if line.startswith(begin)) for begin in order]
    assert firsts == sorted(firsts)


def test_running_the_cluster_up_command_a_second_time_creates_and_downloads_nothing(machine: Machine) -> None:
    cluster.up("capi", FLAGS)
    machine.called.clear()
    cluster.up("capi", FLAGS)
    assert not any(machine.did(begin) for begin in ("kind create", "docker rm", "docker start", "clusterctl"))
    assert [line for line in machine.called if "install.yaml" in line] == []


def test_up_deletes_and_recreates_a_half_created_kind_node(machine: Machine) -> None:
    machine.node = "running"
    cluster.up("api", FLAGS)
    assert machine.called.index("docker rm --force --volumes capi-rollout-control-plane") < next(
        n for n, line in enumerate(machine.called) if line.startswith("kind create")
    )


def test_up_restarts_a_stopped_kind_node_instead_of_creating_a_new_cluster(machine: Machine) -> None:
    cluster.up("api", FLAGS)
    machine.node = "exited"
    machine.called.clear()
    cluster.up("api", FLAGS)
    assert machine.did("docker start capi-rollout-control-plane")
    assert not machine.did("kind create")


def test_cluster_up_command_restarts_the_deployments_if_the_kind_node_was_stopped(machine: Machine) -> None:
    cluster.up("argo", FLAGS)
    machine.node = "exited"
    cluster.up("argo", FLAGS)
    assert [line.split()[4] for line in machine.called if " rollout " in line] == ["restart", "status"]


def test_up_fails_with_hint_when_node_never_becomes_ready(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster, "PATIENCE", 0)
    machine.refused["kubectl wait nodes"] = "timed out"
    with pytest.raises(ClusterError, match=r"not Ready.*timed out.*next: scripts/cluster down"):
        cluster.up("api", FLAGS)


@pytest.mark.parametrize(
    ("version", "words"),
    [("", "control-plane-talos is missing"), ("v0.0.1", "control-plane-talos is v0.0.1, not ")],
)
def test_cluster_up_script_fails_if_a_provider_is_missing_or_not_at_the_pinned_version(
    machine: Machine, version: str, words: str
) -> None:
    cluster.up("capi", FLAGS)
    del machine.deployments["control-plane-talos"]
    machine.deployments |= {"control-plane-talos": version} if version else {}
    with pytest.raises(ClusterError, match=rf"{words}.*next: scripts/cluster down"):
        cluster.up("capi", FLAGS)


@pytest.mark.parametrize("running", [{ARGO[0]: pins()["ARGO_WF_VERSION"]}, dict.fromkeys(ARGO, "v3.0.0")])
def test_partial_or_outdated_argo_install_is_reapplied(machine: Machine, running: dict[str, str]) -> None:
    machine.deployments |= running
    cluster.up("argo", FLAGS)
    assert any("install.yaml" in line for line in machine.called)


def test_environment_overrides_node_image_argo_manifest_and_clusterctl_config(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KIND_NODE_IMAGE", "localhost/node:1")
    monkeypatch.setenv("ARGO_MANIFEST", "mirror/install.yaml")
    monkeypatch.setenv("CLUSTERCTL_CONFIG", "mirror/clusterctl.yaml")
    cluster.up("capi", FLAGS)
    assert any("--image localhost/node:1 " in line for line in machine.called)
    assert any(line.endswith("-f mirror/install.yaml") for line in machine.called)
    assert machine.did("clusterctl init --wait-providers --config mirror/clusterctl.yaml ")


def test_clusterctl_init_is_called_with_the_pinned_version_of_each_provider() -> None:
    words = pulled.init(dict.fromkeys(pulled.PROVIDERS, "v1"), config="")
    pairs = set(zip(words[3::2], words[4::2], strict=True))
    assert pairs == {
        ("--core", "cluster-api:v1"),
        ("--bootstrap", "kubeadm:v1"),
        ("--control-plane", "kubeadm:v1"),
        ("--infrastructure", "docker:v1"),
        ("--bootstrap", "talos:v1"),
        ("--control-plane", "talos:v1"),
    }


def test_cluster_up_passes_its_flags_to_the_deployment_of_the_fake_talos_provider(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    applied: list[str] = []
    monkeypatch.setattr("ci.cluster.kube.apply", lambda manifest, *_: applied.append(manifest))
    cluster.up("capi", FLAGS)
    assert '"--node-ready", "15s"]' in applied[-1]
    assert "localhost/talos-lab:0123" in applied[-1]


def test_clusterctl_runs_with_cluster_topology_enabled(machine: Machine) -> None:
    pulled.cluster_api()
    assert machine.variables["CLUSTER_TOPOLOGY"] == "true"


def test_up_holds_exclusive_lock_while_creating_node(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:

    def locked(image: str, config: object) -> None:
        with lifecycle.LOCK.open("w") as lock, pytest.raises(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        made.append(image)

    made: list[str] = []
    monkeypatch.setattr(docker, "create", locked)
    cluster.up("api", FLAGS)
    assert len(made) == 1
