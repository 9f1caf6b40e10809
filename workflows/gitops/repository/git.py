"""Query the git program for a commit's files and for changes since that commit.

A checkout's git configuration is untrusted: no program that it names is run, and nothing is fetched.

`verify` and `plan` read an earlier commit without checking it out. On a `Repository`, `resolve_commit` and
`find_merge_base` select the commit, `read_tree` lists its files, and `read_blob` reads one. That keeps a git
process running, so call `close` at the end. Other methods describe the working directory, such as what git ignores.

CI often has an incomplete clone: a *shallow* one lacks old commits, and a *partial* one lacks file contents. These
cases, like other failures of git, raise `CommitUnavailable`, where possible with a command that fixes it.
"""

import os
import re
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import IO

from workflows.gitops.repository.files import RealPathCache, path_prefixes
from workflows.terminal import shell

SYMLINK_MODE = "120000"
SUBMODULE_MODE = "160000"
_GIT_HOOK_VARIABLES = ("GIT_DIR", "GIT_WORK_TREE", "GIT_COMMON_DIR", "GIT_INDEX_FILE", "GIT_PREFIX")
"""The variables that git sets for a hook. They are removed, since in another folder they name the wrong repository."""
_OFFLINE_ENVIRONMENT = {
    "GIT_ALLOW_PROTOCOL": "none",
    "GIT_NO_LAZY_FETCH": "1",
    "GIT_OPTIONAL_LOCKS": "0",
    "LC_ALL": "C",
}
"""Keeps git from fetching and from taking optional locks, and keeps its messages in English for parsing."""
_ENCRYPTED_PREFIXES = (b"\0GITCRYPT", b"U2FsdGVkX1")  # the first bytes of files encrypted by git-crypt and transcrypt
_SAFETY_OPTIONS = ("-c", "core.fsmonitor=false", "-c", "core.hooksPath=/dev/null")
"""Options that stop git from running the programs that a checkout configures."""
_NO_FILTER = {"clean": "", "process": "", "required": "false"}  # the settings that turn one filter driver off
_CONFIG_ADVICE = re.compile(rb"^\s+(git config .*)$", re.MULTILINE)
"""Matches the command that git suggests on dubious ownership, which is common in CI containers."""


class CommitUnavailable(Exception):
    """Raised if git fails or lacks the commit to compare with. `fetch_command` is a suggested fix, or empty."""

    def __init__(self, why: str, fetch: str = "") -> None:
        super().__init__(why)
        self.fetch_command = fetch


@dataclass(frozen=True, slots=True)
class TreeEntry:
    mode: str
    object_id: str


class Repository:
    """The git repository that contains a given folder."""

    def __init__(self, folder: str) -> None:
        """Locate the repository. Raises CommitUnavailable if the folder is not in one."""
        if not _has_git_folder_above(folder):  # detects most non-repositories without running git
            raise CommitUnavailable(f"{folder} is not in a git repository")
        output = git_output(folder, "rev-parse", "--show-toplevel")
        self.root_path = os.path.realpath(output.removesuffix("\n"))
        if not os.path.exists(f"{self.root_path}/.git"):
            raise CommitUnavailable(f"core.worktree is {self.root_path}, which is not a repository")
        self._cat_file_process: subprocess.Popen[bytes] | None = None
        self._real_paths = RealPathCache()
        self._open_submodules: dict[str, Repository] = {}

    def resolve_commit(self, name: str) -> str:
        """Resolve a revision to its full commit hash. Raises CommitUnavailable."""
        commit_expression = f"{name}^{{commit}}"
        try:
            sha = git_output(
                self.root_path, "rev-parse", "--verify", "--quiet", "--end-of-options", commit_expression
            ).strip()
        except CommitUnavailable:
            sha = ""
        if not sha.isalnum():  # for a name such as `^main`, git prints `^HASH`
            where = "a shallow clone" if self.is_shallow else "this repository"
            raise CommitUnavailable(f"there is no commit {name} in {where}", self._fetch_command(name))
        return sha

    def _fetch_command(self, revision: str) -> str:
        """Return the command to suggest if the revision, such as `origin/main~2`, is not in this clone."""
        remotes = git_output(self.root_path, "remote").split()
        remote, _, branch = revision.partition("/")
        if branch and (remote in remotes or remote == "origin"):
            branch = re.split("[~^]", branch)[0]
            refspec = shell.quote_word(f"{branch}:refs/remotes/{remote}/{branch}")  # for single-branch clones
            fetch = "git fetch --unshallow" if self.is_shallow else "git fetch"
            return f"{fetch} {shell.quote_word(remote)} {refspec}"
        if self.is_shallow:
            return "git fetch --unshallow"
        return "git fetch --all --tags" if remotes else "git log --all --oneline"

    @cached_property
    def is_shallow(self) -> bool:
        return git_output(self.root_path, "rev-parse", "--is-shallow-repository").strip() == "true"

    def find_merge_base(self, commit: str, tip: str = "HEAD") -> str:
        """Return the merge base of `commit` and `tip`.

        A branch is compared with its merge base, so that later commits on the base branch do not count as its changes.
        """
        tip_headers = git_output(self.root_path, "cat-file", "commit", tip).partition("\n\n")[0]
        if f"parent {commit}" in tip_headers.splitlines():
            return commit  # also works for a merge commit that CI checked out without history

        base = _run_git(self.root_path, "merge-base", tip, commit).stdout.decode().strip()
        if not base and self.is_shallow:
            raise CommitUnavailable("this shallow clone lacks the merge base", "git fetch --unshallow")
        return base or commit  # unrelated histories have no merge base

    def read_tree(self, commit: str) -> dict[str, TreeEntry]:
        entries = {}
        for line in _split_records(git_output(self.root_path, "ls-tree", "-r", "-z", commit)):
            header, _, name = line.partition("\t")
            mode, _type, object_id = header.split()
            entries[name] = TreeEntry(mode, object_id)
        return entries

    def list_changed_files(self, commit: str) -> set[str]:
        """Return the files that differ from the commit, excluding untracked files and submodules."""
        arguments = ("--name-only", "-z", "--no-renames", "--no-ext-diff", "--no-textconv", "--ignore-submodules=all")
        output = git_output(self.root_path, "diff", *arguments, commit, settings=self._filter_disabling_settings)
        return set(_split_records(output))

    @property
    def _filter_disabling_settings(self) -> dict[str, str]:
        """Return git settings that disable all filter drivers, which would otherwise run external programs."""
        output = _run_git(self.root_path, "config", "--name-only", "-z", "--get-regexp", r"^filter\.").stdout.decode()
        drivers = {name.rpartition(".")[0] for name in _split_records(output)}
        settings = {}
        for driver in drivers:
            for key, value in _NO_FILTER.items():
                settings[f"{driver}.{key}"] = value
        return settings

    def stores_plaintext(self, path: str) -> bool:
        """Return whether git would store the file in plaintext: not ignored, and not encrypted by a filter."""
        blob_id = self._staged_blob_ids.get(self.relative_path(path))
        if not self.is_trackable(path):
            return False
        if not blob_id:  # not staged, so nothing shows that it would be encrypted
            return True
        return not self.read_blob(blob_id).startswith(_ENCRYPTED_PREFIXES)

    @cached_property
    def _staged_blob_ids(self) -> dict[str, str]:
        """The blob id of each file in the git index, by name."""
        return {name: entry.object_id for name, entry in self._list_index() if entry.mode != SUBMODULE_MODE}

    def submodule_commits(self) -> dict[str, str]:
        """Return the commit at which the git index pins each submodule, by name."""
        return {name: entry.object_id for name, entry in self._list_index() if entry.mode == SUBMODULE_MODE}

    def _list_index(self) -> list[tuple[str, TreeEntry]]:
        entries = []
        for line in _split_records(git_output(self.root_path, "ls-files", "--stage", "-z")):
            header, _, name = line.partition("\t")
            mode, object_id, _stage = header.split()
            entries.append((name, TreeEntry(mode, object_id)))
        return entries

    def is_trackable(self, path: str) -> bool:
        """Return whether git tracks the file or folder, or would: that is, it is not ignored."""
        return self._ignored_names.isdisjoint(path_prefixes(self.relative_path(path)))

    @cached_property
    def _ignored_names(self) -> set[str]:
        """Return the files and the whole folders that git ignores."""
        output = git_output(
            self.root_path, "ls-files", "--others", "--ignored", "--exclude-standard", "--directory", "-z"
        )
        return {name.removesuffix("/") for name in output.split("\0")}

    def list_untracked_files(self) -> set[str]:
        """Return the files that git neither tracks nor ignores."""
        return set(_split_records(git_output(self.root_path, "ls-files", "--others", "--exclude-standard", "-z")))

    def remote_urls(self) -> set[str]:
        rows = [line.split() for line in git_output(self.root_path, "remote", "-v").splitlines()]
        return {row[1] for row in rows if len(row) > 1}  # a row is "NAME URL (fetch)"

    def relative_path(self, path: str) -> str:
        """Return a working-tree file's path relative to the repository root."""
        real_path = self._real_paths.resolve_parent(path)
        if real_path.startswith(f"{self.root_path}/"):
            return real_path.removeprefix(f"{self.root_path}/")
        return os.path.relpath(real_path, self.root_path)

    def read_blob(self, blob_id: str) -> bytes:
        """Return the content of a git blob. Raises CommitUnavailable."""
        stdin, stdout = self._cat_file_pipes()
        stdin.write(f"{blob_id}\n".encode())
        stdin.flush()

        # git replies with the line "ID TYPE SIZE", the content and a newline, or else with "ID missing".
        header = stdout.readline().split()
        if len(header) != 3:
            raise _partial_clone_error()
        _id, _type, size = header
        content_and_newline = stdout.read(int(size) + 1)
        return content_and_newline[:-1]

    def _cat_file_pipes(self) -> tuple[IO[bytes], IO[bytes]]:
        """Return the pipes of one long-running `git cat-file --batch`, so that no file needs a process of its own."""
        if self._cat_file_process is None:
            command = ("git", "-C", self.root_path, *_SAFETY_OPTIONS, "cat-file", "--batch")
            self._cat_file_process = subprocess.Popen(  # noqa: S603
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                env=_environment({}),
            )
        assert self._cat_file_process.stdin is not None
        assert self._cat_file_process.stdout is not None
        return self._cat_file_process.stdin, self._cat_file_process.stdout

    def open_submodule(self, name: str) -> Repository:
        """Return the repository of a checked-out submodule."""
        if name not in self._open_submodules:
            self._open_submodules[name] = Repository(f"{self.root_path}/{name}")
        return self._open_submodules[name]

    def close(self) -> None:
        for submodule in self._open_submodules.values():
            submodule.close()
        if self._cat_file_process is not None:
            self._cat_file_process.communicate()


def _has_git_folder_above(folder: str) -> bool:
    folder = os.path.realpath(folder)
    while not os.path.lexists(f"{folder}/.git"):
        parent = os.path.dirname(folder)
        if parent == folder:
            return False
        folder = parent
    return True


def git_output(folder: str, *arguments: str, settings: Mapping[str, str] | None = None) -> str:
    """Run git and return its output. Raises CommitUnavailable if it fails."""
    process = _run_git(folder, *arguments, settings=settings)
    if b"promisor remote" in process.stderr:  # git's term for the remote that has a partial clone's missing files
        raise _partial_clone_error()
    if process.returncode:
        message = process.stderr.decode(errors="replace").strip() or arguments[-1]
        first_line = f"git {arguments[0]}: {message}".splitlines()[0]
        if advice := _CONFIG_ADVICE.search(process.stderr):
            raise CommitUnavailable(first_line, advice[1].decode())
        raise CommitUnavailable(first_line)
    return process.stdout.decode(errors="surrogateescape")


def _split_records(output: str) -> list[str]:
    """Split what git prints with `-z`."""
    return [record for record in output.split("\0") if record]


def _partial_clone_error() -> CommitUnavailable:
    return CommitUnavailable("this partial clone lacks files of that commit", "git fetch --refetch --no-filter")


def _run_git(
    folder: str, *arguments: str, settings: Mapping[str, str] | None = None
) -> subprocess.CompletedProcess[bytes]:
    """Run git and return the completed process. Raises CommitUnavailable if git is not installed."""
    command = ("git", "-C", folder, *_SAFETY_OPTIONS, *arguments)
    try:
        return subprocess.run(command, capture_output=True, check=False, env=_environment(settings or {}))  # noqa: S603
    except FileNotFoundError as error:
        raise CommitUnavailable("git is not on PATH") from error


def _environment(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the environment for git, with `settings` appended to any GIT_CONFIG_* variables that CI has set.

    The settings are passed as variables because these can hold any git config key name.
    """
    environment = {key: value for key, value in os.environ.items() if key not in _GIT_HOOK_VARIABLES}
    environment |= _OFFLINE_ENVIRONMENT

    inherited_count = int(environment.get("GIT_CONFIG_COUNT") or 0)
    for number, (name, value) in enumerate(settings.items(), start=inherited_count):
        environment |= {f"GIT_CONFIG_KEY_{number}": name, f"GIT_CONFIG_VALUE_{number}": value}
    return environment | {"GIT_CONFIG_COUNT": str(inherited_count + len(settings))}
