"""Tests of the `plan` command: against a simulated cluster over HTTP, against git commits, and against both."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import Result
from typer.testing import CliRunner

from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.simulated import Cluster
from tests.support.status.world import world
from tests.support.verify.trees import CLUSTER, KUSTOMIZED, committed, written
from workflows.cli import app

pytestmark = pytest.mark.thorough

Type = Callable[..., Result]


@pytest.fixture
def cluster() -> Cluster:
    """Yield a simulated cluster with no outdated machines."""
    found = Cluster(world("converged"))
    yield found
    found.close()


@pytest.fixture
def on(cluster: Cluster, folder: Path) -> Type:
    file = kubeconfig(folder / "config", cluster.url)
    return lambda *argv: CliRunner().invoke(app, ["plan", *argv], env={"KUBECONFIG": str(file)})


@pytest.fixture
def edited(folder: Path) -> Path:
    """Return a git repository with the simulated cluster's manifests and an uncommitted version change."""
    text = CLUSTER.replace("v1.36.1", "v1.35.0").replace("replicas: 4", "replicas: 3")
    committed(written(folder, KUSTOMIZED | {"lab/all.yaml": text}))
    before, name, after = text.partition("name: homelab-workers\n")
    return written(folder, {"lab/all.yaml": before + name + after.replace("v1.35.0", "v1.35.1", 1)})


def test_plan_reports_up_to_date_cluster_as_converged(on: Type) -> None:
    result = on()
    assert (result.exit_code, result.stdout.splitlines()[0]) == (0, "default/homelab   Kubernetes v1.35.0"), (
        result.stderr
    )
    assert json.loads(on("-o", "json").stdout)["decision"] == "converged"


def test_plan_from_git_lists_changes_without_contacting_cluster(on: Type, cluster: Cluster, edited: Path) -> None:
    result = on("--git", "HEAD")
    assert result.exit_code == 0, result.stderr
    assert "MachineDeployment homelab-workers: 3 of 3, one by one\n  version v1.35.0 → v1.35.1\n" in result.stdout
    assert json.loads(on("--git", "HEAD", "-o", "json").stdout)["clusters"][0]["pools"][0]["machines"] == []
    assert on("--git", "HEAD", "-o", "name").stdout == "homelab-workers\n"
    assert cluster.seen == []


@pytest.mark.deep
def test_plan_from_git_lists_machine_names_when_a_kubeconfig_context_is_given(on: Type, edited: Path) -> None:
    result = on("--git", "HEAD", "--context", "mgmt", "-o", "name")
    assert (result.exit_code, result.stdout.split()) == (0, [f"homelab-workers-{n}" for n in (1, 2, 3)]), result.stderr


def test_plan_predicts_that_the_run_will_refuse_a_commit_that_sets_max_surge_to_1(on: Type, edited: Path) -> None:
    text = (edited / "lab/all.yaml").read_text()
    written(edited, {"lab/all.yaml": text.replace('maxSurge: "0%"', "maxSurge: 1")})
    result = on("--git", "HEAD", "--context", "mgmt")
    assert result.exit_code == 3, result.stderr
    assert "will refuse" in result.stdout, result.stderr
    assert "anyway" not in result.stdout


@pytest.mark.deep
def test_plan_warns_about_changed_pool_missing_from_live_cluster(on: Type, edited: Path) -> None:
    text = (edited / "lab/all.yaml").read_text()
    before, name, after = text.partition("name: homelab-storage\n")
    written(edited, {"lab/all.yaml": before + name + after.replace("v1.35.0", "v1.35.2", 1)})
    result = on("--git", "HEAD", "--context", "mgmt")
    assert "⚠ Not in this plan: MachineDeployment homelab-storage of homelab" in result.stdout


def test_markdown_plan_lists_pools_and_findings_for_pull_request(on: Type, edited: Path) -> None:
    text = (edited / "lab/all.yaml").read_text()
    written(edited, {"lab/all.yaml": text.replace('maxSurge: "0%"', "maxSurge: 1")})
    result = on("--git", "HEAD", "-o", "markdown")
    assert result.exit_code == 3
    pace = "up to 2 at a time; new machines come first, which needs 1 spare host"
    assert f"| MachineDeployment homelab-workers | 3 of 3, {pace} | version v1.35.0 → v1.35.1 |" in result.stdout
    assert "- ✖ lab/all.yaml:" in result.stdout


@pytest.mark.deep
@pytest.mark.parametrize(
    ("commits", "code", "said"),
    [
        ("gone..", 2, "there is no commit gone in this repository\nNext:\n      git log"),
        ("HEAD..", 0, ""),
        ("--output=x", 2, "there is no commit --output=x"),
    ],
)
def test_plan_command_exits_2_if_the_git_range_names_an_unknown_commit(
    on: Type, edited: Path, commits: str, code: int, said: str
) -> None:
    result = on(f"--git={commits}")
    assert result.exit_code == code, result.stderr
    assert said in result.stderr, result.stderr
    assert code or "HEAD..: no machine is replaced" in result.stdout


@pytest.mark.deep
def test_plan_from_git_exits_2_with_a_hint_if_the_repository_has_no_machine_pools(on: Type, folder: Path) -> None:
    committed(folder)
    result = on("--git", "HEAD")
    assert result.exit_code == 2
    assert "Next: cd to the root of your GitOps repository" in result.stderr
