"""`argo lint` accepts the exported workflows: keys, template references and expressions."""

import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from workflows.template import build

pytestmark = pytest.mark.thorough

Lint = Callable[[str], subprocess.CompletedProcess[str]]


@pytest.fixture
def lint(tool: Callable[[str], str], tmp_path: Path) -> Lint:
    def run(text: str) -> subprocess.CompletedProcess[str]:
        (tmp_path / "all.yaml").write_text(text)
        command = [tool("argo"), "lint", "--offline", "--strict", "--no-color", str(tmp_path / "all.yaml")]
        return subprocess.run(command, capture_output=True, text=True)

    return run


def workflows(files: Any) -> str:
    """Return the YAML of the WorkflowTemplates, the CronWorkflow, and the Workflow that the Sensor creates."""
    documents = [document for file in files.values() for document in file]
    found = [each for each in documents if each.get("kind") in ("WorkflowTemplate", "CronWorkflow")]
    (sensor,) = files["capi-rollout/sensor-capi-rollout.yaml"]
    found.append(sensor["spec"]["triggers"][0]["template"]["k8s"]["source"]["resource"])
    return yaml.safe_dump_all(found)


@pytest.mark.parametrize("which", ["files", "rich_files"])
def test_argo_lint_finds_no_errors_in_the_exported_workflows(
    which: str, request: pytest.FixtureRequest, lint: Lint
) -> None:
    done = lint(workflows(request.getfixturevalue(which)))
    assert done.returncode == 0, done.stdout + done.stderr
    assert "no linting errors found" in done.stdout, done.stdout + done.stderr


@pytest.mark.deep
@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        ("template: workers", "template: wrokers"),
        ("synchronization:", "synchronisation:"),
        ("concurrencyPolicy:", "concurrency:"),
    ],
)
def test_argo_lint_fails_on_a_typo_in_exported_workflows(right: str, wrong: str, rich_files: Any, lint: Lint) -> None:
    assert lint(workflows(rich_files).replace(right, wrong)).returncode != 0


@pytest.mark.deep
@pytest.mark.parametrize("waits", [{}, {"approval": {"beforeWorkers": True}, "windows": ["sat 22:00 6h"]}])
def test_argo_lint_accepts_a_workflow_template_that_limits_concurrent_clusters(
    waits: dict[str, Any], lint: Lint, tmp_path: Path
) -> None:
    site = yaml.safe_load((Path(__file__).parents[4] / "tests/support/defaults/rollout.yaml").read_text())
    (tmp_path / "rollout.yaml").write_text(yaml.safe_dump(site | {"enforce": True, "maxConcurrentClusters": 2} | waits))
    done = lint(yaml.safe_dump(build(tmp_path / "rollout.yaml")))
    assert done.returncode == 0, done.stdout + done.stderr
