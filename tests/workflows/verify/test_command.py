"""Tests of the `capi-rollout verify` command: its output formats, exit codes and `--since` option."""

import json
from pathlib import Path

import jsonschema
import pytest
from click.testing import Result
from typer.testing import CliRunner

from tests.support.verify.layout import LAYOUTS
from tests.support.verify.trees import KUSTOMIZED, committed, written
from workflows.cli import app

ROOT = Path(__file__).resolve().parents[3]
GOLDEN = Path(__file__).parent / "golden"
SEVERAL = ("waves.same", "max-surge.absent", "secret-build.options", "plaintext-secret")
"""The names of the deliberate faults applied to the fixture tree `single` to produce the golden outputs."""


def run(*arguments: str) -> Result:
    return CliRunner().invoke(app, ["verify", *arguments])


@pytest.fixture
def broken(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Write a GitOps tree with several faults to `tree/`, then change to its parent folder and return that folder."""
    layout = LAYOUTS["single"]
    layout.written(tmp_path / "tree")
    for twin in SEVERAL:
        for (path, number), line in layout.twins[twin].lines.items():
            file = tmp_path / "tree" / path
            lines = file.read_text().splitlines()
            lines[number - 1] = line
            file.write_text("\n".join(lines) + "\n")
    (tmp_path / "tree/old, new.yaml").write_text("a: 100%\na: x\n")
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.mark.parametrize("form", ["table", "github"])
def test_table_and_github_output_match_golden_files(form: str, broken: Path) -> None:
    result = run("tree", "-o", form)
    assert result.exit_code == 3
    assert result.stdout == (GOLDEN / f"{form}.txt").read_text()
    assert result.stderr.splitlines()[-1].startswith("6 errors, 1 warning in 10 objects of 16 files")


SARIF = json.loads((Path(__file__).parent / "schemas/sarif-2.1.0-rtm.5.json").read_text())
"""The schema that OASIS published with SARIF 2.1.0, as Microsoft's SDK (@microsoft/jest-sarif) ships it."""


@pytest.mark.thorough
def test_sarif_output_is_valid_against_the_official_schema(broken: Path) -> None:
    document = json.loads(run("tree", "-o", "sarif").stdout)
    jsonschema.validate(document, SARIF)
    rules = document["runs"][0]["tool"]["driver"]["rules"]
    results = document["runs"][0]["results"]
    assert len(results) == 7
    assert all(rules[each["ruleIndex"]]["id"] == each["ruleId"] for each in results)
    assert results[-1]["locations"][0]["physicalLocation"]["artifactLocation"]["uri"] == "tree/old%2C%20new.yaml"
    assert document["runs"][0]["invocations"] == [{"executionSuccessful": True}]


@pytest.mark.deep
def test_sarif_reports_unsuccessful_execution_for_unknown_since_commit(broken: Path) -> None:
    document = json.loads(run("tree", "-o", "sarif", "--since", "gone").stdout)
    jsonschema.validate(document, SARIF)
    (invocation,) = document["runs"][0]["invocations"]
    assert invocation["executionSuccessful"] is False
    assert "not verified" in invocation["toolExecutionNotifications"][0]["message"]["text"]


@pytest.mark.parametrize(
    ("path", "text", "said"),
    [
        ("", "", "no such file or folder"),
        ("tree/a.txt", "x", "no YAML files"),
        ("tree/a.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: x}\n", "no relevant objects"),
        ("tree/a.yaml", "# nothing\n", "no relevant objects"),
    ],
)
def test_path_with_nothing_to_verify_exits_2(
    path: str, text: str, said: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    if path:
        (tmp_path / path).parent.mkdir()
        (tmp_path / path).write_text(text)
    result = run("tree")
    assert (result.exit_code, result.stdout) == (2, "")
    assert said in result.stderr
    assert "\nNext:" in result.stderr


@pytest.mark.thorough
def test_warnings_without_errors_exit_0(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(LAYOUTS["single"].written(tmp_path, "unlisted"))
    result = run(".")
    assert (result.exit_code, result.stdout[:1]) == (0, "⚠")
    assert "changes were not verified" in result.stderr
    assert run(str(tmp_path)).exit_code == 0


@pytest.mark.deep
def test_verify_finds_no_errors_in_this_repositorys_overlay_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(ROOT)
    result = run("overlay", "--since", "HEAD", "-o", "json")
    assert (result.exit_code, json.loads(result.stdout)["errors"]) == (0, 0)


@pytest.mark.thorough
def test_since_option_verifies_changes_against_the_given_commit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The command runs in a subfolder of the repository, with a base outside that folder."""
    layout = LAYOUTS["kustomize"]
    for twin in ("", "parallel-deployments"):
        committed(layout.written(tmp_path, twin))
    monkeypatch.chdir(tmp_path / "overlays")
    assert "parallel-deployments" not in run("home", "--since", "HEAD").stdout
    result = run("home", "--since", "HEAD~1", "-o", "github")
    assert "::error file=../base/pools.yaml,line=20,title=parallel-deployments::" in result.stdout
    assert "not verified" in run("home", "--since", "nothing").stderr


@pytest.mark.deep
def test_verify_prints_a_hint_if_the_since_commit_is_unknown_or_identical_to_the_working_tree(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(committed(written(tmp_path, KUSTOMIZED)))
    same = "nothing differs from HEAD: there was no change to verify"
    assert run(".").stderr.splitlines()[0] == f"{same.replace('HEAD', 'main')}; --since names another commit"
    assert run(".", "--since", "HEAD").stderr.splitlines()[0] == same
    for name, command in {
        "origin/x": "git fetch origin x:refs/remotes/origin/x",
        "gone": "git log --all --oneline",
    }.items():
        assert run(".", "--since", name).stderr.endswith(f"nothing was compared with it\nNext:\n      {command}\n")
