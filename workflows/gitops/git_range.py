"""Load the manifests that GitOps would apply before and after a change.

The change leads from a `base` commit to a `tip` commit, or to the working tree if `tip` is None.
"""

import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial

from workflows.gitops.accounting.model import GitRange
from workflows.gitops.loading import load_tree
from workflows.gitops.repository.commits import Commit
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import (
    FileReader,
    FilteredFiles,
    Worktree,
    is_source_file,
    matches_any_pattern,
    paths_below,
)
from workflows.gitops.repository.git import Repository
from workflows.gitops.repository.settings import BadSettings, VerifySettings, read_settings
from workflows.gitops.tree import Tree


@dataclass(frozen=True, slots=True)
class LoadOptions:
    folder: str
    helm: str | None = None  # the program that renders charts, if they are to be rendered
    exclude: tuple[str, ...] = ()  # this and `unrelated` add to the settings of those names
    unrelated: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class _TreePaths:
    """Converts a file's *name*, which is relative to the repository's root, to the *path* by which trees know it.

    With `folder="../repo/clusters"`, the name `clusters/lab.yaml` has the path `../repo/clusters/lab.yaml`.
    """

    repository: Repository
    folder: str
    base: Commit

    def path_of(self, name: str) -> str:
        relative_to_folder = os.path.relpath(f"{self.repository.root_path}/{name}", os.path.realpath(self.folder))
        return os.path.normpath(f"{self.folder}/{relative_to_folder}")

    def names_by_path(self, names: Iterable[str]) -> dict[str, str]:
        return {self.path_of(name): name for name in names}

    def symlink_targets(self, names: set[str]) -> dict[str, str]:
        """Map each path that reaches one of these files through a symlink to the path of that file."""
        aliases = _symlink_aliases(self.base.list_symlinks(), names)
        return {self.path_of(alias): self.path_of(name) for alias, name in aliases}

    def list_base_files(self) -> dict[str, str]:
        return self.names_by_path(self.base.list_file_names())


@contextmanager
def open_git_range(
    folder: str, revision_range: str, helm: str | None = None, unrelated: tuple[str, ...] = ()
) -> Iterator[GitRange]:
    """Yield the manifests after and before `revision_range`, and the files that differ.

    `A..B` compares B (by default HEAD) with the merge base of A and B. `A` alone compares the working tree with A.
    `unrelated` adds to the setting of that name. Raises CommitUnavailable, BadSettings or YamlLimitExceeded.
    """
    repository = Repository(folder)
    try:
        tip, base = _resolve_range(repository, revision_range)
        options = LoadOptions(folder, helm, unrelated=unrelated)
        yield compare_with_base(load_tip(repository, tip, options), tip, base, options)
    finally:
        repository.close()


def load_tip(repository: Repository | None, tip: Commit | None, options: LoadOptions) -> Tree:
    """Load the end of a range. `repository` is None outside of git. Raises BadSettings or YamlLimitExceeded."""
    folder = options.folder
    files = _tip_files(repository, tip)
    patterns = (*options.exclude, *read_settings(files, folder).exclude)
    if repository is None:
        return load_tree(DocumentCache(FilteredFiles(files, folder, patterns)), folder, None, set(), options.helm)

    cache = DocumentCache(FilteredFiles(files, folder, patterns, repository.is_trackable))
    tree = load_tree(cache, folder, repository.root_path, repository.remote_urls(), options.helm)
    if tip is None:  # the working tree can have files that git ignores, or encrypts when they are committed
        tree.stores_plaintext = repository.stores_plaintext
        tree.is_trackable = repository.is_trackable
    return tree


def _tip_files(repository: Repository | None, tip: Commit | None) -> FileReader:
    return tip or Worktree(repository.root_path if repository else None)


def compare_with_base(after: Tree, tip: Commit | None, base: Commit, options: LoadOptions) -> GitRange:
    """Load the start of a range, whose end `load_tip` has returned. Raises CommitUnavailable or YamlLimitExceeded."""
    folder = options.folder
    repository = base.repository
    changed_names = base.find_changed_file_names(tip)
    if not changed_names:
        return unchanged_range(after)

    tip_settings = read_settings(_tip_files(repository, tip), folder)
    base_settings = _read_base_settings(base, folder)
    # Both ends exclude the same paths, so that a new exclusion does not look like a deletion.
    base_files = FilteredFiles(base, folder, (*options.exclude, *tip_settings.exclude))
    # The base reuses what was parsed for the tip, for each file that is the same in both.
    is_unchanged = partial(base.is_same_in_commit, tip) if tip else base.is_same_in_worktree
    base_cache = DocumentCache(base_files, after.document_cache, is_unchanged)
    before = load_tree(base_cache, folder, repository.root_path, repository.remote_urls(), options.helm)

    def is_listed_as_unrelated(path: str) -> bool:
        # Both commits must list it. If one sufficed, a pull request could hide its own changes.
        for settings in (tip_settings, base_settings):
            patterns = (*settings.exclude, *settings.unrelated, *options.exclude, *options.unrelated)
            if not matches_any_pattern(path, folder, patterns):
                return False
        return True

    paths = _TreePaths(repository, folder, base)
    return GitRange(
        after=after,
        before=before,
        changed_files=paths.names_by_path(sorted(changed_names)),
        symlink_targets=paths.symlink_targets(changed_names),
        is_listed_as_unrelated=is_listed_as_unrelated,
        list_base_files=paths.list_base_files,
    )


def unchanged_range(tree: Tree) -> GitRange:
    return GitRange(after=tree, before=tree, changed_files={})


def _resolve_range(repository: Repository, revision_range: str) -> tuple[Commit | None, Commit]:
    """Return the end of the range, which is None for the working tree, and its start."""
    since, dots, _ = revision_range.partition("..")
    if not dots:
        return None, Commit(repository, since)

    # A `Commit` is the merge base of `revision` and `tip`, so passing one hash as both selects that very commit.
    tip_hash = repository.resolve_commit(_end_revision(revision_range))
    tip = Commit(repository, revision=tip_hash, tip=tip_hash)
    base = Commit(repository, revision=since or "HEAD", tip=tip_hash)
    return tip, base


def leads_backwards(folder: str, revision_range: str) -> bool:
    """Return whether the range ends at an ancestor of its start, so that it has no commits."""
    repository = Repository(folder)
    start = repository.resolve_commit(base_revision_of(revision_range))
    end = repository.resolve_commit(_end_revision(revision_range))
    return start != end and repository.find_merge_base(start, end) == end


def base_revision_of(revision_range: str) -> str:
    """Return the start of a range: `main` for `main..topic`, and `HEAD` for `..topic`."""
    return revision_range.partition("..")[0] or "HEAD"


def _end_revision(revision_range: str) -> str:
    """Return `B` for `A..B` or `A...B`, and `HEAD` for `A..`."""
    _, _, until = revision_range.partition("..")
    return until.removeprefix(".") or "HEAD"


def _read_base_settings(base: Commit, folder: str) -> VerifySettings:
    with suppress(BadSettings):  # a range that repairs a broken settings file must not fail on the old one
        return read_settings(base, folder)
    return VerifySettings()


def _symlink_aliases(links: dict[str, str], names: set[str]) -> Iterator[tuple[str, str]]:
    """Yield each other name that a symlink gives to a changed file, with that file."""
    for link, target in links.items():
        for name in names:
            if name == target or name.startswith(f"{target}/"):
                yield link + name.removeprefix(target), name


def find_uncommitted_manifests(folder: str, revision_range: str, after: Tree) -> list[str]:
    """Return the manifests that differ in the working tree, if the range ends at HEAD and so leaves them out."""
    repository = Repository(folder)
    if ".." not in revision_range:  # the range ends at the working tree
        return []
    if repository.resolve_commit(_end_revision(revision_range)) != repository.resolve_commit("HEAD"):
        return []

    # A file counts if the loaded tree uses it, or if it is a manifest in the working tree.
    known_paths = (*after.paths, *after.chart_template_paths, *after.used_files)
    manifests = {repository.relative_path(path) for path in known_paths}
    on_disk = DocumentCache(Worktree(repository.root_path))
    uncommitted = repository.list_changed_files("HEAD") | repository.list_untracked_files()
    dirty_files = paths_below(repository.relative_path(folder), sorted(uncommitted))
    for name in dirty_files:
        if is_source_file(name) and on_disk.is_manifest(f"{repository.root_path}/{name}"):
            manifests.add(name)
    return [name for name in dirty_files if name in manifests]
