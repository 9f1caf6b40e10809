"""Tests that I/O errors, rejected credentials and interrupts end each command with an exit code, not a traceback."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, Any

import pytest

from guards.core.gate.conditions.canary import hash_pool_specs
from guards.core.verdict import Wait
from guards.kube.argo.suspensions import build_suspend_node
from tests.support.cli.fakeapi import WORKFLOWS, FakeApi, kubeconfig, status
from tests.support.cli.fixtures import ROOT
from tests.support.cli.simulated import Cluster
from tests.support.status.world import node, poller, put
from tests.support.status.world import run as workflow
from workflows.__main__ import main
from workflows.cli import app
from workflows.terminal import streams

SPEAKS = (
    "--help", "--version", "export", "export --diff", "verify pool.yaml", "verify . -o json", "submit --dry-run client",
    "submit", "plan", "plan -o json", "rehearse", "rehearse refusal", "rehearse refusal --log",
    "rehearse refusal -o json", "status", "status -o json", "watch", "explain", "runs", "runs -o json", "stop",
    "brake --yes", "release --yes", "report", "report -o html",
    "approve", "schema", "schema status", "doctor", "doctor -o json", "connect --print", "drill",
)  # fmt: skip
"""Commands that write to stdout."""
MAIN_LINES = ("--help", "submit", "status", "status -o json")
LINES = [*MAIN_LINES, *(pytest.param(line, marks=pytest.mark.deep) for line in SPEAKS if line not in MAIN_LINES)]
LOOKS = ("plan", "status", "watch", "explain", "runs", "stop", "doctor", "brake", "release", "report")
"""The CLI commands whose tests need a simulated cluster with an existing Workflow."""

Ended = tuple[int, str]
Run = Callable[..., Ended]


@pytest.fixture
def ended(folder: Path, api: FakeApi, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Run:
    """Return a function that runs a command line through `main` on real files and returns (exit code, stderr)."""
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", api.url)))
    (folder / "pool.yaml").write_text("apiVersion: cluster.x-k8s.io/v1beta2\nkind: MachineDeployment\n")
    versions = [{"groupVersion": "cluster.x-k8s.io/v1beta2", "version": "v1beta2"}]
    api.replies["GET", "/apis/cluster.x-k8s.io"] = 200, {"apiVersion": "v1", "kind": "APIGroup", "versions": versions}

    def run(line: str, stdout: IO[str] | None = None) -> Ended:
        if line.split()[0] in (*LOOKS, "approve", "drill"):
            cluster: Cluster = request.getfixturevalue("cluster")
            ended = line.startswith("report")
            found = workflow("Succeeded", node("report", "Succeeded")) if ended else workflow("Running")
            if line == "approve":
                wait = Wait("approval", "waiting", key=f"{hash_pool_specs(poller(cluster.person).poll())}:workers")
                found["status"]["nodes"] = {"0": build_suspend_node(wait, "", "Running")}
            put(cluster.person, found)
            monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", cluster.url)))
        with open(folder / "stdout", "w") as out, open(folder / "stderr", "w+") as err:
            monkeypatch.setattr(sys, "argv", ["capi-rollout", *line.split()])
            monkeypatch.setattr(sys, "stdout", stdout or out)
            monkeypatch.setattr(sys, "stderr", err)
            with pytest.raises(SystemExit) as end:
                main()
            (stdout or out).flush()  # as the interpreter does at exit; this flush must not fail
            err.seek(0)
            said = err.read()
        code = end.value.code
        return (1, f"{said}{code}") if isinstance(code, str) else (int(code or 0), said)

    return run


@pytest.fixture
def closed_pipe() -> Iterator[IO[str]]:
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "w") as pipe:
        yield pipe


def test_stdout_failure_tests_cover_every_command_except_those_that_set_up() -> None:
    """These have no result of their own on stdout. `install` prints rows of `doctor`, in the same way."""
    commands = {each.name or each.callback.__name__ for each in app.registered_commands if each.callback}
    assert commands - {"init", "install", "uninstall"} == {
        line.split()[0] for line in SPEAKS if not line.startswith("-")
    }


@pytest.mark.thorough
@pytest.mark.parametrize("line", LINES)
def test_stdout_on_a_full_disk_prints_an_error_and_exits_with_code_1(ended: Run, line: str) -> None:
    with open("/dev/full", "w") as full:
        code, said = ended(line, full)
    assert (code, said.splitlines()[-1]) == (1, "error: cannot write the output (No space left on device)")


@pytest.mark.thorough
@pytest.mark.parametrize("line", LINES)
def test_closed_stdout_pipe_exits_with_code_141_without_an_error(ended: Run, closed_pipe: IO[str], line: str) -> None:
    code, said = ended(line, closed_pipe)
    assert code == 141
    assert "error" not in said


@pytest.mark.thorough
@pytest.mark.parametrize("line", LINES)
def test_ctrl_c_during_first_output_exits_with_code_130(ended: Run, monkeypatch: pytest.MonkeyPatch, line: str) -> None:
    write = streams._CheckedFile.write

    def interrupted(stream: Any, data: Any) -> int:
        monkeypatch.setattr(streams._CheckedFile, "write", write)
        raise KeyboardInterrupt

    monkeypatch.setattr(streams._CheckedFile, "write", interrupted)
    assert ended(line)[0] == 130


@pytest.mark.deep
def test_ctrl_c_during_imports_exits_silently_with_code_130(tmp_path: Path) -> None:
    (tmp_path / "typer.py").write_text("raise KeyboardInterrupt\n")
    environment = os.environ | {"PYTHONPATH": f"{tmp_path}:{ROOT}"}
    done = subprocess.run([sys.executable, "-m", "workflows"], env=environment, capture_output=True, text=True)
    assert (done.returncode, done.stdout, done.stderr) == (128 + signal.SIGINT, "", "")


@pytest.mark.parametrize(
    ("line", "code", "said"),
    [
        ("export --site .", 2, ".: cannot be read (Is a directory)"),
        ("export --site pool.yaml/rollout.yaml", 2, "cannot be read (Not a directory)"),
        ("plan --site .", 2, ".: cannot be read (Is a directory)"),
        ("submit --site .", 2, ".: cannot be read (Is a directory)"),
        ("plan --kubeconfig .", 2, "--kubeconfig .: no such file"),
        ("submit --kubeconfig pool.yaml/config", 2, "pool.yaml/config"),
        ("verify pool.yaml/overlay", 2, "pool.yaml/overlay: no such file or folder"),
        ("--install-completion", 1, "pool.yaml: File exists. Next: ls -ld"),
    ],
)
@pytest.mark.deep
def test_file_given_for_a_directory_or_the_reverse_fails_without_traceback(
    ended: Run, folder: Path, monkeypatch: pytest.MonkeyPatch, line: str, code: int, said: str
) -> None:
    monkeypatch.setenv("HOME", str(folder / "pool.yaml"))
    monkeypatch.setattr("shellingham.detect_shell", lambda: ("bash", "/bin/bash"))
    seen = ended(line)
    assert seen[0] == code
    assert said in seen[1]
    assert "Traceback" not in seen[1]


TEMPLATE = "overlay/management/argo-workflows/capi-rollout-workflowtemplate.yaml"


@pytest.mark.thorough
def test_export_fails_if_its_output_directory_is_a_file(ended: Run, folder: Path) -> None:
    (folder / "overlay").write_text("")
    code, said = ended("export")
    assert code == 3
    assert "error: overlay: seen a file, expected a folder. Nothing was written." in said


@pytest.mark.deep
def test_export_fails_if_an_output_file_is_a_directory(ended: Run, folder: Path) -> None:
    (folder / TEMPLATE).mkdir(parents=True)
    code, said = ended("export")
    assert code == 3
    assert f"error: {TEMPLATE}: cannot be read (Is a directory). Nothing was written." in said


@pytest.mark.deep
def test_export_into_an_unwritable_directory_fails(ended: Run, folder: Path) -> None:
    (folder / "overlay").symlink_to("/proc")  # unwritable even for root
    code, said = ended("export")
    assert code == 3
    assert "cannot be written" in said
    assert "Next: ls -ld overlay;" in said


@pytest.mark.thorough
@pytest.mark.parametrize("line", ["submit", "submit --dry-run server"])
def test_rejected_credentials_exit_with_code_77(ended: Run, api: FakeApi, line: str) -> None:
    refused = status(401, "Unauthorized")
    for path in ("/apis/cluster.x-k8s.io", "/apis/argoproj.io"):
        api.replies["GET", path] = refused
    code, said = ended(line)
    assert code == 77
    assert "Unauthorized (credentials refused or expired)" in said
    assert "Next:\n      kubectl --context mgmt auth whoami" in said


@pytest.mark.deep
def test_submit_reports_http_401_as_refused_or_expired_credentials_and_not_as_an_rbac_error(
    ended: Run, api: FakeApi
) -> None:
    api.replies["POST", WORKFLOWS] = status(401, "Unauthorized")
    code, said = ended("submit")
    assert code == 77
    assert "credentials refused or expired" in said
    assert "can-i" not in said
