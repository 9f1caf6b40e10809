"""Selecting the files to verify: `--exclude`, `.capi-rollout-verify.yaml`, and files as arguments."""

from pathlib import Path

import pytest
from click.testing import Result
from typer.testing import CliRunner

from tests.support.verify.trees import CLUSTER, KUSTOMIZED, said, written
from workflows.cli import app
from workflows.gitops.repository.files import Worktree
from workflows.gitops.repository.settings import read_settings

BROKEN = CLUSTER.replace("homelab", "sample").replace("replicas: 3\n  version", "replicas: 1\n  version")
FILE = ".capi-rollout-verify.yaml"


def run(folder: Path, monkeypatch: pytest.MonkeyPatch, *arguments: str) -> Result:
    monkeypatch.chdir(folder)
    return CliRunner().invoke(app, ["verify", *arguments])


@pytest.mark.parametrize("pattern", ["samples", "samples/", "sam*", "*/cluster.yaml", "samples/*"])
def test_excluded_files_are_skipped_and_counted(pattern: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    written(tmp_path, KUSTOMIZED | {"samples/cluster.yaml": BROKEN})
    result = run(tmp_path, monkeypatch, ".", "--exclude", pattern)
    assert result.exit_code == 0
    assert "1 file excluded" in result.stderr


@pytest.mark.thorough
def test_verify_skips_files_excluded_in_its_settings_file_without_needing_the_exclude_flag(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    written(tmp_path, KUSTOMIZED | {"samples/cluster.yaml": BROKEN})
    assert run(tmp_path, monkeypatch, ".").exit_code == 3
    written(tmp_path, {FILE: "exclude: [samples]\n"})
    result = run(tmp_path, monkeypatch, ".")
    assert result.exit_code == 0
    assert "1 file excluded" in result.stderr


@pytest.mark.parametrize(
    ("text", "patterns"), [("", ()), ("# nothing\n", ()), ("{}\n", ()), ("exclude: [a, b/c]\n", ("a", "b/c"))]
)
def test_empty_or_missing_settings_file_excludes_nothing(text: str, patterns: tuple[str, ...], tmp_path: Path) -> None:
    assert read_settings(Worktree(), str(written(tmp_path, {FILE: text}))).exclude == patterns
    assert read_settings(Worktree(), f"{tmp_path}/gone") == ((), ())


def test_excluded_file_is_still_read_if_a_kustomization_uses_it(tmp_path: Path) -> None:
    files = KUSTOMIZED | {"lab/all.yaml": BROKEN}
    assert said(written(tmp_path, files), exclude_patterns=("lab/all.yaml",)) == {("control-plane-size", "error")}


@pytest.mark.parametrize(
    ("text", "line", "wrong"),
    [
        ("exclud: [x]\n", 1, "did you mean exclude"),
        ("exclude: samples\n", 1, "not a list of paths"),
        ("exclude: []\n", 1, "not a list of paths"),
        ("exclude: [5]\n", 1, "not a list of paths"),
        ("exclude: [a]\nonly: [b]\n", 2, "only is unknown"),
        ("- x\n", None, "not a mapping"),
        ("a: 1\na: 2\n", 2, "given twice"),
    ],
)
def test_invalid_settings_file_exits_2(
    text: str, line: int | None, wrong: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    written(tmp_path, KUSTOMIZED | {FILE: text})
    result = run(tmp_path, monkeypatch, ".")
    assert result.exit_code == 2, result.stderr
    assert wrong in result.stderr, result.stderr
    assert line is None or f"{FILE}:{line}:" in result.stderr


def test_unreadable_settings_file_exits_2(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    written(tmp_path, KUSTOMIZED)
    (tmp_path / FILE).symlink_to("gone")
    result = run(tmp_path, monkeypatch, ".")
    assert result.exit_code == 2
    assert f"{FILE}: a broken symlink\nNext:\n      " in result.stderr


@pytest.mark.thorough
def test_verify_with_file_arguments_reads_the_whole_tree_but_shows_only_the_findings_in_those_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    written(tmp_path, KUSTOMIZED | {"samples/cluster.yaml": BROKEN, "other/x.yaml": "a: 1\na: 2\n"})
    result = run(tmp_path, monkeypatch, "samples/cluster.yaml", "lab/all.yaml")
    assert result.exit_code == 3
    assert result.stdout.count("✖") == 1
    assert "1 finding in other files" in result.stderr
    assert run(tmp_path, monkeypatch, "lab/all.yaml").exit_code == 0


@pytest.mark.parametrize("name", ["README.md", ".github/x.yaml", "chart/templates/x.yaml", "package.json"])
def test_verify_exits_2_if_none_of_its_file_arguments_is_a_manifest(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    written(tmp_path, KUSTOMIZED | {name: "{}\n", "chart/Chart.yaml": "name: x\n"})
    result = run(tmp_path, monkeypatch, name)
    assert result.exit_code == 2
    assert f"{name}: not a YAML file" in result.stderr
    result = run(tmp_path, monkeypatch, name, "lab/all.yaml")
    assert result.exit_code == 0
    assert f"{name}: not a YAML file" in result.stderr


def test_verify_exits_0_when_asked_to_verify_an_excluded_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Passing an excluded file is not an error, because pre-commit may do so."""
    written(tmp_path, KUSTOMIZED | {"samples/cluster.yaml": BROKEN, FILE: "exclude: [samples]\n"})
    assert run(tmp_path, monkeypatch, "samples/cluster.yaml").exit_code == 0


def test_excluding_every_file_exits_2(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The suggested command depends on what excluded the files: the `--exclude` flag or the settings file."""
    written(tmp_path, KUSTOMIZED)
    asked = run(tmp_path, monkeypatch, ".", "--exclude", "*")
    assert asked.exit_code == 2
    assert "all 3 YAML files are excluded" in asked.stderr
    assert asked.stderr.endswith("Next:\n      capi-rollout verify .\n")
    written(tmp_path, {FILE: "exclude: ['*']\n"})
    assert run(tmp_path, monkeypatch, ".").stderr.endswith(f"Next:\n      cat ./{FILE}\n")


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["lab", "argocd"], "one folder"),
        (["../x.yaml"], "../x.yaml is outside"),
        (["gone.yaml"], "gone.yaml: no such file or folder"),
    ],
)
def test_verify_exits_2_if_given_two_folders_a_missing_file_or_a_file_outside_the_verified_folder(
    arguments: list[str], said: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    written(tmp_path, {"x.yaml": "a: 1\n"})
    result = run(written(tmp_path / "tree", KUSTOMIZED), monkeypatch, *arguments)
    assert result.exit_code == 2, result.stderr
    assert said in result.stderr, result.stderr
    assert "\nNext:" in result.stderr, result.stderr


def test_tree_with_manifests_only_in_hidden_folders_exits_2_and_suggests_a_find_command(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    written(tmp_path, {".archive/x.yaml": CLUSTER})
    result = run(tmp_path, monkeypatch, ".")
    assert result.exit_code == 2
    assert "-not -path '*/.*'" in result.stderr


def test_verify_exits_2_if_the_repository_has_nothing_but_a_remote_kustomize_base(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    written(tmp_path, {"x/kustomization.yaml": "resources: [https://example.org/x.yaml]\n"})
    result = run(tmp_path, monkeypatch, ".")
    assert result.exit_code == 2
    assert result.stdout.count("⚠") == 1
    assert "nothing was verified" in result.stderr


def test_helm_option_exits_2_if_helm_is_not_on_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    written(tmp_path, KUSTOMIZED)
    monkeypatch.setenv("PATH", str(tmp_path))
    result = run(tmp_path, monkeypatch, ".", "--helm")
    assert result.exit_code == 2
    assert "helm is not on PATH" in result.stderr
