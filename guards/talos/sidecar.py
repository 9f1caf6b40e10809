"""Make `talosctl` available in a step's pod.

A sidecar running the official image copies the binary to a shared volume.
"""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from guards.talos.talosctl import TalosctlUnavailable, talosctl_session

DELIVERY_TIMEOUT_SECONDS = 30.0
"""Seconds to wait for the sidecar to pull its image and copy talosctl.

After a timeout, the step looks for talosctl again the next time that it evaluates the preconditions.
"""


_POLL_INTERVAL_SECONDS = 0.5


def make_talosctl_waiter(
    program: Path, stop: threading.Event, timeout: float = DELIVERY_TIMEOUT_SECONDS
) -> Callable[[], Path]:
    """Return a function that waits until the sidecar has copied talosctl to `program`.

    That function raises `TalosctlUnavailable` after `timeout` seconds.
    """
    deadline = time.monotonic() + timeout

    def wait() -> Path:
        while not _is_executable(program):
            if time.monotonic() >= deadline or stop.wait(_POLL_INTERVAL_SECONDS):
                raise TalosctlUnavailable(
                    "the container talosctl has not delivered its program; see `kubectl describe pod` of this step, "
                    "and set preconditions.talosctl to an image that the nodes can pull"
                )
        return program

    return wait


def _is_executable(program: Path) -> bool:
    """Return whether the copied talosctl can be executed.

    Linux does not execute a file while it is open for writing, so an unfinished copy is never used.
    """
    with suppress(OSError, TalosctlUnavailable), talosctl_session(program) as talosctl:
        program.chmod(0o755)
        return bool(talosctl.version)
    return False
