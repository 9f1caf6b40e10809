"""The examples run as their docstrings describe, and their output matches the golden files."""

import re
import subprocess
import sys
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
import yaml

import workflows
from tests.support.export import own_steps as inserting
from workflows import Site

GOLDEN = Path(__file__).with_name("examples")


def said(repository: Path, example: str, *arguments: str) -> str:
    command = [sys.executable, "-m", f"examples.{example}", *arguments]
    return subprocess.run(command, cwd=repository, capture_output=True, text=True, check=True).stdout


@pytest.fixture(scope="module")
def own_steps(repository: Path) -> str:
    return said(repository, "own_steps")


@pytest.fixture(scope="module")
def inserted_steps(site: Site) -> str:
    """Return the WorkflowTemplate YAML of a program that inserts steps into the entrypoint."""
    return yaml.safe_dump(inserting.build(site))


@pytest.mark.deep
def test_example_with_custom_hera_steps_adds_them_as_hooks_to_the_generated_workflow_template(
    own_steps: str, template: dict[str, Any]
) -> None:
    built = yaml.safe_load(own_steps)
    hooks = [each["name"] for each in built["spec"]["templates"] if each["name"].startswith("hook-")]
    assert hooks == ["hook-before-rollout-own-etcd-snapshot", "hook-after-machine-own-storage"]
    assert built["metadata"] == template["metadata"]


@pytest.mark.thorough
def test_program_adds_its_own_steps_and_changes_nothing_else_in_the_template(
    inserted_steps: str, template: dict[str, Any]
) -> None:
    built, added = yaml.safe_load(inserted_steps), yaml.safe_load((GOLDEN / "own_steps.yaml").read_text())
    own = {each["name"] for each in added["templates"]}
    templates = built["spec"]["templates"]
    assert [each for each in templates if each["name"] in own] == added["templates"]
    rollout = next(each for each in templates if each["name"] == "rollout")
    assert [step for (step,) in rollout["steps"] if step["name"] in own] == added["steps"]
    assert [step["name"] for (step,) in rollout["steps"]] == added["order"]

    rollout["steps"] = [[step] for (step,) in rollout["steps"] if step["name"] not in own]
    built["spec"]["templates"] = [each for each in templates if each["name"] not in own]
    built["metadata"]["name"] = template["metadata"]["name"]
    assert built == template


@pytest.mark.deep
@pytest.mark.parametrize("example", ["own_steps", "inserted_steps"])
def test_argo_lint_accepts_example_output(
    example: str, request: pytest.FixtureRequest, tool: Callable[[str], str], tmp_path: Path
) -> None:
    file = tmp_path / "example.yaml"
    file.write_text(request.getfixturevalue(example))
    lint = [tool("argo"), "lint", "--offline", "--strict", "--no-color", str(file)]
    done = subprocess.run(lint, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "no linting errors found" in done.stdout, done.stdout + done.stderr


@pytest.mark.deep
def test_call_in_the_docstring_of_the_own_steps_example_exports_its_hooks(
    site: workflows.Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    example = import_module("examples.own_steps")
    (call,) = re.findall(r"`(workflows\.export.*?)`", example.__doc__)
    monkeypatch.chdir(tmp_path)
    exported = eval(call, vars(example) | {"workflows": workflows, "site": site})
    assert any("hook-after-machine-own-storage" in Path(file).read_text() for file in exported.files)
