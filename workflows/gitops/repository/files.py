"""File access for verify. Paths are working-tree paths, relative to the current directory.

The tree is untrusted: symlinks out of it are not followed, devices are not read, and all reads are bounded.

`verify` compares the files on disk with those of a commit, so it reads both through one protocol, `FileReader`.
`Worktree` implements it for the disk, and the module `commits` for a commit. `FilteredFiles` wraps either one, to apply
the user's exclusions and to limit the number of files.
"""

import os
import stat
from collections.abc import Callable, Iterator
from fnmatch import fnmatchcase
from itertools import accumulate
from typing import Protocol

from guards.shared.yaml_reading import YamlLimitExceeded

YAML_SUFFIXES = (".yaml", ".yml")
JSON_SUFFIX = ".json"  # Argo CD and kustomize read such files, but most of them are not manifests
JSONNET_SUFFIX = ".jsonnet"  # Argo CD evaluates such files; verify only reports that it does not read them
MAX_FILE_BYTES = 16 * 2**20  # the largest bundles of CustomResourceDefinitions have about 4 MiB
MAX_FILES = 50_000  # YAML and JSON files in one tree
MAX_FOLDER_DEPTH = 100


class UnreadableFile(Exception):
    """Raised if a file exists but is not text or must not be read. The message gives the reason."""


class FileReader(Protocol):
    """A tree of text files."""

    def read_text(self, path: str) -> str | None:
        """Return the file's text, or None if it does not exist. Raises UnreadableFile."""

    def exists(self, path: str) -> bool:
        """Return whether there is, or may be, a file, folder or symlink at the path."""

    def list_files(self, folder: str) -> Iterator[str]:
        """Yield the YAML and JSON files at and below a folder in order, skipping hidden folders.

        A folder that cannot be listed is yielded itself, as an unreadable file.
        """

    def list_hidden_files(self, folder: str) -> Iterator[str]:
        """Yield the YAML and JSON files in hidden folders below `folder`, except those in .git."""

    def materialize(self, folder: str, scratch: str) -> str:
        """Return a directory where another program can read the folder: the folder itself, or a copy in `scratch`."""


class RealPathCache:
    """A cache of the real paths of folders, so that each folder's symlinks are resolved only once."""

    def __init__(self) -> None:
        self._real_folders: dict[str, str] = {}

    def resolve_parent(self, path: str) -> str:
        """Return the path with symlinks resolved in its folder, but not in its last component."""
        folder, name = os.path.split(path)
        if folder not in self._real_folders:
            self._real_folders[folder] = os.path.realpath(folder or ".")
        return os.path.normpath(f"{self._real_folders[folder]}/{name}")


class Worktree:
    """The files of the working tree on disk. Nothing outside `top` is read."""

    def __init__(self, top: str | None = None) -> None:
        self._top = os.path.realpath(top) if top is not None else None
        self._listed_folder: str | None = None  # the folder listed last, which is the boundary if `top` is unknown
        self._real_paths = RealPathCache()

    def read_text(self, path: str) -> str | None:
        try:
            real_path = self._resolve_within_tree(path)
            status = os.stat(real_path)
            if stat.S_ISDIR(status.st_mode):
                os.scandir(real_path).close()  # raises if the folder cannot be listed
                return None
            if not stat.S_ISREG(status.st_mode):
                raise UnreadableFile("not a regular file")
            with open(real_path, "rb") as file:
                # The extra byte lets `decode_text` see that a file exceeds the limit.
                read_limit = min(status.st_size, MAX_FILE_BYTES) + 1
                return decode_text(file.read(read_limit))
        except FileNotFoundError, NotADirectoryError:
            if os.path.islink(path):
                raise UnreadableFile("a broken symlink") from None
            return None
        except OSError as error:
            raise UnreadableFile(error.strerror) from error

    def _resolve_within_tree(self, path: str) -> str:
        """Return the real path, and raise if a symlink leads to a file outside the tree.

        The *boundary* is the tree's top or, if that is unknown, the folder that was listed last. If the real path is
        outside the boundary, the first case that fits applies:

        1. The top is unknown, and the path is no symlink and is written as outside, like `../base/a.yaml`. It is
           allowed, because it may still belong to the repository.
        2. It is a folder. It is allowed, because `read_text` returns no content for a folder.
        3. It is a symlink, which is reported as unreadable.
        4. Any other file counts as missing.
        """
        real_path = self._real_paths.resolve_parent(path)
        is_link = os.path.islink(real_path)
        if is_link:
            real_path = os.path.realpath(real_path)

        boundary = self._top or self._listed_folder
        if not boundary:
            return real_path

        # Case 1 tests the path as written, so it does not admit one that leaves through a symlinked parent folder.
        allows_outside_path = not is_link and not self._top
        if allows_outside_path and not is_within(os.path.abspath(path), boundary):
            return real_path
        if is_within(real_path, boundary) or os.path.isdir(real_path):
            return real_path

        if is_link:
            raise UnreadableFile("a symlink that points outside this tree")
        raise FileNotFoundError(path)

    def exists(self, path: str) -> bool:
        return os.path.lexists(path)

    def list_files(self, folder: str) -> Iterator[str]:
        self._listed_folder = os.path.realpath(folder)
        yield from map(os.path.normpath, _walk(folder))

    def list_hidden_files(self, folder: str) -> Iterator[str]:
        paths = _walk(folder, include_hidden=True)
        return (os.path.normpath(path) for path in paths if is_hidden(path.removeprefix(folder)))

    def materialize(self, folder: str, scratch: str) -> str:
        return folder


def decode_text(content: bytes) -> str:
    """Return the text without a byte order mark. Raises UnreadableFile."""
    if len(content) > MAX_FILE_BYTES:
        raise UnreadableFile(f"too large, at most {MAX_FILE_BYTES:,} bytes are read")
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise UnreadableFile("not UTF-8 text") from error


def _walk(top: str, *, include_hidden: bool = False) -> Iterator[str]:
    """Yield the source files below `top`, depth first and sorted, and each folder that cannot be listed."""
    folders_to_visit = [top]
    while folders_to_visit:
        folder = folders_to_visit.pop()
        try:
            with os.scandir(folder) as listing:
                entries = sorted(listing, key=lambda entry: entry.name)
        except OSError:
            yield folder
            continue

        subfolders = {entry.name for entry in entries if entry.is_dir(follow_symlinks=False)}
        for name in sorted(subfolders - {".git"}, reverse=True):  # the last one pushed is visited first
            if include_hidden or not name.startswith("."):
                folders_to_visit.append(f"{folder}/{name}")
        for entry in entries:
            if is_source_file(entry.name) and entry.name not in subfolders:
                yield f"{folder}/{entry.name}"


class FilteredFiles:
    """A view of the repository's files that leaves excluded and git-ignored files out of folder listings.

    Those files can still be read by path.
    """

    def __init__(
        self,
        files: FileReader,
        folder: str,
        patterns: tuple[str, ...],
        is_trackable: Callable[[str], bool] = lambda path: True,
    ) -> None:
        """Wrap `files` so that its listings omit the paths that match `patterns` or that git ignores.

        `is_trackable` returns False for an ignored path. It is disregarded if git ignores `folder` itself.
        """
        self._files = files
        self._folder = folder
        self._patterns = patterns
        self._is_trackable = is_trackable if is_trackable(folder) else lambda path: True
        self.excluded_paths: set[str] = set()

    def read_text(self, path: str) -> str | None:
        return self._files.read_text(path)

    def exists(self, path: str) -> bool:
        return self._files.exists(path)

    def list_files(self, folder: str) -> Iterator[str]:
        return self._filter_paths(self._files.list_files(folder))

    def list_hidden_files(self, folder: str) -> Iterator[str]:
        return self._filter_paths(self._files.list_hidden_files(folder))

    def _filter_paths(self, paths: Iterator[str]) -> Iterator[str]:
        """Yield the paths that are neither excluded nor ignored by git. Raises YamlLimitExceeded."""
        count = 0
        for path in filter(self._is_trackable, paths):
            if matches_any_pattern(path, self._folder, self._patterns):
                self.excluded_paths.add(path)
                continue
            count += 1
            if count > MAX_FILES:
                raise YamlLimitExceeded(f"{MAX_FILES:,} YAML and JSON files")
            if path.count("/") > MAX_FOLDER_DEPTH:
                raise YamlLimitExceeded(f"{MAX_FOLDER_DEPTH} nested folders")
            yield path

    def materialize(self, folder: str, scratch: str) -> str:
        return self._files.materialize(folder, scratch)


def matches_any_pattern(path: str, folder: str, patterns: tuple[str, ...]) -> bool:
    """Return whether one of the patterns, which are relative to `folder`, matches the file or a folder above it."""
    if not patterns:
        return False
    prefixes = path_prefixes(os.path.relpath(path, folder))
    for pattern in patterns:
        normalized = os.path.normpath(pattern).strip("/")
        if any(fnmatchcase(prefix, normalized) for prefix in prefixes):
            return True
    return False


def is_source_file(name: str) -> bool:
    return name.endswith((*YAML_SUFFIXES, JSON_SUFFIX, JSONNET_SUFFIX)) or name == "Kustomization"


def is_within(path: str, top: str) -> bool:
    """Return whether the path is `top` or below it. `/a/bc` is not within `/a/b`."""
    return f"{path}/".startswith(os.path.join(top, ""))


def paths_below(folder: str, paths: list[str]) -> list[str]:
    return [path for path in paths if folder == "." or path.startswith(f"{folder}/")]


def path_prefixes(path: str) -> list[str]:
    """Return all prefixes of a path: `a`, `a/b` and `a/b/c` for `a/b/c`."""
    return list(accumulate(path.split("/"), lambda parent, name: f"{parent}/{name}"))


def is_hidden(path: str) -> bool:
    """Return whether the file is in a hidden folder. Its own name does not count."""
    return any(part.startswith(".") for part in path.split("/")[:-1])
