"""The CLI works without the system calls that macOS or Windows lack, which the test removes from a
fresh interpreter.
"""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.fixtures import ROOT
from tests.support.cli.installation import Installation
from workflows.site import load

pytestmark = pytest.mark.thorough

DOCTOR = f"doctor --site {ROOT}/tests/support/defaults/rollout.yaml"
SESSION = """
import os
os.supports_dir_fd.clear()  # as on Windows, where shutil therefore needs no O_NONBLOCK
import asyncio, select, signal, socket, subprocess, sys, time  # these choose their POSIX code at import

MISSING = {
    os: "getuid geteuid getgid killpg getpgid setsid uname sched_getaffinity memfd_create O_NOFOLLOW O_NONBLOCK",
    select: "epoll poll",
    signal: "SIGALRM SIGHUP SIGKILL SIGPIPE SIGUSR1 SIGWINCH alarm setitimer",
    socket: "TCP_KEEPIDLE TCP_KEEPINTVL TCP_KEEPCNT TCP_USER_TIMEOUT",
    time: "CLOCK_BOOTTIME CLOCK_MONOTONIC clock_gettime tzset",
}
for module, names in MISSING.items():
    for name in names.split():
        vars(module).pop(name, None)
sys.modules.update(dict.fromkeys(("fcntl", "grp", "pwd", "resource")))

from workflows.cli import app
from workflows.terminal.person import whoami
from workflows.terminal import resource_limits as deadline

deadline.STATM_PATH = deadline.STATM_PATH.with_name("absent")
for line in sys.argv[1:]:
    assert not app(line.split(), standalone_mode=False), line
assert whoami()
"""


@pytest.fixture
def cluster() -> Iterator[Installation]:
    installed = Installation(load(ROOT / "tests/support/defaults/rollout.yaml"))
    yield installed
    installed.close()


@pytest.mark.parametrize(
    "commands",
    [
        pytest.param(("init", "export", "verify overlay"), id="setup"),
        pytest.param(
            ("init", "export", "plan", "status", "runs", "rehearse healthy", DOCTOR),
            id="operation",
            marks=pytest.mark.deep,
        ),
    ],
)
def test_commands_need_no_linux_only_call(cluster: Installation, tmp_path: Path, commands: tuple[str, ...]) -> None:
    environment = {"PYTHONPATH": str(ROOT), "KUBECONFIG": str(kubeconfig(tmp_path / "config", cluster.url))}
    done = subprocess.run(
        [sys.executable, "-c", SESSION, *commands],
        cwd=tmp_path,
        env=environment | {"HOME": str(tmp_path), "PATH": "/usr/bin:/bin"},
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stdout + done.stderr
