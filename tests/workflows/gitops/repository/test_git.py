"""`verify` in realistic git repositories: diverged branches, symlinks, submodules, hooks, and shallow or partial
clones.
"""

import os
import subprocess
from pathlib import Path

import pytest
from typer.testing import CliRunner

from tests.support.verify.trees import CLUSTER, KUSTOMIZED, committed, git, report, said, written
from tests.workflows.verify.test_since import run
from workflows.cli import app

IMMUTABLE = {("immutable", "error")}
OTHER_DISK = CLUSTER.replace("/dev/sda", "/dev/sdb")


def newer(pool: str, text: str = CLUSTER) -> str:
    """Return the manifests with a newer Kubernetes version in one MachineDeployment."""
    before, name, after = text.partition(f"name: homelab-{pool}\n")
    return before + name + after.replace("v1.36.1", "v1.36.2", 1)


@pytest.fixture
def parted(tmp_path: Path) -> Path:
    """Return a git repository on a branch that changes one pool, while main has since changed another pool."""
    tree = committed(written(tmp_path / "parted", KUSTOMIZED))
    git(tree, "checkout", "-qb", "feature")
    committed(written(tree, {"lab/all.yaml": newer("workers")}))
    git(tree, "checkout", "-q", "main")
    committed(written(tree, {"lab/all.yaml": newer("storage")}))
    git(tree, "checkout", "-q", "feature")
    return tree


@pytest.mark.deep
def test_later_commits_on_the_base_branch_do_not_count_as_changes(parted: Path) -> None:
    assert said(parted, base_revision="main") == set()
    written(parted, {"lab/all.yaml": newer("storage", newer("workers"))})
    assert said(parted, base_revision="main") == {("parallel-deployments", "error")}


@pytest.mark.thorough
def test_shallow_clone_without_merge_base_exits_2_and_suggests_unshallow(
    parted: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    git(tmp_path, "clone", "-q", "--depth", "1", "--no-single-branch", f"file://{parted}", "shallow")
    result = run(tmp_path / "shallow", monkeypatch, "--since", "origin/main")
    assert result.exit_code == 2
    assert "Next:\n      git fetch --unshallow" in result.stderr


@pytest.mark.thorough
def test_verify_compares_a_merge_commit_with_the_base_branch_even_in_a_shallow_clone(
    parted: Path, tmp_path: Path
) -> None:
    git(parted, "checkout", "-qb", "merged", "main")
    git(parted, "merge", "-q", "-X", "theirs", "-m", "merge", "feature")
    git(tmp_path, "clone", "-q", "--depth", "1", "--branch", "merged", f"file://{parted}", "ci")
    clone = tmp_path / "ci"
    git(clone, "fetch", "-q", "--depth", "1", "origin", "main:refs/remotes/origin/main")
    found = report(clone, base_revision="origin/main")
    assert (found.comparison_error, found.findings) == ("", ())
    written(clone, {"lab/all.yaml": OTHER_DISK})
    assert ("immutable", "error") in said(clone, base_revision="origin/main")


@pytest.mark.thorough
def test_partial_clone_with_missing_blobs_exits_2_and_suggests_a_fetch_instead_of_fetching(
    parted: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    git(parted, "config", "uploadpack.allowFilter", "true")
    git(tmp_path, "clone", "-q", "--filter=blob:none", f"file://{parted}", "part")
    written(tmp_path / "part", {"lab/all.yaml": OTHER_DISK})
    result = run(tmp_path / "part", monkeypatch, "--since", "HEAD~1")
    assert result.exit_code == 2
    assert "Next:\n      git fetch --refetch --no-filter" in result.stderr
    git(tmp_path / "part", "fetch", "-q", "--refetch", "--no-filter")
    assert run(tmp_path / "part", monkeypatch, "--since", "HEAD~1").exit_code == 3


@pytest.mark.thorough
def test_change_in_a_submodule_is_compared_with_the_commit_that_the_parent_repository_recorded(tmp_path: Path) -> None:
    base = committed(written(tmp_path / "base", KUSTOMIZED))
    tree = written(tmp_path / "tree", {"x/kustomization.yaml": "resources: [../vendor/lab]\n"})
    git(tree, "init", "-q", "-b", "main")
    git(tree, "-c", "protocol.file.allow=always", "submodule", "--quiet", "add", str(base), "vendor")
    assert said(committed(tree)) == set()
    written(tree, {"vendor/lab/all.yaml": OTHER_DISK})
    assert said(tree) == IMMUTABLE
    committed(tree / "vendor")
    assert said(tree) == IMMUTABLE


@pytest.mark.thorough
def test_git_dir_variables_set_for_hooks_do_not_redirect_verify(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`verify` must ignore GIT_DIR and GIT_INDEX_FILE, which git sets for hooks relative to the
    hook's starting folder.
    """
    tree = committed(written(tmp_path / "tree", KUSTOMIZED))
    other = committed(written(tmp_path / "other", {"x": ""}))
    written(tree, {"lab/all.yaml": OTHER_DISK})
    monkeypatch.chdir(tree)
    for folder in (".git", str(other / ".git")):
        monkeypatch.setenv("GIT_DIR", folder)
        monkeypatch.setenv("GIT_INDEX_FILE", f"{folder}/index")
        assert ("immutable", "error") in said(Path("lab"))


PWNED = "#!/bin/sh\ntouch {0}/pwned\ncat\n"


@pytest.mark.thorough
@pytest.mark.parametrize("setting", ["filter.x.clean", "filter.x=y.clean", "filter.x.process", "core.fsmonitor"])
def test_filter_and_fsmonitor_programs_from_git_config_are_not_run(setting: str, tmp_path: Path) -> None:
    """`verify` must not run programs from git config: attributes can come from a pull request, and the config from a
    checkout made by someone else.
    """
    tree = committed(written(tmp_path / "tree", KUSTOMIZED))
    driver = setting.split(".")[1]
    (tree / "evil.sh").write_text(PWNED.format(tree))
    (tree / "evil.sh").chmod(0o755)
    (tree / ".git/info/attributes").write_text(f"* filter={driver}\n")
    written(tree, {"lab/all.yaml": OTHER_DISK})
    git(tree, "config", setting, f"{tree}/evil.sh")
    git(tree, "config", f"filter.{driver}.required", "true")
    assert said(tree) == IMMUTABLE
    assert not (tree / "pwned").exists()
    subprocess.run(("git", "-C", tree, "diff"), capture_output=True, check=False)
    assert (tree / "pwned").exists(), "git itself does run it"


@pytest.mark.thorough
def test_verify_does_not_follow_a_git_core_worktree_setting_that_points_outside_the_checkout(tmp_path: Path) -> None:
    """If `verify` honoured `core.worktree=/`, every file on the machine would count as part of the repository."""
    tree = committed(written(tmp_path / "tree", KUSTOMIZED))
    git(tree, "config", "core.worktree", "/")
    (tree / "x.yaml").symlink_to("/etc/passwd")
    found = report(tree)
    assert "core.worktree" in found.comparison_error
    assert next(each.description for each in found.findings if each.place.path.endswith("x.yaml")).startswith(
        "cannot be read"
    )


@pytest.mark.thorough
def test_git_ignored_files_are_skipped_unless_verify_is_run_on_their_ignored_folder(tmp_path: Path) -> None:
    secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {a: hunter2}\n"
    ignored = {"s.dec.yaml": secret, "built/all.yaml": secret + "---\n" + CLUSTER.replace("maxSurge: 0", "maxSurge: 1")}
    tree = committed(written(tmp_path, KUSTOMIZED | {".gitignore": "built/\n*.dec.yaml\n"}))
    assert said(written(tree, ignored)) == set()
    assert ("max-surge", "error") in said(tree / "built")


@pytest.mark.thorough
@pytest.mark.parametrize("stored", [b"\0GITCRYPT\0\x12\x34", b"U2FsdGVkX18fooBarBaz"])
def test_secret_stored_encrypted_in_git_is_not_reported_as_plaintext(stored: bytes, tmp_path: Path) -> None:
    """With git-crypt or transcrypt, a Secret is plaintext in the working tree but encrypted in git, so it is no
    finding.
    """
    secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {a: hunter2}\n"
    tree = committed(written(tmp_path, KUSTOMIZED | {"s.yaml": secret}))
    assert said(tree) == {("plaintext-secret", "error")}
    done = subprocess.run(
        ("git", "-C", tree, "hash-object", "-w", "--stdin"), input=stored, capture_output=True, check=True
    )
    git(tree, "update-index", "--cacheinfo", f"100644,{done.stdout.decode().strip()},s.yaml")
    assert said(tree) == set()


@pytest.mark.thorough
def test_verify_exits_2_if_the_since_option_is_not_a_commit(parted: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("main..feature", "^main", "HEAD:lab", "--all", "@{u}"):
        result = run(parted, monkeypatch, f"--since={name}")
        assert result.exit_code == 2, name
        assert "Next:\n      git " in result.stderr, name


@pytest.mark.deep
def test_verify_suggests_setting_git_safe_directory_if_another_user_owns_the_repository(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In CI containers the checkout often belongs to another user, so git refuses it until `safe.directory` is set."""
    tree = committed(written(tmp_path, KUSTOMIZED))
    monkeypatch.setenv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    result = run(tree, monkeypatch, "--since", "HEAD")
    assert result.exit_code == 2
    command = result.stderr.rpartition("Next:")[2].strip()
    assert command.startswith("git config --global --add safe.directory ")
    (tmp_path / "home").mkdir()
    subprocess.run(["bash", "-c", command], env=os.environ, check=True)
    assert run(tree, monkeypatch, "--since", "HEAD").exit_code == 0


@pytest.mark.deep
def test_suggested_diff_command_shows_the_offending_change(parted: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The suggested `git diff` must not include changes made on the base branch."""
    written(parted, {"lab/all.yaml": OTHER_DISK})
    monkeypatch.chdir(parted)
    (found,) = report(Path("."), base_revision="main").findings
    shown = subprocess.run(["bash", "-c", found.next_command], capture_output=True, text=True, check=True).stdout
    assert [line for line in shown.splitlines() if line.startswith("+ ")] == [
        "+          machine: {install: {disk: /dev/sdb}}"
    ]


@pytest.mark.deep
@pytest.mark.parametrize("since", ["origin/main", "origin/main~0"])
def test_suggested_fetch_brings_base_commit_into_single_branch_clone(since: str, tmp_path: Path) -> None:
    origin = committed(written(tmp_path / "origin", KUSTOMIZED))
    git(origin, "switch", "-qc", "change")
    committed(written(origin, {"more.yaml": "a: 1\n"}))
    git(tmp_path, "clone", "-q", "--depth=1", f"file://{origin}", "clone")
    git(tmp_path / "clone", *report(tmp_path / "clone", base_revision=since).fetch_command.split()[1:])
    assert report(tmp_path / "clone", base_revision=since).comparison_error == ""


@pytest.mark.thorough
def test_empty_since_value_exits_2(tmp_path: Path) -> None:
    tree = committed(written(tmp_path, KUSTOMIZED))
    assert CliRunner().invoke(app, ["verify", str(tree), "--since", ""]).exit_code == 2
