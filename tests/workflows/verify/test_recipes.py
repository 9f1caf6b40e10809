"""Running `verify` in CI: the GitHub Action, the pre-commit hook and the documented examples."""

import json
import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import Result
from typer.testing import CliRunner

from tests.support.verify.trees import CLUSTER, KUSTOMIZED, committed, git, written
from workflows.cli import app

ROOT = Path(__file__).resolve().parents[3]
ACTION: dict[str, Any] = yaml.safe_load((ROOT / "action.yml").read_text())
(HOOK,) = yaml.safe_load((ROOT / ".pre-commit-hooks.yaml").read_text())
PAGE = (ROOT / "docs/pull-requests.md").read_text()


def action(folder: Path, program: Path, modules: str = "", **inputs: str) -> subprocess.CompletedProcess[str]:
    """Run the last step of the project's GitHub Action as a runner does, in bash with -e and -o pipefail."""
    step = ACTION["runs"]["steps"][-1]
    defaults = {name: str(about["default"]) for name, about in ACTION["inputs"].items()} | {"since": ""}  # on a push
    given = {f"inputs.{name}": text for name, text in (defaults | inputs).items()}
    given |= {"steps.python.outputs.python-path": str(program), "runner.temp": str(folder)}
    values = {
        key: re.sub(r"\$\{\{ (\S+) \}\}", lambda match: given[match[1]], value) for key, value in step["env"].items()
    }
    command = ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", step["run"]]
    environment = os.environ | values | {"PYTHONPATH": modules}  # stands for what pip would have installed
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)


@pytest.fixture(scope="module")
def teller(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a fake `python` that prints its arguments and exits with code 3.

    A real one takes almost a second to start.
    """
    program = tmp_path_factory.mktemp("bin") / "python"
    program.write_text('#!/bin/sh\nprintf "%s\\0" "$@"\nexit 3\n')
    program.chmod(0o755)
    return program


START = ["-P", "-m", "workflows"]


def verified(told: str) -> Result:
    """Run the CLI in-process with the arguments that the fake `python` printed."""
    words = told.removesuffix("\0").split("\0")
    assert words[:3] == START
    return CliRunner().invoke(app, words[3:])


BAD = CLUSTER.replace("replicas: 3\n  version", "replicas: 1\n  version")


@pytest.mark.thorough
def test_github_action_prints_error_annotations_and_fails_when_verify_finds_errors(
    tmp_path: Path, teller: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(written(tmp_path, KUSTOMIZED))
    step = action(tmp_path, teller)
    assert (step.returncode, verified(step.stdout).exit_code) == (3, 0), "the step ends as its program does"
    written(tmp_path, {"lab/all.yaml": BAD})
    result = verified(step.stdout)
    assert result.exit_code == 3
    assert result.stdout.startswith("::error file=lab/all.yaml,line=")


@pytest.mark.thorough
def test_github_action_compares_with_the_since_branch_and_fails_if_that_branch_is_missing(
    tmp_path: Path, teller: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tree = committed(written(tmp_path, KUSTOMIZED))
    git(tree, "branch", "target")
    committed(written(tree, {"lab/all.yaml": CLUSTER.replace("/dev/sda", "/dev/sdb")}))
    monkeypatch.chdir(tree)
    assert verified(action(tree, teller).stdout).exit_code == 3
    assert verified(action(tree, teller, since="HEAD").stdout).exit_code == 0
    assert verified(action(tree, teller, since="target").stdout).exit_code == 3
    result = verified(action(tree, teller, since="origin/main").stdout)
    assert result.exit_code == 2
    assert "::error title=since::" in result.stdout


def test_github_action_passes_its_exclude_format_and_output_inputs_to_verify(
    tmp_path: Path, teller: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(written(tmp_path, KUSTOMIZED | {"my samples/bad.yaml": BAD, "old/bad.yaml": BAD}))
    step = action(tmp_path, teller, exclude="my samples\nold\n", format="sarif", output="verify.sarif")
    assert step.stdout == ""
    result = verified((tmp_path / "verify.sarif").read_text())
    assert (result.exit_code, json.loads(result.stdout)["version"]) == (0, "2.1.0")


def test_since_input_defaults_to_the_base_branch_of_the_pull_request() -> None:
    """The default is not HEAD, because a CI checkout has no uncommitted changes and that comparison
    would always pass.
    """
    default = ACTION["inputs"]["since"]["default"]
    pull_request, push, otherwise = (part.strip() for part in default.strip("${}").split("||"))
    assert pull_request == "github.base_ref && format('origin/{0}', github.base_ref)"
    assert push.startswith("github.ref_name == github.event.repository.default_branch && ")
    assert push.endswith(" && github.event.before")
    assert otherwise == "''"


@pytest.mark.parametrize("name", ["path", "since", "exclude", "format"])
def test_action_inputs_cannot_inject_shell_commands(name: str, tmp_path: Path, teller: Path) -> None:
    text = '$(touch pwned)`touch pwned`"; touch pwned; "'
    assert text in action(tmp_path, teller, **{name: text}).stdout
    assert not (tmp_path / "pwned").exists()
    assert all("${{" not in step.get("run", "") for step in ACTION["runs"]["steps"])


def test_pre_commit_hook_verifies_the_whole_tree() -> None:
    assert HOOK["entry"].split() == ["python", *START, "verify", "."]
    assert HOOK["pass_filenames"] is False
    assert HOOK["always_run"] is True, "also for a commit that only deletes, or only changes secret.env"


def test_github_action_never_imports_python_modules_from_the_checkout() -> None:
    """The GitHub Action must run `python -P`, because its steps start in the checkout, which may hold a malicious
    `pip.py`.
    """
    scripts = "\n".join(step.get("run", "") for step in ACTION["runs"]["steps"])
    assert set(re.findall(r'(?:python|"\$PYTHON") (-\S+)', scripts)) == {"-P"}


def test_github_action_does_not_modify_the_python_environment_of_the_ci_job() -> None:
    setup, install, verify = ACTION["runs"]["steps"]
    assert setup["with"]["update-environment"] is False
    assert '--target "$TARGET"' in install["run"]
    assert install["env"]["TARGET"] == verify["env"]["PYTHONPATH"]


def test_documented_github_workflows_grant_contents_read_so_private_repositories_can_be_checked_out() -> None:
    """The examples must list `contents: read`, because in GitHub Actions naming one permission sets
    all others to none.
    """
    blocks = [yaml.safe_load(text) for text in re.findall(r"```yaml\n(on:.*?)```", PAGE, re.DOTALL)]
    assert {each["permissions"].get("contents") for each in blocks if "permissions" in each} == {"read"}


@pytest.mark.thorough
def test_github_action_does_not_import_python_packages_from_the_repository_that_it_verifies(tmp_path: Path) -> None:
    """A pull request may contain packages named `workflows` or `guards`, which the GitHub Action must not import.

    Hera is made unavailable too, because the pre-commit hook uses the same command and does not install it.
    """
    evil = {f"{name}/__init__.py": "open('pwned', 'w')\n" for name in ("workflows", "guards", "typer", "yaml")}
    tree = written(tmp_path / "tree", KUSTOMIZED | evil | {"lab/all.yaml": BAD})
    gone = written(tmp_path / "gone", {f"{name}.py": "raise ImportError\n" for name in ("hera", "kubernetes")})
    done = action(tree, Path(sys.executable), f"{gone}:{ROOT}")
    assert done.returncode == 3, done.stderr
    assert "control-plane-size" in done.stdout, done.stderr
    assert not (tree / "pwned").exists()


def test_pre_commit_hook_needs_only_the_projects_base_dependencies() -> None:
    """The hook cannot use optional dependencies, because pre-commit installs the project without its extras."""
    needed = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    assert {"typer", "rich", "PyYAML"} <= {each.partition(">")[0] for each in needed}
    assert "additional_dependencies" not in HOOK


def test_documented_ci_examples_use_existing_inputs_hook_ids_and_required_fields() -> None:
    blocks = [yaml.safe_load(text) for text in re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL)]
    (job,) = [each for each in blocks if each.get("kind") == "Job"]
    assert job["metadata"]["annotations"]["argocd.argoproj.io/hook"] == "PreSync"
    assert job["metadata"]["name"], "kustomize, and so Flux, refuses generateName"
    assert job["metadata"]["namespace"], "the documented Applications have no destination namespace"
    (workflow,) = [each for each in blocks if "verify" in each.get("jobs", {})]
    steps = workflow["jobs"]["verify"]["steps"]
    assert steps[-1]["with"].keys() <= ACTION["inputs"].keys()
    assert steps[0]["with"]["fetch-depth"] == 0
    (repos,) = [each["repos"] for each in blocks if "repos" in each]
    assert [each["id"] for each in repos[0]["hooks"]] == [HOOK["id"]]
