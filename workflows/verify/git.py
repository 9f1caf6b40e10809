"""Query the git program for a commit's files and for changes since that commit.

A checkout's git configuration is untrusted: no program that it names is run, and nothing is fetched.
"""

import os
import re
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import IO

from workflows.verify import shell
from workflows.verify.files import Folders, trail_of

LINK, SUBMODULE = "120000", "160000"
"""The git file modes of a symlink and of a submodule."""
OF_A_HOOK = ("GIT_DIR", "GIT_WORK_TREE", "GIT_COMMON_DIR", "GIT_INDEX_FILE", "GIT_PREFIX")
"""Environment variables that git sets when it runs a hook, such as pre-commit.

`verify` removes them before it calls git. If git ran with them in a different folder, they would be invalid or point to
the wrong repository.
"""
OFFLINE = {"GIT_ALLOW_PROTOCOL": "none", "GIT_NO_LAZY_FETCH": "1", "GIT_OPTIONAL_LOCKS": "0", "LC_ALL": "C"}
ENCRYPTED = (b"\0GITCRYPT", b"U2FsdGVkX1")
"""The first bytes of files encrypted by git-crypt and transcrypt."""
SAFE = ("-c", "core.fsmonitor=false", "-c", "core.hooksPath=/dev/null")
"""Options that stop git from running the programs that a checkout configures."""


class NoCommit(Exception):
    """Raised if there is no commit to compare with. `fetch` is the command that fetches it, if there is one."""

    def __init__(self, why: str, fetch: str = "") -> None:
        super().__init__(why)
        self.fetch = fetch


@dataclass(frozen=True, slots=True)
class Entry:
    """The git file mode and object id of one file in a commit."""

    mode: str
    id: str


class Repository:
    """The git repository that contains a given folder."""

    def __init__(self, folder: str) -> None:
        """Locate the repository. Raises NoCommit if the folder is not in one."""
        if not _has_git_folder_above(folder):  # detects most non-repositories without running git
            raise NoCommit(f"{folder} is not in a git repository")
        self.top = os.path.realpath(git(folder, "rev-parse", "--show-toplevel").removesuffix("\n"))
        if not os.path.exists(f"{self.top}/.git"):
            raise NoCommit(f"core.worktree is {self.top}, which is not a repository")
        self._process: subprocess.Popen[bytes] | None = None
        self._folders = Folders()
        self._modules: dict[str, Repository] = {}

    def commit(self, name: str) -> str:
        """Resolve a revision to its full commit hash. Raises NoCommit."""
        try:
            sha = git(self.top, "rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{commit}}").strip()
        except NoCommit:
            sha = ""
        if not sha.isalnum():
            where = "a shallow clone" if self._is_shallow else "this repository"
            raise NoCommit(f"there is no commit {name} in {where}", self._fetch_command(name))
        return sha

    def _fetch_command(self, name: str) -> str:
        """Return the command to suggest if the revision `name`, such as `origin/main~2`, is not in this clone."""
        remotes = git(self.top, "remote").split()
        remote, _, branch = name.partition("/")
        if branch and (remote in remotes or remote == "origin"):
            branch = re.split("[~^]", branch)[0]
            refspec = shell.word(f"{branch}:refs/remotes/{remote}/{branch}")  # for single-branch clones
            return f"git fetch {'--unshallow ' if self._is_shallow else ''}{shell.word(remote)} {refspec}"
        if self._is_shallow:
            return "git fetch --unshallow"
        return "git fetch --all --tags" if remotes else "git log --all --oneline"

    @cached_property
    def _is_shallow(self) -> bool:
        return git(self.top, "rev-parse", "--is-shallow-repository").strip() == "true"

    def common(self, commit: str, tip: str = "HEAD") -> str:
        """Return the merge base of `commit` and `tip`.

        A branch is compared with its merge base, so that later commits on the base branch do not count as its changes.
        """
        head = git(self.top, "cat-file", "commit", tip).partition("\n\n")[0]
        if f"parent {commit}" in head.splitlines():
            return commit  # also works for a merge commit that CI checked out without history

        base = run(self.top, "merge-base", tip, commit).stdout.decode().strip()
        if not base and self._is_shallow:
            raise NoCommit("this shallow clone lacks the merge base", "git fetch --unshallow")
        return base or commit

    def tree(self, commit: str) -> dict[str, Entry]:
        """Return the commit's files by name."""
        entries = {}
        for line in git(self.top, "ls-tree", "-r", "-z", commit).split("\0"):
            if line:
                header, _, name = line.partition("\t")
                mode, _type, object_id = header.split()
                entries[name] = Entry(mode, object_id)
        return entries

    def changed(self, commit: str) -> set[str]:
        """Return the files that differ from the commit, excluding untracked files and submodules."""
        arguments = ("--name-only", "-z", "--no-renames", "--no-ext-diff", "--no-textconv", "--ignore-submodules=all")
        output = git(self.top, "diff", *arguments, commit, settings=self._without_filters)
        return {name for name in output.split("\0") if name}

    @property
    def _without_filters(self) -> dict[str, str]:
        """Return git settings that disable all filter drivers, which would otherwise run external programs."""
        output = run(self.top, "config", "--name-only", "-z", "--get-regexp", r"^filter\.").stdout.decode()
        drivers = {name.rpartition(".")[0] for name in output.split("\0") if name}
        settings = {}
        for driver in drivers:
            for key, value in _NO_FILTER.items():
                settings[f"{driver}.{key}"] = value
        return settings

    def holds_open(self, path: str) -> bool:
        """Return whether git would store the file in plaintext.

        It would unless the file is ignored, or encrypted by git-crypt or transcrypt.
        """
        blob_id = self._staged.get(self.inside(path))
        return self.holds(path) and not (blob_id and self.content(blob_id).startswith(ENCRYPTED))

    @cached_property
    def _staged(self) -> dict[str, str]:
        """Return the blob id of each file in the git index, by name."""
        lines = (line.partition("\t") for line in git(self.top, "ls-files", "--stage", "-z").split("\0") if line)
        return {name: header.split()[1] for header, _, name in lines if not header.startswith(SUBMODULE)}

    def submodules(self) -> dict[str, str]:
        """Return the commit at which the git index pins each submodule, by name."""
        lines = (line.partition("\t") for line in git(self.top, "ls-files", "--stage", "-z").split("\0") if line)
        return {name: header.split()[1] for header, _, name in lines if header.startswith(SUBMODULE)}

    def holds(self, path: str) -> bool:
        """Return whether git tracks the file or folder, or would: that is, it is not ignored."""
        return self._ignored.isdisjoint(trail_of(self.inside(path)))

    @cached_property
    def _ignored(self) -> set[str]:
        """Return the files and the whole folders that git ignores."""
        output = git(self.top, "ls-files", "--others", "--ignored", "--exclude-standard", "--directory", "-z")
        return {name.removesuffix("/") for name in output.split("\0")}

    def untracked(self) -> set[str]:
        """Return the files that git neither tracks nor ignores."""
        return set(git(self.top, "ls-files", "--others", "--exclude-standard", "-z").split("\0")) - {""}

    def remotes(self) -> set[str]:
        """Return the URLs of the repository's remotes."""
        rows = [line.split() for line in git(self.top, "remote", "-v").splitlines()]
        return {row[1] for row in rows if len(row) > 1}

    def inside(self, path: str) -> str:
        """Return a working-tree file's path relative to the repository root."""
        real = self._folders.place(path)
        inside = real.removeprefix(f"{self.top}/")
        return inside if inside != real else os.path.relpath(real, self.top)

    def content(self, blob_id: str) -> bytes:
        """Return the content of a git blob. Raises NoCommit."""
        stdin, stdout = self._batch()
        stdin.write(f"{blob_id}\n".encode())
        stdin.flush()

        # git replies with the line "ID TYPE SIZE", the content and a newline, or else with "ID missing".
        header = stdout.readline().split()
        if len(header) != 3:
            raise _partial_clone_error()
        return stdout.read(int(header[2]) + 1)[:-1]

    def _batch(self) -> tuple[IO[bytes], IO[bytes]]:
        """Return the pipes of one long-running `git cat-file --batch`, so that no file needs a process of its own."""
        if self._process is None:
            command = ("git", "-C", self.top, *SAFE, "cat-file", "--batch")
            pipe, nowhere = subprocess.PIPE, subprocess.DEVNULL
            self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=nowhere, env=_environment({}))  # noqa: S603
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        return self._process.stdin, self._process.stdout

    def module(self, name: str) -> "Repository":
        """Return the repository of a checked-out submodule."""
        if name not in self._modules:
            self._modules[name] = Repository(f"{self.top}/{name}")
        return self._modules[name]

    def close(self) -> None:
        for module in self._modules.values():
            module.close()
        if self._process is not None:
            self._process.communicate()


def _has_git_folder_above(folder: str) -> bool:
    folder = os.path.realpath(folder)
    while not os.path.lexists(f"{folder}/.git"):
        parent = os.path.dirname(folder)
        if parent == folder:
            return False
        folder = parent
    return True


_NO_FILTER = {"clean": "", "process": "", "required": "false"}
_ADVICE = re.compile(rb"^\s+(git config .*)$", re.MULTILINE)


def git(folder: str, *arguments: str, settings: Mapping[str, str] | None = None) -> str:
    """Run git and return its output. Raises NoCommit if it fails."""
    process = run(folder, *arguments, settings=settings)
    if b"promisor remote" in process.stderr:
        raise _partial_clone_error()
    if process.returncode:
        message = process.stderr.decode(errors="replace").strip() or arguments[-1]
        advice = _ADVICE.search(process.stderr)  # git's hint on dubious ownership, common in CI containers
        raise NoCommit(f"git {arguments[0]}: {message}".splitlines()[0], advice[1].decode() if advice else "")
    return process.stdout.decode(errors="surrogateescape")


def _partial_clone_error() -> NoCommit:
    return NoCommit("this partial clone lacks files of that commit", "git fetch --refetch --no-filter")


def run(folder: str, *arguments: str, settings: Mapping[str, str] | None = None) -> subprocess.CompletedProcess[bytes]:
    """Run git and return the completed process. Raises NoCommit if git is not installed."""
    command = ("git", "-C", folder, *SAFE, *arguments)
    try:
        return subprocess.run(command, capture_output=True, check=False, env=_environment(settings or {}))  # noqa: S603
    except FileNotFoundError as error:
        raise NoCommit("git is not on PATH") from error


def _environment(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the environment for git, with `settings` appended to any GIT_CONFIG_* variables that CI has set.

    The settings are passed as variables because these can hold any git config key name.
    """
    environment = {key: value for key, value in os.environ.items() if key not in OF_A_HOOK} | OFFLINE
    first = int(environment.get("GIT_CONFIG_COUNT") or 0)
    for number, (name, value) in enumerate(settings.items(), first):
        environment |= {f"GIT_CONFIG_KEY_{number}": name, f"GIT_CONFIG_VALUE_{number}": value}
    return environment | {"GIT_CONFIG_COUNT": str(first + len(settings))}
