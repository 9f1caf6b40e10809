"""A release of this checkout, made with scripts/release against a registry and a package index on loopback."""

import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from threading import Event

from ci.cluster.settings import BIN, ROOT
from ci.image import build, debian
from guards import __version__
from tests.support import registry

DOWNLOADS = re.compile(r"PIP_\w+|SSL_CERT_\w+|(?i:(https?|no)_proxy)")
"""The pattern of the environment variable names that pip may need to reach its package index."""


@dataclass(frozen=True)
class Shell:
    """A shell with a new home, and no variables but the given ones."""

    home: Path
    variables: dict[str, str]

    def __call__(self, command: str, folder: str = ".", code: int = 0) -> subprocess.CompletedProcess[str]:
        pipes = {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True}
        done = subprocess.run(["sh", "-ec", command], cwd=self.home / folder, env=self.variables, timeout=1200, **pipes)
        print(f"$ {command}\n{done.stdout}{done.stderr}", flush=True)
        assert done.returncode == code, f"{command}: exit code {done.returncode}"
        return done


def new_shell(home: Path) -> Shell:
    """Return a shell whose home has pipx, and in `clone` a copy of the files that a release needs."""
    variables = {name: value for name, value in os.environ.items() if DOWNLOADS.fullmatch(name)} | {
        "HOME": str(home),
        "PATH": f"{home}/.local/bin:{BIN}:/usr/local/bin:/usr/bin:/bin",
        "PIP_COMPILE": "false",  # most of the installation time
    }
    shell = Shell(home, variables)
    for folder in ("guards", "workflows", "scripts", "docs", "ci/image"):
        shutil.copytree(ROOT / folder, home / "clone" / folder, ignore=shutil.ignore_patterns("__pycache__"))
    for file in ROOT.iterdir():
        if file.is_file() and file.name != ".git":  # in a worktree, that is a file
            shutil.copy(file, home / "clone")
    (home / "clone/.venv").symlink_to(sys.prefix)
    shell(f"{shlex.quote(sys.executable)} -m venv tools && tools/bin/pip install --quiet pipx pypiserver")
    python = shlex.quote(os.path.realpath(sys.executable))
    shell(f"mkdir -p .local/bin && ln -s ~/tools/bin/pipx {python} .local/bin")
    return shell


@contextmanager
def released(shell: Shell) -> Iterator[str]:
    """Publish a release, point the shell's pip at its index, and yield the reference of its image.

    The image is for this machine's architecture only. `registry.serving(shell.home, PORT)` serves it again.
    """
    shell(f"sed -i 's/^## {__version__} .*/## {__version__} – 2030-01-01/' CHANGELOG.md", "clone")
    shell("sed -i '/No release is published yet/d' README.md docs/install.md", "clone")
    cache = f"XDG_CACHE_HOME={shlex.quote(str(build.CACHE.parents[1]))}"
    with registry.serving(shell.home) as address:
        command = f"scripts/release build v{__version__} {address}/owner/guards --arch {debian.HOST}"
        forge = "GITHUB_SERVER_URL=https://forge.example GITHUB_REPOSITORY=owner/project"
        image = shell(f"{cache} {forge} {command}", "clone").stdout.strip()
    with _index(shell) as url:
        shell(f"scripts/release publish --publish-url {url}/ --username any --password any", "clone")
        shell.variables["PIP_INDEX_URL"] = f"{url}/simple/"
        yield image


@contextmanager
def _index(shell: Shell) -> Iterator[str]:
    """Run a package index, which redirects to the usual one for the packages that it lacks."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    (shell.home / "packages").mkdir()
    usual = shell.variables.get("PIP_INDEX_URL", "https://pypi.org/simple/")
    command = [shell.home / "tools/bin/pypi-server", "run", "-i", "127.0.0.1", "-p", str(port), "-a", ".", "-P", "."]
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with subprocess.Popen([*command, "--fallback-url", usual, shell.home / "packages"], **quiet) as server:
        try:
            while not _listens(port):
                assert server.poll() is None, "pypi-server ended before it listened"
                Event().wait(0.2)
            yield f"http://127.0.0.1:{port}"
        finally:
            server.kill()


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
