"""The git commands that `verify` runs, and the parsing of their output. The resulting findings are tested elsewhere."""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.support.verify.trees import committed, git, written
from workflows.gitops.repository import git as asked
from workflows.gitops.repository.commits import Commit
from workflows.gitops.repository.files import UnreadableFile
from workflows.gitops.repository.git import CommitUnavailable, Repository

Opened = Callable[[Path | str], Repository]
ODD = os.fsdecode(b"\xff.yaml")


@pytest.fixture
def opened() -> Iterator[Opened]:
    with ExitStack() as stack:
        yield lambda folder: stack.enter_context(closing(Repository(str(folder))))


@pytest.fixture(scope="module")
def tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a repository with a submodule, a symlink, unusual names and bytes, and some uncommitted changes."""
    top = tmp_path_factory.mktemp("repository").resolve()
    files = {"a\tb\n.yaml": "a: 1\n", ODD: "", "lab/all.yaml": "a: 1\n", "lab/x/y.yml": "\ufeffb: ü\n", "notes.txt": ""}
    hidden = {".config/x.yaml": "", "lab/.x/y.yaml": "", ".gitignore": "built/\n*.log.yaml\n"}
    written(top / "tree", files | hidden)
    (top / "tree/lab/link.yaml").symlink_to("../notes.txt")
    (top / "tree/latin.yaml").write_bytes(b"\xe4")
    committed(written(top / "vendored", {"v/w.yaml": "a: 1\n", "same.yaml": ""}))
    git(top / "tree", "init", "-q", "-b", "main")
    git(top / "tree", "-c", "protocol.file.allow=always", "submodule", "-q", "add", "../vendored", "vendor")
    committed(top / "tree")
    written(top / "tree", {"lab/all.yaml": "a: 2\n", "vendor/v/w.yaml": "a: 2\n", "new.yaml": ""})
    written(top / "tree", {"built/x/y.yaml": "", "lab/z.log.yaml": ""})
    return top / "tree"


@pytest.mark.thorough
def test_files_of_a_git_commit_can_be_listed_and_read_like_files_in_the_working_tree(
    opened: Opened, tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The files of a commit include those of submodules. Hidden folders are skipped unless they are listed directly."""
    monkeypatch.chdir(tree.parent)
    commit = Commit(opened("tree"), "HEAD")
    lab = ["lab/all.yaml", "lab/link.yaml", "lab/x/y.yml"]
    top = ["a\tb\n.yaml", *lab, "latin.yaml", "vendor/same.yaml", "vendor/v/w.yaml", ODD]
    assert list(commit.list_files("tree")) == [f"tree/{name}" for name in top]
    assert list(commit.list_files("tree/lab/x/..")) == [f"tree/{name}" for name in lab]
    assert list(commit.list_files("tree/.config")) == ["tree/.config/x.yaml"]
    read = ["lab/all.yaml", "lab/x/y.yml", "vendor/v/w.yaml", "lab/link.yaml", "new.yaml"]
    assert [commit.read_text(f"tree/{name}") for name in read] == ["a: 1\n", "b: ü\n", "a: 1\n", "", None]
    with pytest.raises(UnreadableFile, match="not UTF-8 text"):
        commit.read_text("tree/latin.yaml")
    same = [name for name in (*top, "new.yaml") if commit.is_same_in_worktree(f"tree/{name}")]
    assert same == [name for name in top if name not in ("lab/all.yaml", "vendor/v/w.yaml")]


@pytest.mark.thorough
def test_symlink_counts_as_changed_when_its_target_changed(opened: Opened, tree: Path) -> None:
    commit = Commit(opened(tree), "HEAD")
    assert commit.is_same_in_worktree(f"{tree}/lab/link.yaml")
    commit.changed_file_names.add("notes.txt")
    assert not commit.is_same_in_worktree(f"{tree}/lab/link.yaml")


@pytest.mark.thorough
def test_missing_submodule_commit_is_reported_with_fetch_command(opened: Opened, tmp_path: Path) -> None:
    inner = committed(written(tmp_path / "tree/it's", {"x.yaml": ""}))
    commit = committed(tmp_path / "tree") and git(inner, "rev-parse", "HEAD").strip()
    (inner / ".git").rename(tmp_path / "old")
    committed(written(inner, {"other.yaml": ""}))
    with pytest.raises(
        CommitUnavailable, match=f"^submodule it's: there is no commit {commit} in this repository$"
    ) as caught:
        Commit(opened(tmp_path / "tree"), "HEAD")
    assert caught.value.fetch_command == "git -C 'it'\"'\"'s' fetch --all"


@pytest.mark.thorough
def test_file_counts_as_part_of_the_repository_unless_git_ignores_it(
    opened: Opened, tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tree / "lab")
    known = opened(".")
    paths = ("all.yaml", "../new.yaml", "..", "../built", "../built/x/y.yaml", "z.log.yaml")
    assert [known.is_trackable(path) for path in paths] == [True, True, True, False, False, False]
    assert [known.stores_plaintext(path) for path in paths] == [True, True, True, False, False, False]
    assert [known.relative_path(path) for path in ("..", ".", "../../vendored/x")] == [".", "lab", "../vendored/x"]
    assert known.list_untracked_files()
    assert not opened(tree.parent / "vendored").list_untracked_files()


@pytest.mark.thorough
def test_listing_the_git_remote_urls_skips_a_remote_that_has_no_url(opened: Opened, tmp_path: Path) -> None:
    committed(written(tmp_path, {"x": ""}))
    git(tmp_path, "remote", "add", "lab", "https://git.example.org/lab.git")
    git(tmp_path, "config", "remote.none.fetch", "+refs/*:refs/*")  # it has no address
    assert opened(tmp_path).remote_urls() == {"https://git.example.org/lab.git"}


@pytest.mark.parametrize(
    ("name", "remotes", "fetch"),
    [
        ("gone", [], "git log --all --oneline"),
        ("gone", ["lab"], "git fetch --all --tags"),
        ("lab/a b", ["lab"], "git fetch lab 'a b:refs/remotes/lab/a b'"),
        ("feature/x", ["lab"], "git fetch --all --tags"),
        ("origin/main", [], "git fetch origin main:refs/remotes/origin/main"),
    ],
)
@pytest.mark.thorough
def test_missing_commit_is_reported_with_fetch_command(
    opened: Opened, name: str, remotes: list[str], fetch: str, tmp_path: Path
) -> None:
    committed(written(tmp_path, {"x": ""}))
    for each in remotes:
        git(tmp_path, "remote", "add", each, "https://git.example.org/lab.git")
    with pytest.raises(CommitUnavailable, match=f"^there is no commit {name} in this repository$") as caught:
        opened(tmp_path).resolve_commit(name)
    assert caught.value.fetch_command == fetch


@pytest.mark.thorough
def test_branch_is_compared_with_its_merge_base(opened: Opened, tmp_path: Path) -> None:
    """If the base commit is a parent of HEAD, it is used as the merge base without a search.

    A "parent" line quoted in the commit message must not be mistaken for a real parent.
    """
    committed(written(tmp_path, {"x": ""}))
    began = git(tmp_path, "rev-parse", "HEAD").strip()
    other = git(tmp_path, "commit-tree", "-p", began, "-m", "other", "HEAD^{tree}").strip()
    git(tmp_path, "commit", "-q", "--allow-empty", "-m", "x", "-m", f"parent {other}")
    known = opened(tmp_path)
    assert [known.find_merge_base(each) for each in (began, other)] == [began, began]
    alone = git(tmp_path, "commit-tree", "-m", "alone", "HEAD^{tree}").strip()
    assert known.find_merge_base(alone) == alone


@pytest.mark.thorough
def test_verify_keeps_git_settings_from_environment_variables_when_it_adds_its_own(
    opened: Opened, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """CI may set safe.directory through GIT_CONFIG_* variables to read another user's checkout.

    Those variables must survive when `verify` adds its own settings to disable git filter programs.
    """
    tree = committed(written(tmp_path, {"x.yaml": "a: 1\n", "y.yaml": ""}))
    git(tree, "config", "filter.x.clean", "false")
    monkeypatch.setenv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1")
    for key, value in {"COUNT": "1", "KEY_0": "safe.directory", "VALUE_0": str(tree)}.items():
        monkeypatch.setenv(f"GIT_CONFIG_{key}", value)
    written(tree, {"x.yaml": "a: 2\n", "new.yaml": ""})
    assert opened(tree).list_changed_files("HEAD") == {"x.yaml"}


def test_git_failure_is_reported_as_a_one_line_error(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(CommitUnavailable, match=r"^git branch: fatal: .*gone"):
        asked.git_output(str(tree), "branch", "-m", "gone", "new")
    with pytest.raises(CommitUnavailable, match=r"^git config: no\.such$"):
        asked.git_output(str(tree), "config", "--get", "no.such")
    monkeypatch.setenv("PATH", str(tree))
    with pytest.raises(CommitUnavailable, match="git is not on PATH"):
        asked.git_output(str(tree), "status")


@pytest.mark.thorough
def test_corrupt_git_object_raises_without_leaking_gits_stderr(
    opened: Opened, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    """git's stderr must be captured, or git would print its own error about the corrupt object to the terminal."""
    committed(written(tmp_path, {"x": "a"}))
    known = opened(tmp_path)
    id = known.read_tree("HEAD")["x"].object_id
    assert known.read_blob(id) == b"a"
    damaged = tmp_path / ".git/objects" / id[:2] / id[2:]
    damaged.chmod(0o600)
    damaged.write_bytes(b"x")
    with pytest.raises(CommitUnavailable, match="partial clone"):
        opened(tmp_path).read_blob(id)
    assert capfd.readouterr().err == ""


@pytest.mark.thorough
def test_comparing_two_commits_tells_unchanged_files_from_changed_and_new_ones(tmp_path: Path) -> None:
    committed(written(tmp_path, {"same": "1", "changed": "1"}))
    committed(written(tmp_path, {"changed": "2", "new": "1"}))
    with closing(Repository(str(tmp_path))) as repository:
        now, before = Commit(repository, "HEAD"), Commit(repository, "HEAD~1")
        assert [name for name in ("same", "changed", "new") if now.is_same_in_commit(before, f"{tmp_path}/{name}")] == [
            "same"
        ]


@pytest.mark.thorough
def test_committed_folder_is_extracted_to_disk_only_if_it_has_changed(tmp_path: Path) -> None:
    tree = written(tmp_path / "tree", {"chart/templates/a.tpl": "old", "same/a": "linked"})
    (tree / "chart/link").symlink_to("../same/a")
    (tree / "chart/out").symlink_to("/etc/hostname")
    written(committed(tree), {"chart/templates/a.tpl": "new", "chart/charts/b.tgz": "fetched"})
    with closing(Repository(str(tree))) as repository:
        commit = Commit(repository, "HEAD")
        assert commit.materialize(f"{tree}/same", f"{tmp_path}/to") == f"{tree}/same"
        to = Path(commit.materialize(f"{tree}/chart", f"{tmp_path}/to"))
    found = {str(each.relative_to(to)): each.read_text() for each in to.rglob("*") if each.is_file()}
    assert found == {"templates/a.tpl": "old", "link": "linked", "charts/b.tgz": "fetched"}


@pytest.mark.thorough
def test_paths_in_a_forged_commit_cannot_escape_the_extraction_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tree = written(committed(written(tmp_path / "tree", {"a": "old"})), {"a": "new"})
    with closing(Repository(str(tree))) as repository:
        forged = dict.fromkeys(("a", "../up", f"{tmp_path}/absolute"), repository.read_tree("HEAD")["a"])
        monkeypatch.setattr(repository, "read_tree", lambda commit: forged)
        monkeypatch.chdir(tree)
        Commit(repository, "HEAD").materialize(".", f"{tmp_path}/to")
    assert sorted(os.listdir(tmp_path)) == ["to", "tree"]
