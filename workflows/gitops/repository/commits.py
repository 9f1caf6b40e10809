"""Read files from a git commit, through the same interface as the working tree.

A `path` is relative to the current directory, as elsewhere in `verify`. A `name` is relative to the repository root, as
git prints it.
"""

import os
from collections.abc import Iterator
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from workflows.gitops.repository.files import decode_text, is_hidden, is_source_file, path_prefixes, paths_below
from workflows.gitops.repository.git import SUBMODULE_MODE, SYMLINK_MODE, CommitUnavailable, Repository, TreeEntry
from workflows.terminal import shell

_MAX_SYMLINK_DEPTH = 8


class _CommittedFile(NamedTuple):
    repository: Repository  # the repository or submodule that stores the file
    entry: TreeEntry


class Commit:
    """The files of the git commit that a change is compared with.

    That commit is the merge base of `revision` and `tip`. `tip` is HEAD or a full commit hash.
    """

    def __init__(self, repository: Repository, revision: str, tip: str = "HEAD") -> None:
        """Load the file list of the merge base. Raises CommitUnavailable."""
        self.repository = repository
        self._files: dict[str, _CommittedFile] = {}
        self._file_and_folder_names: set[str] = set()
        self._links_and_submodules: set[str] = set()  # symlinks and submodules, below which any path may exist
        self._absent_submodules: dict[str, TreeEntry] = {}  # the submodules that are not checked out
        self.changed_file_names: set[str] = set()  # tracked files that differ between this commit and the working tree

        commit = repository.resolve_commit(revision)
        base = commit if revision == tip else repository.find_merge_base(commit, tip)
        self._index_files(repository, base, prefix="")

    def _index_files(self, repository: Repository, commit: str, prefix: str) -> None:
        """Index the files of a git commit so that they can be read by path.

        The files of checked-out submodules are included, as of the commits at which they are pinned. `prefix` is
        the submodule's folder with a trailing slash, and empty for the main repository.
        """
        self.changed_file_names |= {prefix + name for name in repository.list_changed_files(commit)}
        for name, entry in repository.read_tree(commit).items():
            self._file_and_folder_names.update(path_prefixes(prefix + name))
            if entry.mode in (SYMLINK_MODE, SUBMODULE_MODE):
                self._links_and_submodules.add(prefix + name)
            if entry.mode != SUBMODULE_MODE:
                self._files[prefix + name] = _CommittedFile(repository, entry)
            elif os.path.exists(f"{repository.root_path}/{name}/.git"):
                submodule = repository.open_submodule(name)
                try:
                    self._index_files(submodule, submodule.resolve_commit(entry.object_id), f"{prefix}{name}/")
                except CommitUnavailable as error:
                    fetch_command = f"git -C {shell.quote_path(name)} fetch --all"
                    raise CommitUnavailable(f"submodule {name}: {error}", fetch_command) from error
            else:
                self._absent_submodules[prefix + name] = entry

    def find_changed_file_names(self, other: Commit | None) -> set[str]:
        """Return the files and submodules that differ in `other`, or in the working tree if it is None.

        Unlike `changed_file_names`, this includes untracked files and submodules that are not checked out.
        """
        if other is None:
            moved_submodules = self._find_moved_absent_submodules()
            return self.changed_file_names | self._untracked_names | moved_submodules

        entries = self._entries()
        other_entries = other._entries()
        names = entries.keys() | other_entries.keys()
        return {name for name in names if entries.get(name) != other_entries.get(name)}

    def _find_moved_absent_submodules(self) -> set[str]:
        """Return the submodules that are not checked out, and whose pinned commit differs in git's index."""
        new_pins = self.repository.submodule_commits()
        old_pins = {name: entry.object_id for name, entry in self._absent_submodules.items()}
        absent_names = set(old_pins)
        for name in new_pins:
            if not os.path.exists(f"{self.repository.root_path}/{name}/.git"):
                absent_names.add(name)
        return {name for name in absent_names if new_pins.get(name) != old_pins.get(name)}

    def _entries(self) -> dict[str, TreeEntry]:
        return {name: file.entry for name, file in self._files.items()} | self._absent_submodules

    @cached_property
    def _untracked_names(self) -> set[str]:
        """The untracked files in the working tree, including those in submodules."""
        repositories = {file.repository for file in self._files.values()}
        repositories.add(self.repository)
        paths = []
        for repository in repositories:
            paths += [f"{repository.root_path}/{name}" for name in repository.list_untracked_files()]
        return set(map(self.repository.relative_path, paths))

    def list_file_names(self) -> list[str]:
        return list(self._files)

    def list_symlinks(self) -> dict[str, str]:
        """Return the target of each symlink, by name."""
        return {name: self._resolve_links(name) for name in self._links_and_submodules if name in self._files}

    def is_same_in_worktree(self, path: str) -> bool:
        name = self.repository.relative_path(path)
        target = self._resolve_links(name)
        has_changed = name in self.changed_file_names or target in self.changed_file_names
        return target in self._files and not has_changed

    def is_same_in_commit(self, other: Commit, path: str) -> bool:
        entry = self._resolve_entry(path)
        return entry is not None and entry == other._resolve_entry(path)

    def _resolve_entry(self, path: str) -> TreeEntry | None:
        name = self._resolve_links(self.repository.relative_path(path))
        return self._files[name].entry if name in self._files else None

    def read_text(self, path: str) -> str | None:
        name = self._resolve_links(self.repository.relative_path(path))
        if name not in self._files:
            return None
        return decode_text(self._read_bytes(name))

    def exists(self, path: str) -> bool:
        name = self.repository.relative_path(path)
        if name == "." or name in self._file_and_folder_names:
            return True
        # Any path may exist below a symlink or a submodule.
        return any(prefix in self._links_and_submodules for prefix in path_prefixes(name))

    def list_files(self, folder: str) -> Iterator[str]:
        return self._list_files(folder, hidden=False)

    def list_hidden_files(self, folder: str) -> Iterator[str]:
        return self._list_files(folder, hidden=True)

    def _list_files(self, folder: str, *, hidden: bool) -> Iterator[str]:
        folder_name = self.repository.relative_path(folder)
        for name in sorted(self._files):
            is_inside = folder_name == "." or name.startswith(f"{folder_name}/")
            if not is_inside or not is_source_file(os.path.basename(name)):
                continue
            relative_path = os.path.relpath(name, folder_name)
            if is_hidden(relative_path) is hidden:
                yield os.path.normpath(f"{folder}/{relative_path}")

    def materialize(self, folder: str, scratch: str) -> str:
        """Return a directory on disk that holds the folder as it was at this commit.

        That is `folder` itself if it is unchanged, else a copy in `scratch`. In the copy, symlinks become files. Chart
        archives from `helm dependency build` are not in git, so they are copied from the working tree.
        """
        folder_name = self.repository.relative_path(folder)
        if not paths_below(folder_name, [*self.changed_file_names, *self._untracked_names]):
            return folder

        content_by_name = {}
        for archive in Path(folder).glob("charts/*.tgz"):
            if archive.is_file():
                content_by_name[f"charts/{archive.name}"] = archive.read_bytes()

        for name in paths_below(folder_name, [*self._files]):
            target = self._resolve_links(name)
            # A crafted commit can have a name such as `../x`, which would be written outside `scratch`.
            escapes_scratch = any(part in ("", "..") for part in name.split("/"))
            if target in self._files and not escapes_scratch:
                content_by_name[os.path.relpath(name, folder_name)] = self._read_bytes(target)

        for name, content in content_by_name.items():
            Path(scratch, name).parent.mkdir(parents=True, exist_ok=True)
            Path(scratch, name).write_bytes(content)
        return scratch

    def _read_bytes(self, name: str) -> bytes:
        repository, entry = self._files[name]
        return repository.read_blob(entry.object_id)

    def _resolve_links(self, name: str) -> str:
        """Resolve symlinks within the commit and return the target's name."""
        for _ in range(_MAX_SYMLINK_DEPTH):
            if name not in self._files or self._files[name].entry.mode != SYMLINK_MODE:
                break
            link_text = os.fsdecode(self._read_bytes(name))
            name = os.path.normpath(os.path.join(os.path.dirname(name), link_text))
        return name
