"""Without `--since`, `verify` judges a branch as one change, and never passes in silence without a comparison."""

import subprocess
from pathlib import Path

import pytest
from click.testing import Result
from typer.testing import CliRunner

from tests.support.verify.trees import CLUSTER, KUSTOMIZED, committed, git, written
from workflows.cli import app

pytestmark = pytest.mark.thorough

BAD_CHANGE = {"lab/all.yaml": CLUSTER.replace("/dev/sda", "/dev/sdb")}  # edits an immutable template


@pytest.fixture
def origin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return committed(written(tmp_path / "origin", KUSTOMIZED))


def run(folder: Path) -> Result:
    return CliRunner().invoke(app, ["verify", str(folder)])


def clone(origin: Path, *flags: str) -> Path:
    git(origin.parent, "clone", "-q", *flags, f"file://{origin}", "clone")
    return origin.parent / "clone"


def commit_bad_change_and_another(folder: Path) -> None:
    committed(written(folder, BAD_CHANGE))
    committed(written(folder, {"README.md": "text"}))


def assert_finds_the_change(folder: Path) -> None:
    result = run(folder)
    assert result.exit_code == 3
    assert "immutable" in result.stdout


def test_branch_without_a_remote(origin: Path) -> None:
    git(origin, "switch", "-qc", "topic")
    commit_bad_change_and_another(origin)
    assert_finds_the_change(origin)


@pytest.mark.parametrize("default", ["main", "production"])
def test_pushed_branch_that_tracks_itself_and_its_detached_checkout(origin: Path, default: str) -> None:
    git(origin, "branch", "-M", default)
    folder = clone(origin)
    git(folder, "switch", "-qc", "topic")
    commit_bad_change_and_another(folder)
    git(folder, "push", "-qu", "origin", "topic")
    assert_finds_the_change(folder)
    git(folder, "switch", "-q", "--detach")
    assert_finds_the_change(folder)


@pytest.mark.deep
def test_later_commits_of_the_default_branch_are_not_changes_of_the_branch(origin: Path) -> None:
    git(origin, "branch", "topic")
    commit_bad_change_and_another(origin)
    git(origin, "switch", "-q", "topic")
    assert run(committed(written(origin, {"other.yaml": "a: 1\n"}))).exit_code == 0


def test_unpushed_commits_of_the_default_branch(origin: Path) -> None:
    folder = clone(origin)
    commit_bad_change_and_another(folder)
    assert_finds_the_change(folder)


@pytest.mark.parametrize("default", ["main", "production"])
def test_default_branch_is_judged_by_its_uncommitted_changes_or_else_by_its_last_commit(
    origin: Path, default: str
) -> None:
    git(origin, "branch", "-M", default)
    assert_finds_the_change(written(origin, BAD_CHANGE))
    assert_finds_the_change(written(committed(origin), {"verify.sarif": ""}))


@pytest.mark.parametrize("flags", [("--depth=1", "-b", "topic"), ("--single-branch", "-b", "topic")])
def test_clone_without_the_default_branch_fails_with_a_command_that_fetches_it(
    origin: Path, flags: tuple[str, ...]
) -> None:
    git(origin, "switch", "-qc", "topic")
    commit_bad_change_and_another(origin)
    git(origin, "switch", "-q", "main")
    folder = clone(origin, *flags)
    result = run(folder)
    assert result.exit_code == 2
    subprocess.run(["sh", "-c", result.stderr.rpartition("Next:")[2]], cwd=folder, check=True, capture_output=True)
    assert_finds_the_change(folder)


def test_shallow_clone_of_the_default_branch_fails(origin: Path) -> None:
    committed(written(origin, BAD_CHANGE))
    assert run(clone(origin, "--depth=1")).exit_code == 2


def test_default_branch_is_not_guessed_among_unusual_names(origin: Path) -> None:
    git(origin, "branch", "-M", "production")
    git(origin, "switch", "-qc", "topic")
    assert run(origin).exit_code == 2


@pytest.mark.deep
def test_repository_without_a_commit_passes_with_a_note(tmp_path: Path) -> None:
    git(written(tmp_path, KUSTOMIZED), "init", "-q")
    result = run(tmp_path)
    assert result.exit_code == 0
    assert "were not verified" in result.stderr
