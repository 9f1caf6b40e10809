"""Commands with a config file that has hooks: only `export` imports their code."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.fixtures import Run
from tests.support.cli.installation import Installation
from tests.support.export.hooked import DRAIN, MINE, NOTIFY, written
from tests.support.verify.trees import committed
from workflows import Site

pytestmark = pytest.mark.thorough

CODE = """
    from pathlib import Path
    Path(__file__).with_name("imported").touch()

    @script(image="mine:1", inputs=[Parameter(name="node")])
    def hook(machine): pass
"""
HOOKS = {"beforeMachine": [MINE | {"serviceAccountName": "rook"}, DRAIN], "afterRollout": [NOTIFY]}


def ops(*templates: Any) -> dict[str, Any]:
    head = {"apiVersion": "argoproj.io/v1alpha1", "kind": "WorkflowTemplate"}
    return head | {"metadata": {"name": "ops", "namespace": "argo"}, "spec": {"templates": list(templates)}}


@pytest.fixture
def marker(folder: Path) -> Path:
    written(folder, HOOKS, CODE, pool={"afterMachine": [NOTIFY]})
    return folder / "imported"


@pytest.fixture
def cluster(marker: Path, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Installation]:
    installed = Installation(Site.load(folder / "rollout.yaml"))
    marker.unlink()
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "rook", "namespace": "argo"}}
    installed.objects += [account, ops({"name": "drain"})]
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", installed.url)))
    yield installed
    installed.close()


def test_export_is_the_only_command_that_imports_a_hooks_python_file(
    run: Run, cluster: Installation, marker: Path, folder: Path
) -> None:
    assert run("export").exit_code == 0
    marker.unlink()
    committed(folder)
    (folder / "mine.py").write_text((folder / "mine.py").read_text() + "# edited\n")
    for command in (
        "verify .",
        "plan",
        "plan --git HEAD",
        "doctor",
        "status",
        "submit --dry-run client",
        "rehearse healthy",
    ):
        result = run(*command.split())
        assert result.exit_code == 0, f"{command}: {result.output}"
        assert not marker.exists(), f"{command}: {result.output}"
    assert run("export", "--check").exit_code == 0
    assert marker.exists()


def test_export_writes_nothing_if_a_hooks_python_file_fails_to_import(run: Run, folder: Path) -> None:
    written(folder, HOOKS, "import absent")
    result = run("export")
    assert result.exit_code == 2
    assert not (folder / "overlay").exists()
    assert "beforeMachine hook mine (mine.py:hook): importing" in result.stderr


def test_plan_lists_the_hooks(run: Run, cluster: Installation) -> None:
    line = "hooks: beforeMachine mine, drain; afterMachine notify (workers/homelab-workers); afterRollout notify"
    assert line in " ".join(run("plan").stdout.split())


@pytest.mark.deep
def test_doctor_reports_no_problem_if_the_configured_hooks_are_installed(run: Run, cluster: Installation) -> None:
    assert [line.split()[1] for line in run("doctor").stdout.splitlines() if line[0] not in "✔ "] == [
        "connection",
        "undrained",
        "notify",
        "backstop",
    ]


@pytest.mark.deep
def test_doctor_notices_a_changed_container_hook(run: Run, cluster: Installation, folder: Path) -> None:
    site = yaml.safe_load((folder / "rollout.yaml").read_text())
    site["hooks"]["afterRollout"] = [NOTIFY | {"retries": 0}]
    (folder / "rollout.yaml").write_text(yaml.safe_dump(site))
    assert "differs from what export writes" in run("doctor").stdout


@pytest.mark.deep
def test_doctor_warns_about_missing_hook_service_account_and_template(run: Run, cluster: Installation) -> None:
    cluster.remove("ServiceAccount", "rook")
    cluster.remove("WorkflowTemplate", "ops")
    result = run("doctor")
    assert result.exit_code == 0
    assert "kubectl -n argo create serviceaccount rook" in result.stdout
    assert "template drain of WorkflowTemplate ops does not exist" in result.stdout


def test_doctor_fails_if_referenced_template_uses_orchestrator_service_account(run: Run, cluster: Installation) -> None:
    cluster.remove("WorkflowTemplate", "ops")
    steps = [[{"name": "a", "template": "drain"}, {"name": "b", "template": "inner"}]]
    cluster.objects.append(
        ops({"name": "drain", "steps": steps}, {"name": "inner", "serviceAccountName": "capi-rollout-runner"})
    )
    result = run("doctor")
    assert result.exit_code == 3, result.stdout
    assert "runs as capi-rollout-runner" in result.stdout, result.stdout
