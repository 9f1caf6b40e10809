"""Read files from a git commit, through the same interface as the working tree.

A `path` is relative to the current directory, as elsewhere in `verify`. A `name` is relative to the repository root, as
git prints it.
"""

import os
from collections.abc import Iterator
from functools import cached_property
from pathlib import Path

from workflows.verify import shell
from workflows.verify.files import decode_text, is_hidden, is_source_file, path_prefixes, paths_below
from workflows.verify.git import SUBMODULE_MODE, SYMLINK_MODE, NoCommit, Repository, TreeEntry

MAX_SYMLINK_DEPTH = 8
"""The maximum length of a symlink chain."""


class Commit:
    """The files of the git commit that a change is compared with.

    That commit is the merge base of `name` and `tip`. `tip` is HEAD or a full commit hash.
    """

    def __init__(self, repository: Repository, name: str, tip: str = "HEAD") -> None:
        """Load the file list of the merge base. Raises NoCommit."""
        self.repository = repository
        self._files: dict[str, tuple[Repository, TreeEntry]] = {}
        self._names: set[str] = set()
        """All files and folders."""
        self._links_and_submodules: set[str] = set()
        """Symlinks and submodules, below which any path may exist."""
        self._absent_submodules: dict[str, TreeEntry] = {}
        """The submodules that are not checked out."""
        self.changed: set[str] = set()
        """Files that differ between this commit and the working tree."""

        commit = repository.resolve_commit(name)
        base = commit if name == tip else repository.find_merge_base(commit, tip)
        self._index_files(repository, base, prefix="")

    def _index_files(self, repository: Repository, commit: str, prefix: str) -> None:
        """Index the files of a git commit so that they can be read by path.

        The files of checked-out submodules are included, as of the commits at which they are pinned.
        """
        self.changed |= {prefix + name for name in repository.list_changed_files(commit)}
        for name, entry in repository.tree(commit).items():
            self._names.update(path_prefixes(prefix + name))
            if entry.mode in (SYMLINK_MODE, SUBMODULE_MODE):
                self._links_and_submodules.add(prefix + name)
            if entry.mode != SUBMODULE_MODE:
                self._files[prefix + name] = repository, entry
            elif os.path.exists(f"{repository.top}/{name}/.git"):
                submodule = repository.open_submodule(name)
                try:
                    self._index_files(submodule, submodule.resolve_commit(entry.id), f"{prefix}{name}/")
                except NoCommit as error:
                    fetch_command = f"git -C {shell.quote_path(name)} fetch --all"
                    raise NoCommit(f"submodule {name}: {error}", fetch_command) from error
            else:
                self._absent_submodules[prefix + name] = entry

    def find_changed_names(self, other: "Commit | None") -> set[str]:
        """Return the files and submodules that differ in another commit, or else in the working tree."""
        if other is None:
            pinned = self.repository.submodules()
            absent = {name for name in pinned if not os.path.exists(f"{self.repository.top}/{name}/.git")}
            old_pins = {name: entry.id for name, entry in self._absent_submodules.items()}
            moved = {name for name in absent | old_pins.keys() if pinned.get(name) != old_pins.get(name)}
            return self.changed | self._untracked | moved

        entries = self._entries()
        other_entries = other._entries()
        return {name for name in entries | other_entries if entries.get(name) != other_entries.get(name)}

    def _entries(self) -> dict[str, TreeEntry]:
        return {name: entry for name, (_, entry) in self._files.items()} | self._absent_submodules

    @cached_property
    def _untracked(self) -> set[str]:
        repositories = {repository for repository, _ in self._files.values()} | {self.repository}
        paths = []
        for repository in repositories:
            paths += [f"{repository.top}/{name}" for name in repository.list_untracked_files()]
        return set(map(self.repository.relative_path, paths))

    def list_names(self) -> list[str]:
        """Return the name of every file."""
        return list(self._files)

    def list_symlinks(self) -> dict[str, str]:
        """Return the target of each symlink, by name."""
        return {name: self._resolve_links(name) for name in self._links_and_submodules if name in self._files}

    def is_same(self, path: str) -> bool:
        """Return whether the file is identical in the working tree and in this commit."""
        name = self.repository.relative_path(path)
        target = self._resolve_links(name)
        return target in self._files and not {name, target} & self.changed

    def is_same_in(self, other: "Commit", path: str) -> bool:
        """Return whether the file is identical in both commits."""
        entry = self._resolve_entry(path)
        return entry is not None and entry == other._resolve_entry(path)

    def _resolve_entry(self, path: str) -> TreeEntry | None:
        name = self._resolve_links(self.repository.relative_path(path))
        return self._files[name][1] if name in self._files else None

    def read_text(self, path: str) -> str | None:
        name = self._resolve_links(self.repository.relative_path(path))
        if name not in self._files:
            return None
        return decode_text(self._content(name))

    def exists(self, path: str) -> bool:
        name = self.repository.relative_path(path)
        return name == "." or name in self._names or not self._links_and_submodules.isdisjoint(path_prefixes(name))

    def list_files(self, folder: str) -> Iterator[str]:
        return self._list_files(folder, hidden=False)

    def list_hidden_files(self, folder: str) -> Iterator[str]:
        return self._list_files(folder, hidden=True)

    def _list_files(self, folder: str, *, hidden: bool) -> Iterator[str]:
        root = self.repository.relative_path(folder)
        for name in sorted(self._files):
            is_inside = root == "." or name.startswith(f"{root}/")
            if not is_inside or not is_source_file(os.path.basename(name)):
                continue
            relative_path = os.path.relpath(name, root)
            if is_hidden(relative_path) is hidden:
                yield os.path.normpath(f"{folder}/{relative_path}")

    def materialize(self, folder: str, scratch: str) -> str:
        """Return a directory on disk that holds the folder as it was at this commit.

        That is `folder` itself if it is unchanged, else a copy in `scratch`. In the copy, symlinks become files. Chart
        archives from `helm dependency build` are not in git, so they are copied from the working tree.
        """
        root = self.repository.relative_path(folder)
        if not paths_below(root, [*self.changed, *self._untracked]):
            return folder

        files = {}
        for archive in Path(folder).glob("charts/*.tgz"):
            if archive.is_file():
                files[f"charts/{archive.name}"] = archive.read_bytes()

        for name in paths_below(root, [*self._files]):
            target = self._resolve_links(name)
            leaves_the_copy = any(part in ("", "..") for part in name.split("/"))
            if target in self._files and not leaves_the_copy:
                files[os.path.relpath(name, root)] = self._content(target)

        for name, content in files.items():
            Path(scratch, name).parent.mkdir(parents=True, exist_ok=True)
            Path(scratch, name).write_bytes(content)
        return scratch

    def _content(self, name: str) -> bytes:
        repository, entry = self._files[name]
        return repository.content(entry.id)

    def _resolve_links(self, name: str) -> str:
        """Resolve symlinks within the commit and return the target's name."""
        for _ in range(MAX_SYMLINK_DEPTH):
            if name not in self._files or self._files[name][1].mode != SYMLINK_MODE:
                break
            name = os.path.normpath(os.path.join(os.path.dirname(name), os.fsdecode(self._content(name))))
        return name
