"""Each scripts/cluster subcommand detects which cluster is running and explains unsupported requests."""

import sys

import pytest

from ci.cluster import __main__ as program
from ci.cluster import pods
from ci.cluster.kind import cluster, docker
from ci.cluster.settings import ROOT
from tests.system.kind.conftest import Machine
from workflows.site import load


@pytest.fixture
def on_kind(machine: Machine) -> Machine:
    cluster.up("argo", ())
    machine.called.clear()
    return machine


class Shell:
    """A callable that runs `scripts/cluster` with the given arguments and returns its exit code and output."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, printed: pytest.CaptureFixture[str]) -> None:
        self.monkeypatch, self.printed = monkeypatch, printed

    def __call__(self, words: str) -> tuple[int, str]:
        self.printed.readouterr()
        self.monkeypatch.setattr(sys, "argv", ["scripts/cluster", *words.split()])
        code = program.main()
        said = self.printed.readouterr()
        return code, said.out or said.err


@pytest.fixture
def shell(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Shell:
    return Shell(monkeypatch, capsys)


def test_cluster_status_command_prints_a_line_for_the_kind_node_and_for_each_deployment(
    on_kind: Machine, shell: Shell
) -> None:
    code, said = shell("status")
    assert (code, [line.split() for line in said.splitlines()]) == (
        0,
        [
            ["capi-rollout-control-plane", "running"],
            ["somewhere/workflow-controller", "1/1"],
            ["somewhere/argo-server", "1/1"],
        ],
    )


def test_status_command_fails_if_a_deployment_in_the_kind_cluster_has_no_available_pods(
    on_kind: Machine, shell: Shell
) -> None:
    on_kind.available = 0
    code, said = shell("status")
    assert (code, said.count("0/1")) == (1, 2)


@pytest.mark.parametrize(("node", "seen"), [("exited", "exited"), ("", "missing")])
def test_cluster_status_command_fails_with_a_hint_when_the_kind_node_is_stopped_or_missing(
    on_kind: Machine, shell: Shell, node: str, seen: str
) -> None:
    on_kind.node = node
    code, said = shell("status")
    assert code == 1
    assert f"{seen}; next: scripts/cluster up --provider kind" in said


def test_kind_cluster_without_a_kubeconfig_is_reported_as_half_created(on_kind: Machine, shell: Shell) -> None:
    on_kind.kubeconfig.unlink()
    assert "half-made" in shell("status")[1]
    assert shell("env")[0] == 1


def test_env_prints_kind_kubeconfig(on_kind: Machine, shell: Shell) -> None:
    code, said = shell("env")
    assert code == 0
    assert f'KUBECONFIG="{on_kind.kubeconfig}"' in said


@pytest.mark.parametrize("words", ["lab kubeadm x", "delete-lab x"])
def test_commands_that_create_or_delete_a_test_cluster_use_the_kind_kubeconfig(
    on_kind: Machine, shell: Shell, words: str
) -> None:
    assert shell(words)[0] == 0
    assert on_kind.variables["KUBECONFIG"] == str(on_kind.kubeconfig)


def test_image_command_loads_the_image_into_kind_under_the_name_in_the_example_config(
    on_kind: Machine, shell: Shell
) -> None:
    reference = load(ROOT / "ci/cluster/site/rollout.yaml").image.reference
    assert shell("image") == (0, f"{reference}\n")
    assert on_kind.did(f"kind load docker-image {reference} ")


def test_talos_lab_command_redeploys_the_fake_talos_provider_with_new_flags(on_kind: Machine, shell: Shell) -> None:
    assert shell("talos-lab --node-ready 15s")[0] == 0
    assert on_kind.did("kubectl -n talos-lab rollout status")


def test_down_with_purge_deletes_the_kind_cluster_and_its_state_folder(on_kind: Machine, shell: Shell) -> None:
    assert shell("down --purge")[0] == 0
    assert on_kind.node == ""
    assert not on_kind.folder.exists()


def test_down_command_succeeds_if_the_kind_node_was_already_removed(on_kind: Machine, shell: Shell) -> None:
    on_kind.node = ""
    assert shell("down")[0] == 0
    assert not on_kind.did("docker rm")


REFUSALS = {
    "record talos": "record needs the cluster of processes, and kind runs; next: scripts/cluster down",
    "up api": "one cluster per machine, and it runs on kind; next: scripts/cluster down",
    "up events --provider kind": "level events is not made with kind; next: leave out --provider",
}


@pytest.mark.parametrize("words", REFUSALS)
def test_cluster_script_refuses_subcommands_that_do_not_work_on_a_kind_cluster(
    on_kind: Machine, shell: Shell, words: str
) -> None:
    code, said = shell(words)
    assert code == 1
    assert REFUSALS[words] in said


def test_starting_a_kind_cluster_is_refused_while_a_test_cluster_runs_as_local_processes(
    machine: Machine, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster, "records", lambda: ["etcd"])
    assert "it runs as processes; next: scripts/cluster down" in shell("up api --provider kind")[1]
    assert not machine.folder.exists()


@pytest.mark.parametrize("words", ["up api --provider kind", "down", "status"])
def test_unreachable_docker_daemon_is_reported_with_reason(on_kind: Machine, shell: Shell, words: str) -> None:
    on_kind.refused["docker version"] = "Cannot connect to the Docker daemon"
    code, said = shell(words)
    assert code == 1
    assert "Cannot connect to the Docker daemon" in said
    assert "next: " in said


def test_up_command_lists_the_missing_programs_before_it_creates_anything(
    machine: Machine, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ci.cluster.kind.docker.shutil.which", lambda *_, **__: None)
    assert "not on PATH: docker, kind, kubectl, clusterctl, go; next: install" in shell("up --provider kind")[1]
    assert machine.called == []
    assert not machine.folder.exists()


def test_image_command_prints_the_error_and_exits_1_if_the_build_fails(
    machine: Machine, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A failed image build is reported the same way when the test cluster runs as local processes
    instead of on kind.
    """

    def fails() -> None:
        raise RuntimeError("debootstrap failed; next: as root")

    monkeypatch.setattr(pods.build, "build", fails)
    assert shell("image") == (1, "scripts/cluster: debootstrap failed; next: as root\n")


def test_output_of_docker_and_kind_goes_to_stderr_so_that_stdout_has_only_results(
    capfd: pytest.CaptureFixture[str],
) -> None:
    """Stdout is reserved for results, such as the reference that `image` prints for scripts."""
    docker.run("echo", "loading")
    assert capfd.readouterr() == ("", "loading\n")
