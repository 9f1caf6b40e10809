"""Map repository paths to the verified folder, which may be at, above or below the repository root.

An Application names `clusters/prod` relative to the repository root, while the user may run `verify` in `clusters`, or
in a copy without `.git`. So several candidate roots are tried in turn.
"""

import os
import re
from collections.abc import Callable, Iterable
from fnmatch import fnmatchcase

_MAX_PARENT_LEVELS = 8  # the number of parent folders to try as the repository root if git does not report it


class RepoPaths:
    """Finds the local folder for a path in the Git repository, such as an Argo CD Application's source path.

    If the user runs `verify .` in /repo/clusters, one folder has three names: the *repository path* `clusters/prod`,
    the *local* path `prod`, and the *real* path `/repo/clusters/prod`. `repo_root` is None if git does not report it.
    """

    def __init__(
        self, folder: str, file_paths: Iterable[str], repo_root: str | None, remote_urls: Iterable[str]
    ) -> None:
        self._real_verified_folder = os.path.realpath(folder)
        self._verified_folder = os.path.normpath(folder)
        self._repo_root = repo_root
        self._candidate_roots = [repo_root] if repo_root else []
        for levels in range(_MAX_PARENT_LEVELS):
            self._candidate_roots.append(os.path.normpath(f"{self._real_verified_folder}/{'../' * levels}"))
        self.remote_urls = {normalize_repo_url(url) for url in remote_urls}

        self._local_folders: dict[str, str] = {}
        """The path of each non-empty folder being verified, as the caller wrote it, keyed by the folder's real path."""
        for parent in {os.path.dirname(path) or "." for path in file_paths}:
            self._index_folder(parent)

    def _index_folder(self, folder: str) -> None:
        """Record a folder and its parents, up to the verified folder."""
        while (real_path := self._real_path(folder)) not in self._local_folders:
            self._local_folders[real_path] = folder
            if folder == self._verified_folder:
                break
            folder = os.path.dirname(folder) or "."

    def _real_path(self, path: str) -> str:
        return os.path.normpath(f"{self._real_verified_folder}/{os.path.relpath(path, self._verified_folder)}")

    def find_folder(self, path: str) -> str | None:
        """Return the local folder for a repository path, or None."""
        for root in self._candidate_roots:
            candidate = os.path.normpath(f"{root}/{path}")
            if folder := self._local_folders.get(candidate) or self._local_folders.get(os.path.realpath(candidate)):
                return folder

        # The repository root may be below the verified folder. Accept a folder that ends in the path, if it is unique.
        suffix = f"/{os.path.normpath(path)}"
        matches = [local for real_path, local in self._local_folders.items() if real_path.endswith(suffix)]
        return matches[0] if len(matches) == 1 else None

    def find_file(self, path: str) -> str | None:
        """Return the local path of a file, which may not exist, or None if its folder is unknown."""
        folder = self.find_folder(os.path.dirname(path) or ".")
        return os.path.normpath(f"{folder}/{os.path.basename(path)}") if folder else None

    def is_missing(self, path: str, exists: Callable[[str], bool] = os.path.lexists) -> bool:
        """Return whether the path is missing from the repository. False if the repository root is unknown."""
        return self._repo_root is not None and not exists(f"{self._repo_root}/{path}")

    def match_folders(self, pattern: str) -> list[tuple[str, str]]:
        """Return (repository path, local folder) for each folder that matches the pattern."""
        for root in self._candidate_roots:
            matches = []
            for real_path, folder in self._local_folders.items():
                repo_path = os.path.relpath(real_path, root)
                if _matches_go_glob(repo_path, pattern):
                    matches.append((repo_path, folder))
            if matches:
                return sorted(matches)
        return []

    def match_file(self, file: str, pattern: str) -> str | None:
        """Return the file's repository path if it matches the pattern, else None. As in git, `*` also matches `/`."""
        for root in self._candidate_roots:
            repo_path = os.path.relpath(self._real_path(file), root)
            if fnmatchcase(repo_path, os.path.normpath(pattern)):
                return repo_path
        return None


def _matches_go_glob(path: str, pattern: str) -> bool:
    """Return whether the path matches the pattern as in Go's path.Match, where `*` does not match `/`."""
    names = path.split("/")
    # Go negates a character class with `^`, and fnmatch with `!`.
    pattern_parts = os.path.normpath(pattern).replace("[^", "[!").split("/")
    return len(names) == len(pattern_parts) and all(map(fnmatchcase, names, pattern_parts, strict=True))


def normalize_repo_url(url: str) -> str:
    """Normalize a repository URL to host/owner/name."""
    scheme, _, address = url.rpartition("://")
    address = re.sub(r"^[^@/]*@", "", address)  # drop the user, as in `git@host`
    # Drop the port of `ssh://host:22/owner/name`, or replace the colon of `host:owner/name`.
    address = re.sub(r"^([^/:]+):\d+/", r"\1/", address) if scheme else address.replace(":", "/")
    return address.removesuffix("/").removesuffix(".git").lower()
