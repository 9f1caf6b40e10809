"""Which files of a tree are read, and the errors for unreadable ones."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from guards.shared.yaml_reading import YamlLimitExceeded
from tests.support.verify.trees import written
from workflows.gitops.repository import files
from workflows.gitops.repository.files import (
    FilteredFiles,
    UnreadableFile,
    Worktree,
    is_hidden,
    path_prefixes,
    paths_below,
)


def names(found: Iterator[str], folder: Path) -> list[str]:
    return [path.removeprefix(f"{folder}/") for path in found]


def test_manifests_are_listed_in_order_skipping_hidden_and_symlinked_folders(tmp_path: Path) -> None:
    """A folder's own files come before those of the folders in it."""
    listed = ["a.yaml", "Kustomization", "b/c.yml", "b/d/e.json", "b/d/f/g.yaml", "d.yaml/h.yaml", "i/j.yaml"]
    written(tmp_path, dict.fromkeys([*listed, "x.txt", "kustomization", ".git/x.yaml", "b/.x/x.yaml"], ""))
    (tmp_path / "z").symlink_to("b")
    expected = ["Kustomization", "a.yaml", *listed[2:]]
    assert names(Worktree().list_files(f"{tmp_path}/b/.."), tmp_path) == expected


def test_unreadable_folder_does_not_prevent_reading_the_others(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The permission error is simulated, because root can read every folder."""
    written(tmp_path, {"closed/x.yaml": "", "open/x.yaml": ""})
    real = os.scandir

    def scandir(path: str) -> object:
        if path.endswith("closed"):
            raise PermissionError(13, "Permission denied")
        return real(path)

    monkeypatch.setattr(os, "scandir", scandir)
    tree = Worktree()
    assert names(tree.list_files(str(tmp_path)), tmp_path) == ["closed", "open/x.yaml"]
    with pytest.raises(UnreadableFile, match="Permission denied"):
        tree.read_text(f"{tmp_path}/closed")
    assert tree.read_text(f"{tmp_path}/open") is None


def test_file_is_read_as_text_up_to_the_size_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(files, "MAX_FILE_BYTES", 9)
    monkeypatch.chdir(written(tmp_path, {"a.yaml": "\ufeffa: ä\n", "b/c.yaml": "b: 12345\n"}))
    tree = Worktree()
    assert [tree.read_text(path) for path in ("a.yaml", "b/c.yaml", "b/gone.yaml", "a.yaml/x")] == [
        *("a: ä\n", "b: 12345\n"),
        *(None, None),
    ]
    written(tmp_path, {"a.yaml": "b: 1234567\n"})
    with pytest.raises(UnreadableFile, match="at most 9 bytes"):
        tree.read_text("a.yaml")


@pytest.mark.parametrize(
    ("target", "why"),
    [
        ("gone", "a broken symlink"),
        ("../gone", "a symlink that points outside this tree"),
        ("../outside.yaml", "a symlink that points outside this tree"),
        ("../treehouse/x.yaml", "a symlink that points outside this tree"),
        ("x.yaml", "Too many levels of symbolic links"),
        ("pipe", "not a regular file"),
        ("latin", "not UTF-8 text"),
        ("a.yaml", ""),
        ("..", ""),
    ],
)
@pytest.mark.parametrize("repository", [True, False])
def test_symlink_is_followed_only_to_a_readable_target_within_the_tree(
    target: str, why: str, repository: bool, tmp_path: Path
) -> None:
    """Outside a git repository, symlinks may not leave the folder being verified."""
    tree = written(tmp_path / "tree", {"a.yaml": "a: 1\n", "../outside.yaml": "", "../treehouse/x.yaml": ""})
    os.mkfifo(tree / "pipe")
    (tree / "latin").write_bytes(b"\xe4")
    (tree / "x.yaml").symlink_to(target)
    known = Worktree(str(tree) if repository else None)
    assert f"{tree}/x.yaml" in known.list_files(str(tree))
    if why:
        with pytest.raises(UnreadableFile, match=f"^{why}$"):
            known.read_text(f"{tree}/x.yaml")
    else:
        assert known.read_text(f"{tree}/x.yaml") == (None if target == ".." else "a: 1\n")


def test_verify_can_read_files_outside_the_verified_folder_but_not_outside_the_repository(tmp_path: Path) -> None:
    written(tmp_path, {"repo/lab/x.yaml": "", "repo/base.yaml": "a: 1\n", "outside.yaml": "b: 1\n"})
    within, alone = Worktree(f"{tmp_path}/repo"), Worktree()
    for tree in (within, alone):
        assert len(list(tree.list_files(f"{tmp_path}/repo/lab"))) == 1
        assert tree.read_text(f"{tmp_path}/repo/lab/../base.yaml") == "a: 1\n"
    assert alone.read_text(f"{tmp_path}/outside.yaml") == "b: 1\n"
    for name in ("outside.yaml", "gone.yaml"):
        assert within.read_text(f"{tmp_path}/{name}") is None
    assert Worktree("/").read_text(f"{tmp_path}/outside.yaml") == "b: 1\n"


class Listed:
    """A fake file tree that has only paths."""

    def __init__(self, *paths: str) -> None:
        self._paths = paths

    def read_text(self, path: str) -> str | None:
        return f"text of {path}"

    def list_files(self, folder: str) -> Iterator[str]:
        return iter(self._paths)


TREE = Listed("lab/a.yaml", "lab/samples/b/c.yaml", "lab/Xen/d.yaml", "lab/e.yaml")


@pytest.mark.parametrize(
    ("patterns", "out"),
    [
        ((), []),
        (("samples",), [1]),
        (("samples/b/",), [1]),
        (("en", "lab"), []),
        (("Xen/", "a.*"), [0, 2]),
        (("*.yaml",), [0, 1, 2, 3]),
    ],
)
def test_exclude_patterns_are_relative_to_the_verified_folder(patterns: tuple[str, ...], out: list[int]) -> None:
    tree = FilteredFiles(TREE, "lab", patterns)
    paths = list(TREE.list_files("lab"))
    assert list(tree.list_files("lab")) == [path for number, path in enumerate(paths) if number not in out]
    assert tree.excluded_paths == {paths[number] for number in out}
    assert tree.read_text("lab/samples/b/c.yaml") == "text of lab/samples/b/c.yaml"


def test_git_ignored_files_are_skipped_unless_verified_folder_is_itself_ignored() -> None:
    ignored = {"lab/a.yaml", "lab/e.yaml", "built"}
    for folder, count in (("lab", 2), ("built", 4)):
        tree = FilteredFiles(TREE, folder, (), lambda path: path not in ignored)
        assert (len(list(tree.list_files(folder))), tree.excluded_paths) == (count, set())


@pytest.mark.parametrize(
    ("limit", "enough", "said"),
    [("MAX_FILES", 4, "3 YAML and JSON files"), ("MAX_FOLDER_DEPTH", 3, "2 nested folders")],
)
def test_listing_files_raises_an_error_only_above_the_file_count_or_folder_depth_limit(
    limit: str, enough: int, said: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(files, limit, enough)
    assert len(list(FilteredFiles(TREE, "lab", ()).list_files("lab"))) == 4
    monkeypatch.setattr(files, limit, enough - 1)
    with pytest.raises(YamlLimitExceeded, match=f"^{said}$"):
        list(FilteredFiles(TREE, "lab", ()).list_files("lab"))


@pytest.mark.parametrize(
    ("path", "hidden"), [(".x.yaml", False), ("a/b/x.yaml", False), (".a/x.yaml", True), ("a/.b/c/x.yaml", True)]
)
def test_file_in_a_dot_folder_counts_as_hidden_but_a_dot_file_does_not(path: str, hidden: bool) -> None:
    assert is_hidden(path) is hidden


def test_path_is_expanded_into_a_list_of_its_parent_folders_and_itself() -> None:
    assert path_prefixes("a/b/c") == ["a", "a/b", "a/b/c"]


def test_exclude_pattern_may_have_leading_dot_slash_and_trailing_slash(tmp_path: Path) -> None:
    folder = str(written(tmp_path, {"samples/a.yaml": "", "b.yaml": ""}))
    assert list(FilteredFiles(Worktree(), folder, ("./samples/",)).list_files(folder)) == [f"{folder}/b.yaml"]


def test_symlinked_folder_cannot_escape_a_tree_without_git(tmp_path: Path) -> None:
    written(tmp_path, {"tree/a.yaml": "", "outside/b.yaml": ""})
    (tmp_path / "tree/link").symlink_to("../outside")
    worktree = Worktree()
    list(worktree.list_files(f"{tmp_path}/tree"))
    assert worktree.read_text(f"{tmp_path}/tree/link/b.yaml") is None


def test_filtering_paths_by_folder_keeps_only_those_inside_the_folder() -> None:
    assert [paths_below(folder, ["a/x", "ab/x"]) for folder in (".", "a")] == [["a/x", "ab/x"], ["a/x"]]
