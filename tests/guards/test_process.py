"""Tests of a step as a real subprocess: its exit codes and its handling of signals."""

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.api.kubeconfigs import kubeconfig

pytestmark = pytest.mark.thorough

ROOT = Path(__file__).parents[2]


def start(*arguments: str, **environment: str) -> subprocess.Popen[str]:
    clean = {key: value for key, value in os.environ.items() if not key.startswith("CAPI_ROLLOUT_")}
    return subprocess.Popen(
        [sys.executable, "-m", "guards", *arguments],
        cwd=ROOT,
        env={**clean, "PYTHONPATH": str(ROOT), **environment},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def test_invalid_flag_exits_2_without_stderr_output(tmp_path: Path) -> None:
    process = start("workers", "--cluster-name", "homelab", "--scope", "worker")
    out, err = process.communicate(timeout=20)
    assert process.returncode == 2
    assert "scope (--scope)" in out
    assert err == ""


@pytest.mark.parametrize(("sent", "code"), [(signal.SIGTERM, 75), (signal.SIGINT, 130)])
def test_signal_ends_a_step_blocked_on_an_api_request(tmp_path: Path, sent: signal.Signals, code: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        server = f"http://127.0.0.1:{silent.getsockname()[1]}"
        config = kubeconfig(tmp_path / "config", server)
        process = start("workers", "--cluster-name", "homelab", "--kubeconfig", str(config))
        connection, _ = silent.accept()  # the step connects and gets no response
        process.send_signal(sent)
        out, err = process.communicate(timeout=20)
        connection.close()
    assert process.returncode == code
    assert "safe to retry" in out or "nothing was changed" in out
    assert "secret-token" not in out + err
    assert "Traceback" not in err


BLOCKED = """
import signal, guards.__main__ as program
program.SHUTDOWN_TIMEOUT = 0.1
journal = program._journal()
journal._lock.acquire()  # as the step does that prints into a pipe which nobody reads
program._begin_shutdown(journal, signal.SIGTERM)
"""


def test_sigterm_ends_the_process_even_if_logging_is_blocked() -> None:
    """If the node's log driver hangs, writing the status message must not use up the grace period."""
    done = subprocess.run([sys.executable, "-c", BLOCKED], cwd=ROOT, check=False, timeout=20)
    assert done.returncode == 75
