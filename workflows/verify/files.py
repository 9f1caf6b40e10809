"""File access for verify. Paths are working-tree paths, relative to the current directory.

The tree is untrusted: symlinks out of it are not followed, devices are not read, and all reads are bounded.
"""

import os
import stat
from collections.abc import Callable, Iterator
from fnmatch import fnmatchcase
from itertools import accumulate
from typing import Protocol

from workflows.yamls.reading import TooMany

YAML = (".yaml", ".yml")
JSON = ".json"
"""The JSON suffix. Argo CD and kustomize read such files, but most of them are not manifests."""
JSONNET = ".jsonnet"
"""The Jsonnet suffix. Argo CD evaluates such files; verify only reports that it does not read them."""
LARGEST = 16 * 2**20
"""The maximum file size in bytes. The largest bundles of CustomResourceDefinitions have about 4 MiB."""
MOST = 50_000
"""The maximum number of YAML and JSON files in one tree."""
DEEPEST = 100


class Unreadable(Exception):
    """Raised if a file exists but is not text or must not be read. The message gives the reason."""


class Files(Protocol):
    """A tree of text files."""

    def text(self, path: str) -> str | None:
        """Return the file's text, or None if it does not exist. Raises Unreadable."""

    def has(self, path: str) -> bool:
        """Return whether there is, or may be, a file, folder or symlink at the path."""

    def under(self, folder: str) -> Iterator[str]:
        """Yield the YAML and JSON files at and below a folder in order, skipping hidden folders.

        A folder that cannot be listed is yielded itself, as an unreadable file.
        """

    def hidden(self, folder: str) -> Iterator[str]:
        """Yield the YAML and JSON files in hidden folders below `folder`, except those in .git."""

    def on_disk(self, folder: str, scratch: str) -> str:
        """Return a directory where another program can read the folder: the folder itself, or a copy in `scratch`."""


class Folders:
    """A cache of the real paths of folders, so that each folder's symlinks are resolved only once."""

    def __init__(self) -> None:
        self._real: dict[str, str] = {}

    def place(self, path: str) -> str:
        """Return the path with symlinks resolved in its folder, but not in its last component."""
        folder, name = os.path.split(path)
        if folder not in self._real:
            self._real[folder] = os.path.realpath(folder or ".")
        return os.path.normpath(f"{self._real[folder]}/{name}")


class Worktree:
    """The files of the working tree on disk. Nothing outside `top` is read."""

    def __init__(self, top: str | None = None) -> None:
        self._top = os.path.realpath(top) if top is not None else None
        self._listed_folder: str | None = None
        """The folder that was listed last. It serves as the boundary if `top` is unknown."""
        self._folders = Folders()

    def text(self, path: str) -> str | None:
        try:
            real_path = self._real(path)
            status = os.stat(real_path)
            if stat.S_ISDIR(status.st_mode):
                os.scandir(real_path).close()  # raises if the folder cannot be listed
                return None
            if not stat.S_ISREG(status.st_mode):
                raise Unreadable("not a regular file")
            with open(real_path, "rb") as file:
                return decoded(file.read(min(status.st_size, LARGEST) + 1))
        except (FileNotFoundError, NotADirectoryError):
            if os.path.islink(path):
                raise Unreadable("a broken symlink") from None
            return None
        except OSError as error:
            raise Unreadable(error.strerror) from error

    def _real(self, path: str) -> str:
        """Return the real path, and raise if a symlink leads to a file outside the tree."""
        real = self._folders.place(path)
        is_link = os.path.islink(real)
        if is_link:
            real = os.path.realpath(real)

        top = self._top or self._listed_folder
        if not top:
            return real

        # A path that looks as if it is inside the tree can still leave it, if a parent folder is a symlink.
        must_be_inside = is_link or self._top or within(os.path.abspath(path), top)
        if not must_be_inside or within(real, top) or os.path.isdir(real):
            return real
        if is_link:
            raise Unreadable("a symlink that points outside this tree")
        raise FileNotFoundError(path)

    def has(self, path: str) -> bool:
        return os.path.lexists(path)

    def under(self, folder: str) -> Iterator[str]:
        self._listed_folder = os.path.realpath(folder)
        yield from map(os.path.normpath, _walk(folder))

    def hidden(self, folder: str) -> Iterator[str]:
        paths = _walk(folder, include_hidden=True)
        return (os.path.normpath(path) for path in paths if is_hidden(path.removeprefix(folder)))

    def on_disk(self, folder: str, scratch: str) -> str:
        return folder


def decoded(content: bytes) -> str:
    """Return the text without a byte order mark. Raises Unreadable."""
    if len(content) > LARGEST:
        raise Unreadable(f"too large, at most {LARGEST:,} bytes are read")
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise Unreadable("not UTF-8 text") from error


def _walk(top: str, *, include_hidden: bool = False) -> Iterator[str]:
    """Yield the source files below `top`, depth first and sorted, and each folder that cannot be listed."""
    pending = [top]
    while pending:
        folder = pending.pop()
        try:
            with os.scandir(folder) as listing:
                entries = sorted(listing, key=lambda entry: entry.name)
        except OSError:
            yield folder
            continue

        subfolders = {entry.name for entry in entries if entry.is_dir(follow_symlinks=False)}
        to_visit = (name for name in subfolders - {".git"} if include_hidden or not name.startswith("."))
        pending += [f"{folder}/{name}" for name in sorted(to_visit, reverse=True)]
        for entry in entries:
            if is_read(entry.name) and entry.name not in subfolders:
                yield f"{folder}/{entry.name}"


class Without:
    """A view of the repository's files that leaves excluded and git-ignored files out of folder listings.

    Those files can still be read by path.
    """

    def __init__(
        self, files: Files, folder: str, patterns: tuple[str, ...], in_git: Callable[[str], bool] = lambda path: True
    ) -> None:
        """Wrap `files` so that its listings omit the paths that match `patterns` or that git ignores.

        `in_git` returns False for an ignored path. It is disregarded if git ignores `folder` itself.
        """
        self._files = files
        self._folder = folder
        self._patterns = patterns
        self._in_git = in_git if in_git(folder) else lambda path: True
        self.left_out: set[str] = set()

    def text(self, path: str) -> str | None:
        return self._files.text(path)

    def has(self, path: str) -> bool:
        return self._files.has(path)

    def under(self, folder: str) -> Iterator[str]:
        return self._filter_paths(self._files.under(folder))

    def hidden(self, folder: str) -> Iterator[str]:
        return self._filter_paths(self._files.hidden(folder))

    def _filter_paths(self, paths: Iterator[str]) -> Iterator[str]:
        """Yield the paths that are neither excluded nor ignored by git. Raises TooMany."""
        count = 0
        for path in filter(self._in_git, paths):
            if self._is_excluded(path):
                self.left_out.add(path)
                continue
            count += 1
            if count > MOST:
                raise TooMany(f"{MOST:,} YAML and JSON files")
            if path.count("/") > DEEPEST:
                raise TooMany(f"{DEEPEST} nested folders")
            yield path

    def on_disk(self, folder: str, scratch: str) -> str:
        return self._files.on_disk(folder, scratch)

    def _is_excluded(self, path: str) -> bool:
        return is_listed(path, self._folder, self._patterns)


def is_listed(path: str, folder: str, patterns: tuple[str, ...]) -> bool:
    """Return whether one of the patterns, which are relative to `folder`, matches the file or a folder above it."""
    trail = trail_of(os.path.relpath(path, folder)) if patterns else []
    for pattern in patterns:
        normalized = os.path.normpath(pattern).strip("/")
        if any(fnmatchcase(prefix, normalized) for prefix in trail):
            return True
    return False


def is_read(name: str) -> bool:
    return name.endswith((*YAML, JSON, JSONNET)) or name == "Kustomization"


def within(path: str, top: str) -> bool:
    return f"{path}/".startswith(os.path.join(top, ""))


def below(folder: str, paths: list[str]) -> list[str]:
    return [path for path in paths if folder == "." or path.startswith(f"{folder}/")]


def trail_of(path: str) -> list[str]:
    """Return all prefixes of a path: `a`, `a/b` and `a/b/c` for `a/b/c`."""
    return list(accumulate(path.split("/"), "{}/{}".format))


def is_hidden(path: str) -> bool:
    return any(part.startswith(".") for part in path.split("/")[:-1])
