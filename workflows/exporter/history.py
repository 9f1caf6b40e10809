"""What git shows about the origin of a generated pool, if its checksum does not settle that."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import yaml

from workflows.exporter.changes import normalize_text
from workflows.exporter.checksums import parse_pools, read_checksums
from workflows.site import Site, SiteError
from workflows.site.model import load
from workflows.yamls.input_files import read_text

_MAX_COMMITS = 50
_HOOK_VARIABLES = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")  # in another folder, they name the wrong repository


def find_commits(file: Path, pool: str) -> list[str] | None:
    """Return the commits of the file that have the pool and its checksum as on disk. None if git lacks the file."""
    file = file.resolve()
    with suppress(OSError):
        if commits := _git(file.parent, "rev-list", f"--max-count={_MAX_COMMITS}", "HEAD", "--", file.name).split():
            return list(_commits_with_pool(commits, file, pool))
    return None


def load_committed_configs(config_file: Path, root: Path, commits: list[str]) -> Iterator[Site]:
    """Yield the config at each commit of the repository of `root` in which it exists and is valid."""
    for commit in commits:
        with suppress(SiteError):
            yield load(config_file, read_file=partial(_read_committed, commit, root.resolve()))


def _commits_with_pool(commits: list[str], file: Path, pool: str) -> Iterator[str]:
    """Yield the newest commits, back to the one that has given the pool its present content."""
    with suppress(OSError, yaml.YAMLError, KeyError, TypeError):
        on_disk = _pool_and_checksum(read_text(file), pool)
        for commit in commits:
            if _pool_and_checksum(_read_committed(commit, file.parent, file), pool) != on_disk:
                return
            yield commit


def _pool_and_checksum(text: str, pool: str) -> tuple[object, str | None]:
    text = normalize_text(text)
    return parse_pools(text).get(pool), read_checksums(text).get(pool)


def _read_committed(commit: str, folder: Path, file: Path) -> str:
    """Return a file's text at a commit of the repository that contains `folder`. Raises OSError."""
    relative_path = Path(os.path.relpath(file.resolve(), folder)).as_posix()
    return _git(folder, "cat-file", "blob", f"{commit}:./{relative_path}")


def _git(folder: Path, *arguments: str) -> str:
    """Run git without fetching, and return its output with LF line endings. Raises OSError."""
    environment = {key: value for key, value in os.environ.items() if key not in _HOOK_VARIABLES}
    environment |= {"GIT_ALLOW_PROTOCOL": "none", "GIT_NO_LAZY_FETCH": "1"}
    command = ("git", "-C", str(folder), *arguments)
    process = subprocess.run(  # noqa: S603
        command, capture_output=True, check=False, env=environment, encoding="utf-8", errors="replace"
    )
    if process.returncode:
        raise FileNotFoundError(process.stderr)
    return process.stdout
